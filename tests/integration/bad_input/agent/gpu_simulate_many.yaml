# FILE:9: gpu.simulate: defines 65 devices, at most 64 are allowed
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
gpu: {simulate: [{model: A, memory: 1Gi, count: 64}, {model: B, memory: 1Gi}]}
