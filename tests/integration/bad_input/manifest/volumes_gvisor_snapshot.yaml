# FILE:5: snapshot: under gVisor, memory cannot be combined with volumes or resources.disk; use isolation: cell
name: f
runtime: python
handler: f.py:run
snapshot: memory
isolation: gvisor
resources: {disk: 1Gi}
