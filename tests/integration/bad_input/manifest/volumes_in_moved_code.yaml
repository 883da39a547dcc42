# FILE:5: volumes./opt/code: the function's code is at /opt/code; choose another path, such as /data
name: f
runtime: python
handler: f.py:run
volumes: {/opt/code: {cache: a, size: 1Gi}}
code: /opt/code
