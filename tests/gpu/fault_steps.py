"""Faults and contention, with a model that needs only the driver and so loads at once."""

import os
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from dev_cluster import timed, wait_for
from report import MEASURED, NotYet

CALLERS = 4
TURNS, TURN_SECONDS = 3, 10


def deploy_model(lab, name, mib=2048, options=(), **keys):
    """The model's answer is its name, once it has checked its weights with a kernel."""
    variables = {"MODEL_MIB": "8" if lab.is_rehearsal else str(mib)}
    manifest = {"runtime": "python", "python": sys.executable, "handler": "driver_model.py:handle", "env": variables, **keys}
    lab.skep().deploy(name, manifest, options, [lab.program("driver_model.py"), lab.program("driver.py")])
    return lab.cluster


def answers(cluster, name, *options):
    """Whether a call succeeds. A wrong answer fails the step."""
    done = cluster.run("call", name, *options, check=False)
    assert done.returncode != 0 or done.stdout.strip() == f'"{name}"', f"{name} answers {done.stdout}"
    return done.returncode == 0


def instance_of(cluster, name):
    return cluster.call(name)[1]["instance"]


def kill(lab, report):
    """a killed instance returns its GPU, and the next instance gets it"""
    cluster = deploy_model(lab, "killed")
    first = instance_of(cluster, "killed")
    os.kill(cluster.first_process("killed"), signal.SIGKILL)
    _, seconds = timed(lambda: wait_for(lambda: answers(cluster, "killed"), "a new instance answers"))
    report.expect("a new instance answers", instance_of(cluster, "killed") != first, seconds=seconds)
    cluster.delete_functions()
    gpu, seconds = timed(cluster.wait_for_free_gpu)
    report.expect("the GPU is free again", gpu["processes"] == gpu["graphics_processes"], seconds=seconds)


def restart(lab, report):
    """the agent is killed under load, and its successor keeps the instance"""
    cluster = deploy_model(lab, "kept", scaling={"concurrency": 1})
    first = instance_of(cluster, "kept")
    ends, results = threading.Event(), []

    def call_until_the_end():
        while not ends.is_set():
            results.append(answers(cluster, "kept"))

    with ThreadPoolExecutor(CALLERS) as pool:
        try:
            callers = [pool.submit(call_until_the_end) for _ in range(CALLERS)]
            wait_for(lambda: results.count(True) >= 50, "the load runs")
            _, seconds = timed(lambda: cluster.restart_agent(signal.SIGKILL))
            before = results.count(True)
            wait_for(lambda: results.count(True) >= before + 50, "calls succeed again")
        finally:
            ends.set()
        for caller in callers:
            caller.result()
    report.expect("the instance stays", instance_of(cluster, "kept") == first, restart_seconds=seconds)
    report.expect("only running calls fail", results.count(False) <= CALLERS, calls=len(results), failed=results.count(False))


def poison(lab, report):
    """a kernel breaks its instance's CUDA context"""
    # A Python file sets this key, so that bad inputs cost no instance.
    cluster = deploy_model(lab, "poisoned", scaling={"ignore_errors": True})
    report.expect("the bad call fails", not answers(cluster, "poisoned", "--data", '"poison"'))
    later = [answers(cluster, "poisoned") for _ in range(3)]
    cluster.delete_functions()
    gpu, seconds = timed(cluster.wait_for_free_gpu)
    deploy_model(lab, "next")
    report.expect("the GPU serves the next", answers(cluster, "next"), f"Xid {gpu.get('xid') or 'none'}", free_after_seconds=seconds)
    if not all(later):
        raise NotYet("later calls succeed", f"{later.count(False)} of {len(later)} fail, because the instance stays")
    report.expect("later calls succeed", True)


def turns(lab, report):
    """two models with snapshots take turns on one GPU"""
    names = ["first", "second"]
    for name in names:
        cluster = deploy_model(lab, name, options=["--no-wait"], snapshot="memory")
    waits, origins = [], []
    for name in names * TURNS:
        answered, seconds = timed(lambda: answers(cluster, name, "--timeout", f"{TURN_SECONDS}s"))
        if not answered:
            raise NotYet("each gets its turn", f"{name} has no answer within {TURN_SECONDS} s")
        waits.append(seconds)
        origins += [row["origin"] for row in cluster.instances(name)]
    report.add("a switch", MEASURED, seconds=max(waits[-len(names):]))
    if origins[-len(names):] != ["restored"] * len(names):
        raise NotYet("each start is a restore", " ".join(origins))
    report.expect("each start is a restore", True)
