# FILE:10: cells.root: has no value; give it a value, or remove the key
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
cells:
  root:
