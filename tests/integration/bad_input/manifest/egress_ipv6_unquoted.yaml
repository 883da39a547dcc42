# FILE:7: an IPv6 address in brackets reads as a list; put it in quotes
name: f
runtime: c
handler: f
network:
  egress:
    - [2001:db8::1]:443
