# FILE:9: directories.a: needs path and namespaces, as in {path: /srv/a, namespaces: [default]}
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
directories: {a: {path: /mnt/a}}
