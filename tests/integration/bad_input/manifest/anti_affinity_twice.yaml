# FILE:5: placement.anti_affinity: a is listed twice
name: f
runtime: python
handler: f.py:run
placement: {anti_affinity: [a, b, a]}
