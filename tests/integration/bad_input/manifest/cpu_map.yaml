# FILE:6: resources.cpu: must be a single value or [REQUEST, LIMIT], such as [500m, 2]
name: f
runtime: python
handler: f.py:run
resources:
  cpu: {cores: 1}
