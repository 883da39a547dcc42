# FILE:6: scaling.maximum: unknown key; the keys are min, max, concurrency, idle, warm, queue, buffer, ignore_errors
name: f
runtime: python
handler: f.py:run
scaling:
  maximum: 3
