# FILE:7: scaling.warm: has no effect with a fixed scaling.idle; remove one of the keys
name: f
runtime: python
handler: f.py:run
scaling:
  idle: 5m
  warm: high
