# FILE:5: volumes: must be a mapping of paths to volumes, such as {/models: {cache: weights, size: 10Gi}}
name: f
runtime: python
handler: f.py:run
volumes: [/models]
