# What Prometheus needs for a Skep cluster: merge it into your prometheus.yml.
#
#   skep role put scraper --may metrics.read
#   skep token create prometheus --role scraper --in cluster --for 8760h > skep.token
#
# ca.crt is the cluster's; leave tls_config out where skep-web has a certificate that the machine trusts.
rule_files:
  - skep-rules.yml

scrape_configs:
  - job_name: skep
    scrape_interval: 15s
    scrape_timeout: 10s
    scheme: https
    authorization:
      credentials_file: skep.token
    tls_config:
      ca_file: ca.crt
    static_configs:
      # One address a cluster: each skep-web gives the same series.
      - targets: ["skep.example.com:8443"]
