# FILE:9: peers[0].port: unknown key; the keys are id, address
cluster: c
id: s1
listen: 127.0.0.1:7400
data: /d
ca: /ca
cert: /c
key: /k
peers: [{id: s1, address: "h:1", port: 3}]
