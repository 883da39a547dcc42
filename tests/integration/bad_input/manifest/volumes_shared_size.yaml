# FILE:5: volumes./a: size belongs with cache; a directory or shared volume has no size limit
name: f
runtime: python
handler: f.py:run
volumes: {/a: {shared: a, size: 1Gi}}
