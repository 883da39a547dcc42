# FILE:3: an IPv6 address in brackets reads as a list; put it in quotes
cluster: c
listen: [::1]:7400
