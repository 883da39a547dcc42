# FILE:9: directories.a.path: must not contain //, . or ..
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
directories: {a: {path: /mnt/../a, namespaces: [a]}}
