# FILE:5: network.ingress: unknown key; did you mean egress?
name: f
runtime: python
handler: f.py:run
network: {ingress: none}
