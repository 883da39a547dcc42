# FILE:6: resources.cpu: "1.2345" is not a number of CPUs; write for example 500m or 1.5
name: f
runtime: python
handler: f.py:run
resources:
  cpu: 1.2345
