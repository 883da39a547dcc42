"""Counts the primes below a limit: one function splits the range, and instances of another count the parts."""

import math

import skep


def count(below: int, parts: int = 100) -> dict[str, int]:
    edges = [below * i // parts for i in range(parts + 1)]
    ranges = [{"start": start, "stop": stop} for start, stop in zip(edges, edges[1:])]
    return {"primes": sum(skep.function("primes-part").map(ranges)), "parts": parts}


def count_part(start: int, stop: int) -> int:
    start = max(start, 2)
    prime = bytearray([1]) * (stop - start)
    for factor in range(2, math.isqrt(stop) + 1):
        first = max(factor * factor, start + -start % factor) - start
        prime[first::factor] = bytes(len(prime[first::factor]))
    return sum(prime)
