# FILE:2: name: the function's name "a/b/c" is not NAME or NAMESPACE/NAME: each may hold only a-z, 0-9, '.', '_' and '-', and starts with a letter or digit
name: a/b/c
runtime: python
handler: f.py:run
