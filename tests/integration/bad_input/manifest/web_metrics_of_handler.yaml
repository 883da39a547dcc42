# FILE:5: web.metrics: applies only to a server
name: f
runtime: python
handler: main.py:app
web: {metrics: /metrics}
