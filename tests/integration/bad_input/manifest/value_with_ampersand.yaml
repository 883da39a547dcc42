# FILE:6: a value starts with &; put it in quotes
name: f
runtime: c
handler: f
env:
  A: &%x
