# FILE:5: network.egress[0]: rule "10.0.0.1/8:443": the address has host bits set beyond /8; did you mean 10.0.0.0/8?
name: f
runtime: python
handler: f.py:run
network: {egress: ["10.0.0.1/8:443"]}
