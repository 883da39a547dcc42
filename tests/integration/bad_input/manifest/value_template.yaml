# FILE:6: a key must be a string; put a value that starts with [ or { in quotes
name: f
runtime: c
handler: f
env:
  A: {{ x }}
