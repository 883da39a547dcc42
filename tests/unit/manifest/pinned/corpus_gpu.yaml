# FILE:5: resources.gpu: not supported by this release
name: f
runtime: python
handler: f.py:run
resources: {memory: 256Mi, tmp: 64Mi, tmp_exec: no, processes: 64, gpu: {model: H100, count: 1}}
# revision cd5ffcca377031416e5754b6ea89e454690ee5c523636a1033c82c87e30cb6b3
