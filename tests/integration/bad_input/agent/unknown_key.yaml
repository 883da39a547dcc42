# FILE:9: gpus: unknown key; did you mean gpu?
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
gpus: auto
