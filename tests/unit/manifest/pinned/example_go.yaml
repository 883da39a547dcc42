name: words-go
runtime: c
handler: ./words
snapshot: memory
resources: {cpu: 500m, memory: 64Mi}
scaling: {concurrency: 4}
# revision 77df160411aa6664ba7b87032f4ae9e7e9e5c3465236c714978d315250362667
