# FILE:5: the key "a b" may hold only visible ASCII characters; if it is part of a value with a comma, put that value in quotes
name: f
runtime: python
handler: f.py:run
a b: c
