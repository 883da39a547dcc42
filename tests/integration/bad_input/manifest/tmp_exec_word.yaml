# FILE:5: resources.tmp_exec: must be yes or no
name: f
runtime: python
handler: f.py:run
resources: {tmp_exec: always}
