# FILE:5: placement.spread: must be a single value; if it contains brackets or ": ", put it in quotes
name: f
runtime: python
handler: f.py:run
placement: {spread: [zone, rack]}
