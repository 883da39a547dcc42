# FILE:5: network.egress[1]: 10.0.0.0/8:443/tcp is listed twice
name: f
runtime: python
handler: f.py:run
network: {egress: ["10.0.0.0/8:443", "10.0.0.0/8:443/tcp"]}
