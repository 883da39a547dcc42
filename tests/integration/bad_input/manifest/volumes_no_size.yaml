# FILE:5: volumes./a: a cache needs a size, such as size: 10Gi
name: f
runtime: python
handler: f.py:run
volumes: {/a: {cache: a}}
