# FILE:6: after_restore: applies only to a server; a handler defines the hook in its code
name: f
runtime: python
handler: f.py:f
snapshot: memory
after_restore: [./wake]
