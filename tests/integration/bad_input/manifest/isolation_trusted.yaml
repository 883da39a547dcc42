# FILE:5: isolation: "trusted" is not offered: every function runs in a sandbox
name: f
runtime: python
handler: f.py:run
isolation: trusted
