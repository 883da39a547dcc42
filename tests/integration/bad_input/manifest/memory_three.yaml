# FILE:6: resources.memory: must be a single value or [REQUEST, LIMIT], such as [1Gi, 8Gi]
name: f
runtime: python
handler: f.py:run
resources:
  memory: [1Gi, 2Gi, 3Gi]
