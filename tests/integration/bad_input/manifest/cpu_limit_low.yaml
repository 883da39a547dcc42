# FILE:6: resources.cpu: the limit is less than the request; write [REQUEST, LIMIT]
name: f
runtime: python
handler: f.py:run
resources:
  cpu: [2, 1]
