# FILE:5: network.egress[0]: default cannot be combined with other rules
name: f
runtime: python
handler: f.py:run
network: {egress: [default, internet]}
