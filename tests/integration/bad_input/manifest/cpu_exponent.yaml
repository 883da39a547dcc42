# FILE:6: resources.cpu: "1e3" is not a number of CPUs; write for example 500m or 1.5
name: f
runtime: python
handler: f.py:run
resources:
  cpu: 1e3
