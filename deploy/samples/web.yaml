# skep-web: the HTTPS API and the dashboard. Its service starts once /etc/skep/web.yaml exists.
# `skep host join` gets a certificate and writes that file; this sample shows what you can add.
# /usr/share/skep/docs/reference/configuration.md has every key.

# Must match the certificate. The name is the host by which clients reach it.
cluster: prod
name: skep.example.com

schedulers: ["10.0.0.1:7400"]

# Agents connect here, so that requests bypass the leader. The default is port 7402 of the address
# that reaches the schedulers.
# listen: 10.0.0.9:7402

# The user skep-web must be able to read these files.
data: /var/lib/skep/web
ca: /var/lib/skep/web/pki/ca.pem
cert: /var/lib/skep/web/pki/cert.pem
key: /var/lib/skep/web/pki/key.pem

http:
  listen: 0.0.0.0:8443
  # A certificate that browsers trust, instead of the one from the cluster's CA.
  # certificate: /etc/skep/web/fullchain.pem
  # key: /etc/skep/web/privkey.pem
  # How long a stop waits for running calls. The port is closed meanwhile.
  # shutdown_timeout: 20s

# Web functions get the URL https://NAME.DOMAIN. Point *.DOMAIN here, and give skep-web a certificate for it.
# functions: {domain: example-apps.com, access_log: yes}

# Answers the challenges of an ACME client on port 80.
# acme: {webroot: /var/lib/skep/web/acme}

# log: {level: info, format: json}
