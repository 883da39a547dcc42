# FILE:5: volumes./a/b: overlaps the volume at /a
name: f
runtime: python
handler: f.py:run
volumes: {/a/b: {directory: b}, /a: {cache: a, size: 1Gi}}
