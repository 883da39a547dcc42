name: wordcount
command: ["./wordcount.sh"]
resources: {cpu: 200m, memory: 64Mi}
scaling: {min: 0, max: 10, idle: 30s}
timeout: 10s
# revision a095e151a0b1457e2b3864f210f7d4ad92a577451f6e4db3d2a7abc06722d129
