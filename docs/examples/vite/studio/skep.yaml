name: studio
command: [sh]
image: docker://node:22-slim
isolation: cell                 # for code that you do not trust: gvisor
sandbox: {max: 10}
network: {egress: [internet]}
