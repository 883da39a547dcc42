# FILE:6: resources.cpu: must be a single value; if it contains brackets or ": ", put it in quotes
name: f
runtime: python
handler: f.py:run
resources:
  cpu: {cores: 1}
