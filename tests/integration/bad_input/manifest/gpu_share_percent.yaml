# FILE:5: resources.gpu.share: "25%" is not a share of a GPU, such as 250m or 0.25; omit the key for a whole GPU
name: f
runtime: python
handler: f.py:run
resources: {gpu: {share: 25%}}
