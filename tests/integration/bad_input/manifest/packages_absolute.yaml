# FILE:5: packages.npm: "/package.json" is not a path relative to the function's directory
name: f
runtime: python
handler: f.py:run
packages: {npm: /package.json}
