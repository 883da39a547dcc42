# FILE:5: network.egress: must be none or a list of rules, such as ["10.0.0.0/8:443"], or internet
name: f
runtime: python
handler: f.py:run
network: {egress: all}
