# FILE:5: volumes./a/../app: is not an absolute path of letters, digits and . _ -, such as /models
name: f
runtime: python
handler: f.py:run
volumes: {/a/../app: {cache: a, size: 1Gi}}
