# FILE:5: resources.gpu.share: cannot be combined with snapshot memory: creating a snapshot takes a whole GPU
name: f
runtime: python
handler: f.py:run
resources: {gpu: {share: 250m}}
snapshot: memory
