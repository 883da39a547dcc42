# FILE:5: aliases, anchors and tags are not allowed; put a value that starts with *, & or ! in quotes
name: f
runtime: python
handler: f.py:run
env: &e {A: x}
