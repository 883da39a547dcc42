# FILE:5: scaling.buffer: this release supports only 0
name: f
runtime: python
handler: f.py:run
scaling: {buffer: 2}
