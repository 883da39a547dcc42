"""Mutates messages, and checks that the decoder returns a value or raises skep.Invalid, within memory that is proportional to the message.

    python3 values_fuzz.py [ROUNDS [SEED]]
"""

import json
import os
import random
import sys
import tracemalloc

import numpy
from skep import Invalid
from skep.app import values
from skep.app.value_format import HEAD
from values_samples import SAMPLES, TooHeavy, message, tag

BYTES_PER_BYTE_MAX = 200
BYTES_MAX = 4 << 20  # beyond that: modules, time zones and patterns are loaded on first use
NASTY = [-1, 0, 1, 2**31, 10**9, 2**63, 10**30, 1e308, float("nan"), "", "O", "|S0", "os", "system", "__class__", "1e999999999", "../x", None, True, [], {},
         [10**9], [10**5, 10**5], tag("range", 0, 10**9, 1), tag("not sent", "a", "b")]


def slots(tree):
    if isinstance(tree, (list, dict)):
        for key in list(tree) if isinstance(tree, dict) else range(len(tree)):
            yield tree, key
            yield from slots(tree[key])


def split(data):
    end = HEAD.size + HEAD.unpack_from(data)[1]
    return [json.loads(data[HEAD.size:end].decode("utf-8", "surrogatepass"))], data[end:]


def scramble(rng, data):
    data = bytearray(data)
    for _ in range(rng.choice((1, 1, 2, 8)) if data else 0):
        data[rng.randrange(len(data))] = rng.choice((0, 1, 0x7F, 0xFF, rng.randrange(256)))
    return bytes(data)


def mutate(rng, corpus):
    """Most mutations keep the JSON and the sizes valid, or they would never reach a constructor."""
    data = rng.choice(corpus)
    if rng.random() < 0.1:
        return scramble(rng, data)[:rng.choice((None, rng.randrange(len(data))))]
    tree, binary = split(data)
    if binary and rng.random() < 0.5:
        return message(tree[0], scramble(rng, binary))
    for _ in range(rng.choice((1, 1, 2))):
        parent, key = rng.choice(list(slots(tree)))
        donor, donated = rng.choice(list(slots(split(rng.choice(corpus))[0])))
        parent[key] = json.loads(json.dumps(rng.choice(NASTY))) if rng.random() < 0.6 else donor[donated]
        if isinstance(parent, list) and parent is not tree and rng.random() < 0.1:
            del parent[key]
    return message(tree[0], binary)


def check(data, note=""):
    """Returns whether the message was decoded."""
    decoded = False
    tracemalloc.start()
    try:
        values.loads(data)
        decoded = True
        values.load_error(data)
    except Invalid:
        pass
    except BaseException as error:
        raise AssertionError(f"{note}{data!r}") from error
    finally:
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
    assert peak <= BYTES_MAX + BYTES_PER_BYTE_MAX * len(data), f"{note}{peak} bytes for {data!r}"
    return decoded


def sweep(samples, lazy):
    """Puts a value that is much larger than its message into each place of each sample."""
    replacement = split(values.dumps(lazy))[0][0]
    for data in map(values.dumps, samples):
        values.loads(data)
        tree, binary = split(data)
        for parent, key in list(slots(tree)):
            parent[key], original = replacement, parent[key]
            check(message(tree[0], binary))
            parent[key] = original


def fuzz(samples, rounds, seed):
    """Returns how many mutants were decoded."""
    corpus = [values.dumps(sample) for sample in samples] + [values.dump_error(TooHeavy(1, limit=b"2"))]
    for data in corpus:
        values.loads(data)
    rng = random.Random(seed)
    return sum(check(mutate(rng, corpus), f"seed {seed}: ") for _ in range(rounds))


if __name__ == "__main__":
    count = int(sys.argv[1]) if sys.argv[1:] else 10_000
    arrays = [numpy.arange(6).reshape(2, 3), numpy.datetime64("2020-01-01"), numpy.zeros(2, [("a", "U2"), ("b", "f4", 2)]), numpy.array([None, b"a"])]
    errors = [TooHeavy(1, limit=2), FileNotFoundError(2, "no", "a"), UnicodeDecodeError("utf-8", b"\xff", 0, 1, "bad")]
    good = fuzz(SAMPLES + arrays + errors, count, sys.argv[2] if sys.argv[2:] else os.environ.get("SKEP_NEW_SEED", "0"))
    print(f"{good} of {count} mutants were decoded")
    assert count // 20 < good < count
