# FILE:5: placement.anti_affinity: g is not in the namespace a
name: a/f
runtime: python
handler: f.py:run
placement: {anti_affinity: [g, default/g]}
