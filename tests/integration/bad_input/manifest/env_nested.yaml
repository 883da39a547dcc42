# FILE:6: env.A: must be a single value; if it contains brackets or ": ", put it in quotes
name: f
runtime: python
handler: f.py:run
env:
  A: {b: c}
