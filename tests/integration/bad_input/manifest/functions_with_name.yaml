# FILE:2: name: cannot be combined with functions, whose keys are the names
name: f
runtime: python
handler: f.py:run
functions: {a: {}}
