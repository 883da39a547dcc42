# FILE:5: volumes./a.cache: must be a name, without a path or a namespace
name: f
runtime: python
handler: f.py:run
volumes: {/a: {cache: team/a, size: 1Gi}}
