# FILE:5: network.egress[0]: rule "example.org:443": "example.org" is not an IPv4 address (host names are not supported; put an IPv6 address in brackets)
name: f
runtime: python
handler: f.py:run
network: {egress: ["example.org:443"]}
