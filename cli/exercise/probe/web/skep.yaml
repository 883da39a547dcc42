# The part of an exercise's load that goes through a gateway.
name: exercises/web
server: [./serve]
resources: {cpu: 100m, memory: 32Mi}
scaling: {idle: 30s, max: 4}
placement: {spread: node}
timeout: 30s
