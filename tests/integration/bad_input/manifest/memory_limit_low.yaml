# FILE:6: resources.memory: the limit is less than the request; write [REQUEST, LIMIT]
name: f
runtime: python
handler: f.py:run
resources:
  memory: [2Gi, 1Gi]
