# FILE:11: backup.to: has no value; give it a value, or remove the key
cluster: c
id: s1
listen: "h:1"
data: /d
ca: /ca
cert: /c
key: /k
peers: [{id: s1, address: "h:1"}]
backup:
  to:
