name: to-pdf
command: ["./convert.sh"]
resources: {cpu: 1, memory: 1Gi}
timeout: 120s
