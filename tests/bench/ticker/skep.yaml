name: ticker
runtime: c
handler: ./ticker
resources: {cpu: 1000m, memory: 256Mi, processes: 1100}
scaling: {min: 1, max: 1, concurrency: 1000, idle: 10m}
timeout: 10m
