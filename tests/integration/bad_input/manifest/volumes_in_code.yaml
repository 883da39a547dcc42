# FILE:5: volumes./app/data: the function's code is at /app; choose another path, such as /data, or set code: /opt/code
name: f
runtime: python
handler: f.py:run
volumes: {/app/data: {cache: a, size: 1Gi}}
