"""Counts the primes below a limit: one function splits the range, and instances of another count the parts."""

import math

import skep

app = skep.App("primes")


@app.function(cpu=0.25, memory=128, timeout=600, block_network=True)
def count(below: int, parts: int = 100) -> dict[str, int]:
    edges = [below * i // parts for i in range(parts + 1)]
    return {"primes": sum(part.map(edges[:-1], edges[1:])), "parts": parts}


@app.function(cpu=0.25, memory=128, max_containers=16, retries=2, block_network=True)
def part(start: int, stop: int) -> int:
    start = max(start, 2)
    prime = bytearray([1]) * (stop - start)
    for factor in range(2, math.isqrt(stop) + 1):
        first = max(factor * factor, start + -start % factor) - start
        prime[first::factor] = bytes(len(prime[first::factor]))
    return sum(prime)
