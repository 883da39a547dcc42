"""Prints several measurements of each basic operation, as JSON. Without a GPU, it runs a small version on the CPU."""

import json
import time

import torch

has_gpu = torch.cuda.is_available()
device, side, scale = ("cuda", 8192, 1) if has_gpu else ("cpu", 64, 0.01)
matrix, small = torch.randn(side, side, device=device, dtype=torch.bfloat16), torch.ones(9, device=device)
pinned = torch.ones(side * side * 4, pin_memory=has_gpu)


def seconds_of(operation, count):
    """The first round warms up."""
    rounds, count = [], max(1, int(count * scale))
    for _ in range(6):
        began = time.perf_counter()
        for _ in range(count):
            operation()
        small.cpu()  # This waits for the GPU.
        rounds.append((time.perf_counter() - began) / count)
    return rounds[1:]


print(json.dumps({
    "matrix product, TFLOP/s": [2 * side**3 / seconds / 1e12 for seconds in seconds_of(lambda: matrix @ matrix, 100)],
    "kernel launch, µs": [seconds * 1e6 for seconds in seconds_of(lambda: small.add_(1), 30000)],
    "round trip, µs": [seconds * 1e6 for seconds in seconds_of(lambda: small.sum().item(), 5000)],
    "upload, GB/s": [pinned.nbytes / seconds / 1e9 for seconds in seconds_of(lambda: pinned.to(device, non_blocking=True), 3)],
}))
