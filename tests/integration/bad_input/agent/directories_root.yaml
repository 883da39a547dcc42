# FILE:9: directories.a.path: overlaps the agent's data directory, which no function may see
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
directories: {a: {path: /, namespaces: [a]}}
