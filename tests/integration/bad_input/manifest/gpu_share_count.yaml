# FILE:5: resources.gpu.share: is a fraction of one GPU and cannot be combined with count 2
name: f
runtime: python
handler: f.py:run
resources: {gpu: {share: 250m, count: 2}}
