# An agent. Its service starts once /etc/skep/agent.yaml exists.
# `skep host join` gets a certificate and writes that file; this sample shows what you can add.
# /usr/share/skep/docs/reference/configuration.md has every key.

# Must match the certificate.
cluster: prod
name: n1

# One reachable scheduler is enough: the leader reports the others.
schedulers: ["10.0.0.1:7400"]

data: /var/lib/skep/agent
ca: /var/lib/skep/agent/pki/ca.pem
cert: /var/lib/skep/agent/pki/cert.pem
key: /var/lib/skep/agent/pki/key.pem

# Where other agents fetch memory snapshots and images. Without `listen`, the agent opens no port.
# listen: 0.0.0.0:7401
# advertise: 10.0.1.1:7401

# The CPU and memory that instances may reserve in total. The default is the whole machine.
# capacity: {cpu: 7, memory: 28Gi}

# The number of pre-warmed cells, and the address range of cells with egress.
# cells: {prewarmed: 4}
# network: {range: 100.64.128.0/18}

# For placement.require of functions.
# labels: {zone: a, disk: nvme}

# log: {level: info, format: json}
