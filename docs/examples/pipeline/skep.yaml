runtime: python
resources: {cpu: 250m, memory: 128Mi}
functions:
  primes:
    handler: primes.py:count
    arguments: named
    calls: [primes-part]
    timeout: 10m
  primes-part:
    handler: primes.py:count_part
    arguments: named
    scaling: {max: 16}
