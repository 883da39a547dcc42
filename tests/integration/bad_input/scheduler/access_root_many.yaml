# FILE:10: access.root: has 9 entries; 1 to 8 are allowed
cluster: c
id: s1
listen: 127.0.0.1:7400
data: /d
ca: /ca
cert: /c
key: /k
peers: [{id: s1, address: "127.0.0.1:7400"}]
access: {mode: enforce, root: [a, b, c, d, e, f, g, h, i]}
