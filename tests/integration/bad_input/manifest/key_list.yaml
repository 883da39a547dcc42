# FILE:5: a key must be a string; put a value that starts with [ or { in quotes
name: f
runtime: python
handler: f.py:run
? [a]
: b
