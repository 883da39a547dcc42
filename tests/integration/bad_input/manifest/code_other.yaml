# FILE:5: code: "/srv" is not /app or /opt/code
name: f
runtime: python
handler: f.py:run
code: /srv
