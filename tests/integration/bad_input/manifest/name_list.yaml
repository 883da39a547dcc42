# FILE:2: name: must be a single value; if it contains brackets or ": ", put it in quotes
name: [f]
runtime: python
