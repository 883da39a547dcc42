# FILE:3: unexpected ": "; check the indentation, or put a value that contains ": " in quotes
name: f
 runtime: python
