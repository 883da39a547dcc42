name: print-page
command: ["./print.sh"]
resources: {cpu: 2, memory: 1Gi}
timeout: 120s
