# Nodes need FastAPI (Debian: python3-fastapi). Or add: packages: {python: [fastapi]}
name: greeter
runtime: python
handler: app.py:app
web: {}
snapshot: memory
