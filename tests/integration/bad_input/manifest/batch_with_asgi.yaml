# FILE:5: batch: cannot be combined with web.as: asgi; use a plain handler that takes a list, or call a function with batch from the application
name: f
runtime: python
handler: f.py:run
batch: {max: 8}
web: {as: asgi}
