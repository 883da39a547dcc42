# FILE:5: volumes./usr/src/data: the sandbox needs /usr for itself; choose another path, such as /data
name: f
runtime: python
handler: f.py:run
volumes: {/usr/src/data: {cache: a, size: 1Gi}}
