# FILE:5: volumes./opt: the sandbox needs /opt/skep for itself; choose another path, such as /data
name: f
runtime: python
handler: f.py:run
volumes: {/opt: {cache: a, size: 1Gi}}
