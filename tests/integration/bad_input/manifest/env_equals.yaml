# FILE:6: env.A=B: the name of an environment variable consists of letters, digits and '_', and does not start with a digit
name: f
runtime: python
handler: f.py:run
env:
  A=B: x
