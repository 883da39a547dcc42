# FILE:6: unexpected ": "; check the indentation, or put a value that contains ": " in quotes
name: f
runtime: c
handler: f
env:
  A: note: this
