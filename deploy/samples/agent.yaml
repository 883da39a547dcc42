# An agent. Its service starts once there is /etc/skep/agent.yaml.
# `skep-agent join` gets a certificate and writes that file; this one shows what may be added.
# /usr/share/skep/docs/reference/configuration.md has every key.

# As in the certificate.
cluster: prod
name: n1

# One that answers is enough: the leader names the others.
schedulers: ["10.0.0.1:7400"]

data: /var/lib/skep/agent
ca: /var/lib/skep/agent/pki/ca.pem
cert: /var/lib/skep/agent/pki/cert.pem
key: /var/lib/skep/agent/pki/key.pem

# Where other agents get memory snapshots and images. Without it no port is opened.
# listen: 0.0.0.0:7401
# advertise: 10.0.1.1:7401

# What instances may be promised together; by default all of the machine.
# capacity: {cpu: 7, memory: 28Gi}

# For placement.require of functions.
# labels: {zone: a, disk: nvme}

# log: {level: info, format: json}
