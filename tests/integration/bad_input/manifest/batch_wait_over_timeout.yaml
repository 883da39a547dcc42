# FILE:5: batch.wait: must be shorter than timeout, which includes the wait
name: f
runtime: python
handler: f.py:run
batch: {max: 8, wait: 2s}
timeout: 1s
