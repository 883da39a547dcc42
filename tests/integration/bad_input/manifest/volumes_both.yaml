# FILE:5: volumes./a: needs exactly one of cache, shared and directory
name: f
runtime: python
handler: f.py:run
volumes: {/a: {cache: a, size: 1Gi, directory: b}}
