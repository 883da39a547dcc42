name: echo
runtime: c
handler: ./echo
resources: {cpu: 1000m, memory: 32Mi}
scaling: {min: 1, max: 1, concurrency: 64, idle: 10m, queue: 10000}
timeout: 10s
# revision 77d091a5fe627a635e6e60d3073c5229dfb3d365d2f990b36072d415254fda65
