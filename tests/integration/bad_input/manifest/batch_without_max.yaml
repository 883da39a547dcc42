# FILE:5: batch.max: is missing
name: f
runtime: python
handler: f.py:run
batch: {wait: 5ms}
