# The scrape job for a Skep cluster. Merge it into your prometheus.yml, and create its API token:
#
#   skep role create scraper --may metrics.read
#   skep token create prometheus --role scraper --in cluster --for 8760h > skep.token
#
# ca.crt is the cluster's CA certificate. Omit tls_config if the host already trusts skep-web's certificate.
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
      # One address per cluster: every skep-web returns the same series.
      - targets: ["skep.example.com:8443"]

  # The servers of functions that set web.metrics, with one target for each ready instance.
  - job_name: skep-instances
    scrape_interval: 15s
    scrape_timeout: 10s
    scheme: https
    authorization:
      credentials_file: skep.token
    tls_config:
      ca_file: ca.crt
    http_sd_configs:
      - url: https://skep.example.com:8443/api/v1/metrics/targets
        refresh_interval: 15s
        authorization:
          type: Bearer  # Prometheus 2.42 has no default for the type here.
          credentials_file: skep.token
        tls_config:
          ca_file: ca.crt
