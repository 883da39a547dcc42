# FILE:10: access: needs root, the users who grant the first roles, such as [alice]
cluster: c
id: s1
listen: 127.0.0.1:7400
data: /d
ca: /ca
cert: /c
key: /k
peers: [{id: s1, address: "127.0.0.1:7400"}]
access: {inherit: yes}
