#!/usr/bin/env python3
"""Writes a trace for `skep-sim replay` whose load rises and falls like a day's, from the Azure Functions 2019 trace.

usage: daily_curve.py DIRECTORY [COPIES [SEED]] > curve.csv

DIRECTORY has invocations.csv with the counts of four hours, and durations.csv. Each copy of a function is shifted by a random time. A call is kept with a
probability that follows a cosine from 15 % to 100 % and back, every two hours. Functions with more than 100,000 calls are left out.
"""

import bisect
import csv
import math
import pathlib
import random
import sys

SECONDS = 4 * 3600
PERIOD_S = 2 * 3600
TROUGH = 0.15
CALLS_MAX = 100_000
PERCENTILES = (0, 1, 25, 50, 75, 99, 100)


def rows(path: pathlib.Path) -> list[list[str]]:
    with path.open(newline="") as file:
        return list(csv.reader(file))[1:]


def duration_s(percentiles_ms: list[float], draw: random.Random) -> float:
    percent = 100 * draw.random()
    above = bisect.bisect_right(PERCENTILES, percent)
    low = max(percentiles_ms[above - 1], 0.5)
    high = max(percentiles_ms[above], low)
    return low * (high / low) ** ((percent - PERCENTILES[above - 1]) / (PERCENTILES[above] - PERCENTILES[above - 1])) / 1000


def main(directory: pathlib.Path, copies: int = 10, seed: int = 1) -> None:
    draw = random.Random(seed)
    durations = {tuple(row[:3]): [float(ms) for ms in row[7:14]] for row in rows(directory / "durations.csv")}
    print("function,time,duration")
    for number, row in enumerate(rows(directory / "invocations.csv")):
        counts = [int(count) for count in row[4:]]
        for copy in range(copies if sum(counts) <= CALLS_MAX else 0):
            shift_s = draw.random() * SECONDS
            for minute, count in enumerate(counts):
                for _ in range(count):
                    at_s = (60 * (minute + draw.random()) + shift_s) % SECONDS
                    if draw.random() < TROUGH + (1 - TROUGH) * (1 - math.cos(2 * math.pi * at_s / PERIOD_S)) / 2:
                        print(f"f{number}-{copy},{at_s:.4f},{duration_s(durations[tuple(row[:3])], draw):.4f}")


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]), *(int(word) for word in sys.argv[2:]))
