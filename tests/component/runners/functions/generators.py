"""generators.py RUNNER [TORCH_SEED]: prints what two restored copies of this process draw."""

import copy
import ctypes
import importlib
import json
import os
import runpy
import sys

runpy.run_path(sys.argv[1])
reseed = importlib.import_module("skep_runner._runner.snapshot_reseed")
reseed.watch()
sys.path.insert(0, os.path.dirname(__file__))


def load():
    import multiprocessing
    import random
    import sqlite3
    import uuid

    import numpy
    import torch

    if sys.argv[2:]:
        torch.manual_seed(int(sys.argv[2]))
        return {"torch": torch.rand, "the only generator": numpy.random.default_rng().random}
    db, hooked = sqlite3.connect(":memory:"), []
    os.register_at_fork(before=lambda: hooked.append(1), after_in_child=lambda: hooked.append(hooked.pop() and os.urandom(8).hex()))
    return {
        "Random()": random.Random().random,
        "Random(1)": random.Random(1).random,
        "copy of Random(1)": copy.deepcopy(random.Random(1)).random,
        "default_rng()": numpy.random.default_rng().random,
        "default_rng(1)": numpy.random.default_rng(1).random,
        "copy of default_rng(1)": copy.deepcopy(numpy.random.default_rng(1)).random,
        "jumped": numpy.random.Generator(numpy.random.PCG64(1).jumped()).random,
        "RandomState()": numpy.random.RandomState().rand,
        "torch": torch.rand,
        "sqlite3": lambda: db.execute("select hex(randomblob(16))").fetchone(),
        "uuid1": lambda: uuid.uuid1().node,
        "authkey": lambda: multiprocessing.current_process().authkey.hex(),
        "rand": ctypes.CDLL(None).rand,
        "fork hook": lambda: hooked,
    }


draws = load()
for draw in draws.values():
    draw()
reseed.prepare(is_runner=True)
for _ in range(2):
    child = ctypes.PyDLL(None).fork()  # Like a restore, this runs no hook of Python's.
    if child == 0:
        reseed.reseed(os.urandom(48))
        reseed.restored()
        print(json.dumps({kind: draw() for kind, draw in draws.items()}), flush=True)
        os._exit(0)
    os.waitpid(child, 0)
