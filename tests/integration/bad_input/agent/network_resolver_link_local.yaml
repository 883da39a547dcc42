# FILE:9: network.resolver: cells cannot reach link-local addresses: no resolver can be at [fe80::1]
cluster: c
name: n1
schedulers: ["h:1"]
data: /d
ca: /ca
cert: /c
key: /k
network: {resolver: "[fe80::1]"}
