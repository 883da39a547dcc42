name: words-rust
runtime: c
handler: ./words
snapshot: memory
resources: {cpu: 500m, memory: 64Mi}
scaling: {concurrency: 4}
# revision 4d75964a7e841dabae408036e3f9239d436285126ba1f8e89685d03eda7d7239
