# FILE:5: scaling.buffer: 1001 is out of range; 0 to 1000 are allowed
name: f
runtime: python
handler: f.py:run
scaling: {buffer: 1001}
