name: m
runtime: python
handler: main.py:handle
packages: {models: [a/b@refs/pr/1 *.onnx x, gpt2, ./m/tuned/]}
