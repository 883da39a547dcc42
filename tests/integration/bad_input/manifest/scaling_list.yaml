# FILE:5: scaling: must be a mapping of keys to values; the keys are min, max, concurrency, idle, warm, queue, buffer, ignore_errors
name: f
runtime: python
handler: f.py:run
scaling: [1, 2]
