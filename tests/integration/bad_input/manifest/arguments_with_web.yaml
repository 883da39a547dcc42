# FILE:5: arguments: cannot be combined with web: a web function gets HTTP requests
name: f
runtime: python
handler: f.py:run
arguments: named
web: {}
