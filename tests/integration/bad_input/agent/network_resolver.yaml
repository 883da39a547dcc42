# FILE:9: network.resolver: each cell has its own loopback: no resolver can be at 127.0.0.53
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
network: {resolver: 127.0.0.53}
