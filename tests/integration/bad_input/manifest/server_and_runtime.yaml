# FILE:5: server: cannot be combined with runtime; remove one of the keys
name: f
runtime: python
handler: f.py:f
server: [./f]
