runtime: python
packages: {python: [onnxruntime, transformers], models: [Xenova/all-MiniLM-L6-v2]}
env: {HF_HUB_DISABLE_TELEMETRY: "1", ORT_DISABLE_TELEMETRY: "1"}
resources: {cpu: 250m, memory: 1Gi}
scaling: {min: 1, max: 1, concurrency: 4}
web: {login: none}
functions:
  cold: {handler: "main.py:handle"}
  warm: {handler: "main.py:handle", snapshot: memory}
