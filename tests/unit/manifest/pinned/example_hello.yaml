name: hello
runtime: c
handler: ./hello
resources: {cpu: 100m, memory: 16Mi}
scaling: {min: 0, max: 20, concurrency: 64, idle: 30s}
timeout: 5s
# revision 41addb234bc7c99952d5047fdd8fc7005fa11ab690df7ee4391529f543065bf8
