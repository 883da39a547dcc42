# FILE:5: snapshot: "disk" is not none or memory
name: f
runtime: python
handler: f.py:run
snapshot: disk
