# FILE:5: scalling: unknown key; did you mean scaling?
name: f
runtime: python
handler: f.py:run
scalling: {max: 3}
