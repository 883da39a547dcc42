# FILE:5: arguments: "keywords" is not payload or named
name: f
runtime: python
handler: f.py:run
arguments: keywords
