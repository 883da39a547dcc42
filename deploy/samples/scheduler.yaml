# A scheduler that bootstraps a cluster. Its service starts once you save this file as /etc/skep/scheduler.yaml.
# In /usr/share/skep/docs, operate/install.md explains how to create the certificates, and reference/configuration.md has every key.
# `skep host init` and `skep host join` write this file for you.

# Must match the certificate: skep ca issue scheduler s1 --cluster prod
cluster: prod
id: s1

listen: 0.0.0.0:7400
advertise: 10.0.0.1:7400

# The service can write only to this directory.
data: /var/lib/skep/scheduler

# The user skep must be able to read these files. Keys must have mode 0600.
ca: /etc/skep/ca.crt
cert: /etc/skep/cert.pem
key: /etc/skep/key.pem
# With the CA key, this scheduler signs joins and renewals.
ca_key: /etc/skep/ca.key
# The cluster key encrypts the data at rest. Create it with `skep key create`.
seal: {cluster_key: "file:/etc/skep/cluster.key"}

# The first administrators, who grant all other roles: skep ca issue user alice --cluster prod
access: {mode: enforce, root: [alice]}

# The initial members: use the same list on each. Three members tolerate one failure.
peers:
  - {id: s1, address: "10.0.0.1:7400"}
#  - {id: s2, address: "10.0.0.2:7400"}
#  - {id: s3, address: "10.0.0.3:7400"}

# backup: {to: "file:/srv/backups", every: 6h, keep: 28}
# log: {level: info, format: json}
