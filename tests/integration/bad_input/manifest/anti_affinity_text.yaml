# FILE:5: placement.anti_affinity: must be a list of function names, such as [other]
name: f
runtime: python
handler: f.py:run
placement: {anti_affinity: other}
