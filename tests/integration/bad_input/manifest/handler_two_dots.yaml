# FILE:4: handler: "f.py:a..b" is not of the form FILE.py:FUNCTION
name: f
runtime: python
handler: f.py:a..b
