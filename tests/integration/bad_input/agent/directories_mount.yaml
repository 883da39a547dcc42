# FILE:9: directories.a.mount: "always" is not one of auto, required, optional
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
directories: {a: {path: /mnt/a, mount: always, namespaces: [a]}}
