#!/usr/bin/env python3
"""Exercises on three schedulers and three agents, each on a host of its own:

- shipped: each live exercise of deploy/exercises passes, as far as it needs no gateway;
- cuts: a cut by an exercise and the same cut by nftables give the same verdict and a similar recovery time;
- kills: whatever is killed at whichever step of a run, the fault ends by itself and the record is closed.

    tests/chaos/exercises.py BUILD [--only PART] [--all] [--logs]

Without --all, `kills` kills the CLI at each step, and one of the other victims at every second step.
The suite needs what chaos.py needs.
"""

import argparse
import glob
import os
import re
import signal
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lib")]

# pylint: disable=wrong-import-position
from cluster import DONE, wait_for  # noqa: E402
from exercise_stage import FUNCTION, WAIT_SECONDS, Disturbed, Run, Stage, insist, pause  # noqa: E402
from hosts import BIN  # noqa: E402
from inside import FOLDER, INSIDE, left, mount_private, run_inside  # noqa: E402

SHIPPED = os.path.join(HERE, "..", "..", "deploy", "exercises")
ONCE = os.path.join(BIN, "..", "tests", "chaos", "once")

# ---- The shipped files ----

# Each fault is scaled to about this time. A node is lost after 25 s of silence.
FAULT_SECONDS, NODE_FAULT_SECONDS = 5, 30
CUTS = ("leader-cut", "node-lost")
OF_GATEWAYS = ("gateway-lost", "host-lost")


def shipped_text(name):
    with open(os.path.join(SHIPPED, f"{name}.yaml"), encoding="utf-8") as f:
        return f.read()


def hold_seconds(text):
    found = re.search(r"\bfor: (\d+)([sm])", text)
    return int(found[1]) * {"s": 1, "m": 60}[found[2]] if found else 0


def scale(text, attempt):
    """Later attempts hold the fault longer."""
    seconds = NODE_FAULT_SECONDS if re.search(r"fault: (node|zone)\.lost", text) else FAULT_SECONDS
    return round(min(1.0, attempt * seconds / max(hold_seconds(text), 20)), 3)


def run_shipped(stage, name, attempt):
    stage.settle()
    run = Run(stage, name, "--scale", scale(shipped_text(name), attempt))
    if name == "quorum-lost":  # It is about the gateways, and this cluster has none.
        report = run.finish()
        if (report["verdict"], report["why"]) != ("not measured", "cut has no value; leaked has no value"):
            raise Disturbed(f"{report['verdict']}: {report['why']}\n{run.output()}")
        return report
    report = run.passed()
    assert wait_for(lambda: stage.record(name), "the record", WAIT_SECONDS)["state"] == "passed"
    if any("interrupted none" in note for note in report["notes"]) and not report["criteria"]["call_errors"]["value"]:
        raise Disturbed("the lost node had none of the load's work")
    return report


def values(report):
    return ", ".join(f"{name} {c['value']} {c['unit']}" for name, c in report["criteria"].items())


def shipped(stage, _):
    names = sorted(os.path.basename(path).removesuffix(".yaml") for path in glob.glob(os.path.join(SHIPPED, "*.yaml")))
    live = [name for name in names if "\nsteps:" in shipped_text(name)]
    assert len(live) >= 9 and set(CUTS) <= set(live), live
    for name in live:
        if name not in (*CUTS, *OF_GATEWAYS):  # `cuts` runs the former, and this cluster has no gateway.
            print(f"{name}: {values(insist(name, lambda attempt: run_shipped(stage, name, attempt)))}", flush=True)


# ---- Cuts by nftables ----

RTO_FACTOR, RTO_SLACK_MS = 3, 1000


def run_with_nftables(stage, name, attempt):
    """The step cuts only the target's links to skep-web, which does not run here. So the run measures the cut by nftables."""
    stage.settle()
    text, count = re.subn(r"fault: (net\.cut|node\.lost),", "fault: net.cut, from: [web],", shipped_text(name))
    assert count == 1, text
    copy = f"{name}-nftables"
    factor = scale(shipped_text(name), attempt)
    run = Run(stage, stage.write(copy, text.replace(f"exercise: {name}", f"exercise: {copy}")), "--scale", factor)
    record = await_step(stage, run, copy)
    target = record["targets"].split("/")[1]
    stage.network.part({target}, set(stage.hosts) - {target})
    pause(hold_seconds(text) * factor)
    stage.network.heal()
    report = run.passed()
    if not re.search("was lost|lost its term", report["steps"][0]["evidence"]):
        raise Disturbed(f"the cut was too short: {report['steps'][0]['evidence']}")
    return report


def await_step(stage, run, name):
    """Returns the record once the run's first step is committed."""
    record = {}

    def committed():
        record.update(stage.record(name))
        return record.get("state") == "running" and record["step"] == 1

    run.reach(lambda: "step 1: " in run.output() and committed(), "the fault")
    return record


def compare_cuts(stage, name, attempt):
    own, real = run_shipped(stage, name, attempt), run_with_nftables(stage, name, attempt)
    print(f"{name}: passed: {values(own)}\n{name} by nftables: passed: {values(real)}", flush=True)
    short, long = sorted(report["criteria"]["rto"]["value"] for report in (own, real))
    if long > RTO_FACTOR * short + RTO_SLACK_MS:
        raise Disturbed(f"the recovery times differ: {short} and {long} ms")


def cuts(stage, _):
    for name in CUTS:
        insist(name, lambda attempt: compare_cuts(stage, name, attempt))


# ---- Kills during a run ----

HOLD_MS = 2000
UNDO_MS = 5000
LOAD = "load: {spawns: 10/s, calls: 10/s, before: %s, after: %s}"
DRAIN = "node.drain, on: 'node:n1', for: HOLD"
# The delays are so long that Stage.recovered sees a fault that does not end.
MOMENTS = {
    "before": DRAIN,
    "process.kill": "process.kill, on: 'node:n2'",
    "process.pause": "process.pause, on: follower, for: HOLD",
    "net.cut": "net.cut, on: [follower, 'node:n3'], for: HOLD",
    "net.slow": "net.slow, on: 'node:n2', delay: 10s, for: HOLD",
    "node.drain": DRAIN,
    "disk.full": "disk.full, on: leader, for: HOLD",
    "disk.slow": "disk.slow, on: follower, delay: 2s, for: HOLD",
    "calls.fail": f"calls.fail, on: 'function:{FUNCTION}', share: 100%, for: HOLD",
    "calls.slow": f"calls.slow, on: 'function:{FUNCTION}', share: 100%, delay: 10s, for: HOLD",
    "after": DRAIN,
}
OTHER_VICTIMS = (("leader",), ("schedulers",), ("cli", "schedulers"))


def check_holds(stage, run_id):
    """The daemons log how long they held each fault."""
    for host in stage.hosts.values():
        for held_ms in re.findall(rf'"exercise fault ended" .*run={run_id} .*held_ms=(\d+)', host.log()):
            if int(held_ms) > HOLD_MS + UNDO_MS:
                raise Disturbed(f"{host.name} held a fault of {HOLD_MS} ms for {held_ms} ms")


def kill_at(stage, moment, victims):
    stage.settle()
    name = "-".join((moment.replace(".", "-"), *victims))
    rest = "5m" if "cli" in victims else "2s"
    load = "load: {before: 0s, after: 0s}" if moment.startswith("calls.") else LOAD % tuple(rest if moment == m else "0s" for m in ("before", "after"))
    step = MOMENTS[moment].replace("HOLD", f"{HOLD_MS}ms")
    leader = wait_for(stage.leader, "a leader", WAIT_SECONDS)
    run = Run(stage, stage.write(name, f"exercise: {name}\n{load}\nsteps: [{{fault: {step}}}]\ncriteria: {{healthy: 2m}}\n"))
    if moment in ("before", "after"):
        run.reach(lambda: {"before": " began", "after": "the cluster is healthy"}[moment] in run.output(), moment)
    else:
        await_step(stage, run, name)
    if "cli" in victims:
        run.process.kill()
        run.process.wait()
    for host in stage.schedulers if "schedulers" in victims else [leader] if "leader" in victims else []:
        host.send_signal(signal.SIGKILL)
    killed = time.monotonic()
    wait_for(lambda: stage.record(name), "a leader answers", WAIT_SECONDS)
    answered_ms = time.time() * 1000
    stage.settle()
    healthy_seconds = time.monotonic() - killed
    record = wait_for(lambda: (r := stage.record(name)).get("state", "running") != "running" and r, "the record is closed", WAIT_SECONDS)
    if "cli" in victims:
        if record["report"] or record["state"] != "abandoned":
            raise Disturbed(f"the run ended before the kill: {record}\n{run.output()}")
        assert record["until_ms"] <= answered_ms + (0 if moment in ("before", "after") else HOLD_MS) + UNDO_MS, record
        assert record["until_ms"] <= record["ended_ms"], record
    else:
        # The run goes on if it can renew its lease in time.
        report = run.finish()
        assert record["state"] in (report["verdict"], "abandoned"), f"{record}\n{run.output()}"
        assert (run.process.returncode == DONE) == (record["state"] == "passed"), f"{record}\n{run.output()}"
    stage.settle()
    check_holds(stage, record["run"])
    print(f"{moment}, killed {' and '.join(victims)}: healthy {healthy_seconds:.1f} s after the kill; {record['state']}: {record['why']}", flush=True)


def kills(stage, options):
    for number, moment in enumerate(MOMENTS):
        sample = [OTHER_VICTIMS[number % len(OTHER_VICTIMS)]] if number % 2 == 0 else []
        for victims in (("cli",), *(OTHER_VICTIMS if options.all else sample)):
            insist(moment, lambda _: kill_at(stage, moment, victims))


PARTS = {part.__name__: part for part in (shipped, cuts, kills)}


def inside(options):
    mount_private(FOLDER)
    mount_private("/dev/shm")
    os.environ["TMPDIR"] = FOLDER
    stage = Stage(FOLDER)
    try:
        stage.start()
        stage.skep("deploy", "--no-trial", ONCE)
        for name in options.only or PARTS:
            since = time.monotonic()
            PARTS[name](stage, options)
            print(f"{name} took {time.monotonic() - since:.0f} s", flush=True)
    except BaseException:
        print(stage.logs(8), file=sys.stderr)
        raise
    if options.logs:
        print(stage.logs(1000))
    stage.stop()
    wrong = stage.broken() + left()
    if wrong:
        print("WRONG:\n  " + "\n  ".join(wrong), file=sys.stderr)
    return 1 if wrong else 0


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--only", action="append", choices=PARTS)
    parser.add_argument("--all", action="store_true", help="kill each victim at each step")
    parser.add_argument("--logs", action="store_true", help="print the daemons' logs at the end")
    options = parser.parse_args()
    if os.environ.get(INSIDE):
        return inside(options)
    os.environ["SKEP_BIN"] = os.path.abspath(os.path.join(options.build, "bin"))
    return run_inside("exercises", __file__, ("nft", "ip", "nsenter"))


if __name__ == "__main__":
    sys.exit(main())
