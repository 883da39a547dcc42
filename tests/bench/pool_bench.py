#!/usr/bin/env python3
"""Replays a bursty trace on a node pool, and on pools of fixed sizes.

usage: pool_bench.py SKEP_SIM TRACE [SLOTS]

TRACE is AzureLLMInferenceTrace_code.csv. A machine has one GPU and boots in 90 s, and an instance runs SLOTS calls at once (default 8).
"""

import subprocess
import sys
import tempfile

POOLS = {"min_0": "max=50", "min_1": "min=1 max=50", "min_3": "min=3 max=50"} | {f"fixed_{n}": f"min={n} max={n}" for n in (1, 2, 3, 4)}
FIGURES = {"node_hours": "h", "node_hours_floor": "h", "machines_added": "machines", "calls_waited_for_machine": "calls", "waited_s": "s"}


def replay(sim: str, trace: str, slots: str, keys: str) -> dict[str, str]:
    with tempfile.NamedTemporaryFile("w", suffix=".load") as load:
        print(f"pool gpu cpu=8000 memory=65536 gpus=1 boot=90 {keys}", file=load, flush=True)
        text = subprocess.run([sim, "replay", trace, load.name, "--fn", f"slots={slots}"], check=True, capture_output=True, text=True).stdout
    return {words[0]: words[1] for words in map(str.split, text.splitlines()) if len(words) == 2}


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    for name, keys in POOLS.items():
        figures = replay(sys.argv[1], sys.argv[2], sys.argv[3] if len(sys.argv) == 4 else "8", keys)
        for figure, unit in FIGURES.items():
            print(f"{name}_{figure} {figures[figure]} {unit}")


if __name__ == "__main__":
    main()
