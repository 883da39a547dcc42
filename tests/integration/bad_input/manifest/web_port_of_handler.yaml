# FILE:5: web.port: applies only to a server
name: f
runtime: python
handler: f.py:run
web: {port: 3000}
