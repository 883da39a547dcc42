#!/usr/bin/env python3
"""Compares scaling.idle: auto with fixed idle times of 60 s and 10 minutes, in `skep-sim replay`.

    tests/bench/scaling_bench.py SKEP_SIM [--traces DIR] [--only PATTERN]

Prints, for each load, the unused memory and the waiting of auto as ratios to both fixed times, and fails if a ratio exceeds its aim.
DIR holds azure2019_500/invocations.csv (Azure Functions 2019) and azure_llm_2023/ (Azure LLM inference 2023); without it, only the synthetic
loads run.
"""
import argparse
import itertools
import math
import pathlib
import random
import re
import subprocess
import sys
import tempfile
from typing import Callable, Iterable, Iterator, NamedTuple, Optional

Calls = list[tuple[float, float]]  # the second of arrival, and the seconds of work


class Aims(NamedTuple):
    memory: Optional[float] = None  # against 60 s
    waiting: Optional[float] = None
    memory_10m: Optional[float] = None
    waiting_10m: Optional[float] = None


class Load(NamedTuple):
    name: str
    aims: Aims
    source: Callable[[random.Random], Calls] | pathlib.Path
    seconds: int = 0  # 0: as long as the trace
    starts: int = 16  # that the cluster runs at once; 0: any number
    options: tuple[str, ...] = ()
    seeds: int = 1  # The peaks of a random flow, which decide how many instances start, vary widely.


def work(draw: random.Random, median: float) -> float:
    return median * math.exp(draw.gauss(0, .3))


def herd(draw: random.Random, at: float, size: int = 1000, median: float = .1) -> Calls:
    return [(at + draw.random() / 10, work(draw, median)) for _ in range(size)]


def herds(gaps: Iterable[float]) -> Callable[[random.Random], Calls]:
    times = list(itertools.accumulate(gaps, initial=0))
    return lambda draw: [call for at in times for call in herd(draw, at)]


def flow(draw: random.Random, rate: Callable[[float], float], peak: float, end: float) -> Calls:
    """Random arrivals, whose rate per second depends on the time and never exceeds `peak`."""
    calls, at = [], draw.expovariate(peak)
    while at < end:
        if draw.random() * peak < rate(at):
            calls.append((at, work(draw, .1)))
        at += draw.expovariate(peak)
    return calls


def shapes() -> Iterator[Load]:
    for starts in (16, 128, 1000):
        yield Load(f"one herd, {starts} starts at once", Aims(1.02, 1.02, .15), herds([]), 1800, starts, ("--fn", "memory=125"))
    yield Load("steady", Aims(1.1, 1.05, .55), lambda d: flow(d, lambda t: 100, 100, 600), 600, seeds=5)
    yield Load("bursts", Aims(1.2, .25, .95), lambda d: flow(d, lambda t: 200 if 60 <= t % 120 < 70 else 20, 200, 1200), 1200, seeds=5)
    yield Load("ramp", Aims(1.05, 1.05, .8), lambda d: flow(d, lambda t: 500 * min(t / 300, 1, (720 - t) / 300), 500, 720), 720)
    yield Load("on and off", Aims(.97, .4, .75), lambda d: flow(d, lambda t: 100 if t % 120 < 60 else 0, 100, 1200), 1200, seeds=5)


def adverse() -> Iterator[Load]:
    """Loads that mislead a rule that learns. Callers must not wait longer than with 60 s."""
    sources = {f"a herd every {period} s": herds([period] * 11) for period in (30, 60, 120, 300, 600)} | {
        "two herds within 5 s": herds([5]),
        "a growing period": herds(40 * 1.15 ** n for n in range(20)),
        "a shrinking period": herds(600 / 1.15 ** n for n in range(20)),
        "a doubling period": herds([31, 70, 160, 360]),
        "herds in pairs": herds([300, 900] * 5 + [300]),
        "growing herds": lambda d: [call for n in range(12) for call in herd(d, 120 * n, int(20 * 1.4 ** n))],
        "shrinking herds": lambda d: [call for n in range(12) for call in herd(d, 120 * n, int(1000 / 1.4 ** n))],
        "two rates": lambda d: flow(d, lambda t: 10 if t % 400 < 300 else 200, 200, 3600),
        "a fading rate": lambda d: flow(d, lambda t: 100 - t / 36, 100, 3600),
        "a herd in a flow": lambda d: flow(d, lambda t: 20, 20, 1200) + herd(d, 300),
        "two herds, then none": herds([200]),
        "calls that turn slow": lambda d: herd(d, 0, median=.005) + herd(d, 600, median=30),
    }
    for name, source in sources.items():
        yield Load(name, Aims(waiting=1.02), source, 9000, 1000)
    yield Load("two small herds, then none", Aims(waiting=1.02), herds([800]), 9000, 1000, ("--fn", "memory=64"))


def traces(directory: pathlib.Path) -> Iterator[Load]:
    azure = directory / "azure2019_500/invocations.csv"
    yield Load("Azure, timers as calls", Aims(1.6, .14, .8, .87), azure, starts=0, options=("--timers", "calls"))
    yield Load("Azure, timers as schedules", Aims(1.17, .11, .6, .7), azure, starts=0)
    for kind, slots, repeat in itertools.product(("code", "conv"), (32, 256), (1, 10)):
        memory = 1.4 if (kind, slots, repeat) == ("code", 32, 10) else 1.3
        yield Load(f"LLM {kind} x {repeat}, {slots} slots", Aims(memory, .25 if kind == "code" else 1.02, 1.05),
                   directory / f"azure_llm_2023/AzureLLMInferenceTrace_{kind}.csv", options=("--fn", f"slots={slots}", "--fn", f"repeat={repeat}"))


def replay(program: str, load: Load, seed: int, directory: pathlib.Path) -> list[float]:
    """Returns the unused memory of 60 s, 10 minutes and auto, and then their waiting."""
    trace, cluster = load.source, directory / "cluster.load"
    if not isinstance(trace, pathlib.Path):
        calls, trace = sorted(trace(random.Random(f"{load.name} {seed}"))), directory / "calls.csv"
        trace.write_text("function,time,duration\n" + "".join(f"f,{at:.4f},{length:.4f}\n" for at, length in calls))
    cluster.write_text(f"node cpu=4096000 memory=16777216 gpus=64 starts={load.starts}\n")
    seconds = ("--seconds", str(load.seconds)) if load.seconds else ()
    printed = subprocess.run([program, "replay", trace, cluster, "--idle", "60s,10m,auto", "--seed", str(seed), *seconds, *load.options],
                             check=True, stdout=subprocess.PIPE, text=True).stdout
    rows = {words[0]: words[1:] for words in map(str.split, printed.splitlines()) if words}
    if set(rows["calls_failed"]) != {"0"}:
        sys.exit(f"{load.name}: calls failed")
    return list(map(float, rows["unused_gib"] + rows["waited_s"]))


def measure(program: str, load: Load) -> Aims:
    with tempfile.TemporaryDirectory(prefix="skep-bench-") as directory:
        runs = [replay(program, load, seed, pathlib.Path(directory)) for seed in range(1, load.seeds + 1)]
    memory_60s, memory_10m, memory, waiting_60s, waiting_10m, waiting = map(sum, zip(*runs))
    return Aims(memory / memory_60s, waiting / waiting_60s, memory / memory_10m, waiting / waiting_10m)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--traces", type=pathlib.Path)
    parser.add_argument("--only", default="", help="run the loads whose name matches this regular expression")
    options = parser.parse_args()
    loads = [load for load in (*shapes(), *adverse(), *(traces(options.traces) if options.traces else ())) if re.search(options.only, load.name)]
    if not loads:
        parser.error(f"no load matches {options.only}")
    print(f"{'load':32}", *(f"{title:>16}" for title in ("memory / 60 s", "waiting / 60 s", "memory / 10 min", "waiting / 10 min")))
    missed = []
    for load in loads:
        pairs = list(zip(measure(options.program, load), load.aims))
        print(f"{load.name:32}", *(f"{got:9.3f} {'' if aim is None else f'({aim:.2f})':6}" for got, aim in pairs), flush=True)
        if any(aim is not None and not got <= aim for got, aim in pairs):
            missed.append(load.name)
    print("missed: " + "; ".join(missed) if missed else "all aims are met")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
