# FILE:4: python: requires runtime: python
name: f
command: [cat]
python: python3
