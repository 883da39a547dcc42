# FILE:5: placement.anti_affinity[1]: must be a function of the same namespace
name: a/f
runtime: python
handler: f.py:run
placement: {anti_affinity: [g, default/g]}
