# FILE:5: volumes./a: data_class phi cannot write to a shared volume, which Skep does not encrypt; use a directory that the operator has encrypted
name: f
runtime: python
handler: f.py:run
volumes: {/a: {shared: a}}
data_class: phi
