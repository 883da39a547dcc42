name: to-pdf
command: ["./convert.sh"]
resources: {cpu: 1, memory: 1Gi, tmp: 256Mi}
timeout: 120s
# revision d39bd91db9964813f5579adc396d95827babdc857d9823bbb5fefc34d24959c2
