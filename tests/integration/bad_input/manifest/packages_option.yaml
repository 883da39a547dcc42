# FILE:5: packages.python[0]: "--pre" is not a package; put options into a file
name: f
runtime: python
handler: f.py:run
packages: {python: [--pre]}
