# FILE:5: snapshot: memory cannot be combined with data_class phi: a snapshot stores the memory of an instance
name: f
runtime: python
handler: f.py:run
snapshot: memory
data_class: phi
