name: once
runtime: c
handler: ./once
resources: {cpu: 100m, memory: 32Mi}
scaling: {min: 2, max: 8, concurrency: 16, idle: 10m, queue: 10000}
timeout: 10s
retries: {max: 50, backoff: 100ms, cap: 2s}
limits: {poison: 50}
# revision 073d8c796368920390abc9617382cfdcad9a3c6213e2365561ce462976947bcf
