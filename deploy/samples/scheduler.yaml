# A scheduler that founds a cluster. Its service starts once this is /etc/skep/scheduler.yaml.
# In /usr/share/skep/docs, operate/install.md says how the certificates are made, and reference/configuration.md has every key.
# A scheduler that comes to a running cluster needs no sample: `skep-scheduler join` writes its file.

# As in the certificate: skep ca issue scheduler s1 --cluster prod
cluster: prod
id: s1

listen: 0.0.0.0:7400
advertise: 10.0.0.1:7400

# The service may write to this folder alone.
data: /var/lib/skep/scheduler

# The user skep must be able to read these. Keys have the mode 0600.
ca: /etc/skep/ca.crt
cert: /etc/skep/cert.pem
key: /etc/skep/key.pem
# With the authority's key this scheduler signs joins and renewals.
ca_key: /etc/skep/ca.key
# What seals the disk; `skep key create` makes it.
seal: {cluster_key: "file:/etc/skep/cluster.key"}

# Who may do everything at first, and gives all others their roles: skep ca issue user alice --cluster prod
access: {mode: enforce, root: [alice]}

# The founders, the same list on each of them. Three bear the loss of one.
peers:
  - {id: s1, address: "10.0.0.1:7400"}
#  - {id: s2, address: "10.0.0.2:7400"}
#  - {id: s3, address: "10.0.0.3:7400"}

# backup: {to: "file:/srv/backups", every: 6h, keep: 28}
# log: {level: info, format: json}
