# FILE:6: resources.cpu: "lots" is not a number of CPUs; write for example 500m or 1.5
name: f
runtime: python
handler: f.py:run
resources:
  cpu: lots
