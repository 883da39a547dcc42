"""Fits a line by gradient descent, and continues from its last checkpoint after the loss of a node.

    skep deploy train.py
    skep spawn train-line --data '{"name": "line", "steps": 100}' --wait
"""

import json
import os
import pathlib
import time
import uuid
from typing import Any

import skep

POINTS = [(x / 10, 3 * x / 10 + 1) for x in range(20)]
app = skep.App("train")
runs = skep.Volume.from_name("runs", create_if_missing=True)


def save(path: pathlib.Path, state: dict[str, Any], attempt: str) -> None:
    """Each attempt has its own temporary name, since a write that a lost node had begun can still arrive."""
    temporary = path.with_suffix(f".{attempt}")
    with open(temporary, "w", encoding="utf-8") as file:
        json.dump(state, file)
        file.flush()
        os.fsync(file.fileno())
    os.replace(temporary, path)


@app.function(volumes={"/runs": runs}, timeout=3600, retries=2, block_network=True)
def line(name: str, steps: int) -> dict[str, Any]:
    attempt = uuid.uuid4().hex
    checkpoint = pathlib.Path("/runs", f"{name}.json")
    state = json.loads(checkpoint.read_text()) if checkpoint.exists() else {"step": 0, "slope": 0.0, "offset": 0.0}
    resumed_at = state["step"]
    while state["step"] < steps:
        errors = [(x, state["slope"] * x + state["offset"] - y) for x, y in POINTS]
        state["slope"] -= 0.5 * sum(x * error for x, error in errors) / len(errors)
        state["offset"] -= 0.5 * sum(error for _, error in errors) / len(errors)
        state["step"] += 1
        time.sleep(0.1)  # stands for a real model's step
        save(checkpoint, state, attempt)
    return {"slope": round(state["slope"], 2), "offset": round(state["offset"], 2), "resumed_at": resumed_at, "node": os.environ["SKEP_NODE"]}
