# FILE:6: aliases, anchors and tags are not allowed; put a value that starts with *, & or ! in quotes
name: f
runtime: c
handler: f
env:
  A: !x
