# FILE:5: volumes.models: is not an absolute path of letters, digits and . _ -, such as /models
name: f
runtime: python
handler: f.py:run
volumes: {models: {cache: a, size: 1Gi}}
