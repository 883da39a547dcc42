name: thumbnail
runtime: python
handler: thumb.py:resize
snapshot: memory
resources: {cpu: 500m, memory: 256Mi}
scaling: {min: 0, max: 10, concurrency: 1, idle: 60s}
timeout: 30s
env: {SIDE: "160"}
# revision bb2550ea8015a4e14c7d597df4f4c4cb182e5040968851b4ae62ef20b9d1273f
