# FILE:5: network.egress[0]: rule "10.0.0.0/8": lacks its port; a rule is RANGE:PORT, such as 10.0.0.0/8:443
name: f
runtime: python
handler: f.py:run
network: {egress: ["10.0.0.0/8"]}
