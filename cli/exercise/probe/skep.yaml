# skep exercise fits the CPU, scaling and HOLD_MS to the load and to the number of nodes.
name: exercises/once
runtime: c
handler: ./once
resources: {cpu: 100m, memory: 32Mi}
scaling: {idle: 30s, queue: 10000}
placement: {spread: node}
timeout: 30s
retries: {max: 50, backoff: 100ms, cap: 2s}
limits: {poison: 50}
env: {HOLD_MS: "0"}
