#!/usr/bin/env python3
"""Clusters that were founded and grown in different ways (founding.py) lose their power again and again: everything is killed at once
by SIGKILL, at a random moment, under load, and started again. Each time the cluster comes back by itself: work goes on, and no daemon
has ended. In the end, of each cluster:

- each acknowledged spawn has ended, in one outcome, which stays the same (the function's output differs each time it runs);
- a key gives the id that it gave before; an input that was spawned and forgotten can be spawned again;
- all schedulers' disks are lost, and the same configurations found an empty cluster: it removes no backup, and the last one brings back
  everything that had been acknowledged before it was begun, and all of it ends.

    tests/chaos/power.py BUILD [--rounds N] [--seed N] [--kind KIND]

A round is one power failure; rounds are dealt out to the kinds. Each cluster prints its seed: `--kind KIND --rounds N --seed SEED` is that
cluster alone. What SIGKILL does not lose is what the kernel has not written yet:
the simulator's disks do that.

The suite runs in namespaces of its own (inside.py), and needs root.
"""

import argparse
import copy
import math
import os
import random
import shutil
import subprocess
import sys
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "lib")]

# pylint: disable=wrong-import-position
from cluster import BIN, DONE, UNKNOWN, UNREACHABLE, collect_orphans, wait_for  # noqa: E402
from founding import BACK_SECONDS, Machine, pause  # noqa: E402
from inside import FOLDER, INSIDE, left, mount_private, run_inside, unmount_below  # noqa: E402
from load import Load  # noqa: E402

KINDS = ["joined", "replaced", "together", "dev"]
ROUNDS_OF_ONE = 8
LARGE_BYTES = 20000  # a file of its own beside the log
WHAT = ["all", "all", "daemons", "schedulers"]


class Clients:
    """What Load wants to know of the hosts."""

    def __init__(self, machine):
        self.folder, self.contexts = machine.folder, machine.contexts
        self.network = self

    def inside(self, _host, *args):
        return list(map(str, args))


class Twins:
    """The same large inputs, spawned again and again, and forgotten in between: their files come and go."""

    def __init__(self, machine, count=20):
        self.machine, self.wrong, self.spawned = machine, [], 0
        self._files = []
        for i in range(count):
            self._files.append(os.path.join(machine.folder, f"twin{i}"))
            with open(self._files[-1], "wb") as f:
                f.write(bytes([65 + i]) * LARGE_BYTES)
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self):
        turn = 0
        while not self._ends.wait(0.1):
            turn += 1
            try:
                done = self.machine.skep("spawn", "once", "--file", self._files[turn % len(self._files)], "--ttl", "1s", check=False)
            except AssertionError as late:
                self.wrong.append(str(late))
                continue
            self.spawned += done.returncode == DONE
            if done.returncode not in (DONE, UNREACHABLE, UNKNOWN):
                self.wrong.append(f"spawn of a known input: {done.returncode}: {done.stderr.decode(errors='replace').strip()}")

    def stop(self):
        self._ends.set()
        self._thread.join()


class Life:
    """One cluster, from its founding to its restore."""

    def __init__(self, folder, kind, draw):
        self.machine, self.draw = Machine(folder, kind, draw), draw
        self.loads, self.twins = [], None

    def begin(self):
        self.machine.found()
        self.machine.skep("deploy", "--no-trial", os.path.join(BIN, "..", "tests", "chaos", "once"))
        clients = Clients(self.machine)
        self.loads = [Load(clients, "small", "finish", "--outstanding", 16, "--interval-ms", 10),
                      Load(clients, "large", "finish", "--outstanding", 4, "--interval-ms", 100, "--payload", LARGE_BYTES)]
        for load in self.loads:
            load.start()
        self.twins = Twins(self.machine)
        self.progress()

    def progress(self):
        since = time.monotonic()
        wait_for(lambda: all(load.succeeded_since(since) for load in self.loads), "spawns end", BACK_SECONDS)
        return time.monotonic() - since

    def round(self):
        machine, draw = self.machine, self.draw
        machine.change()
        pause(draw.uniform(0, draw.choice([2, 4, 10])))  # after 5 s payloads are deleted
        what = draw.choice(WHAT)
        machine.power_fails(what)
        again = draw.random() < 0.3
        machine.power_back()
        if again:
            pause(draw.uniform(0, 1.5))
            machine.power_fails(what)
            machine.power_back()
        took = self.progress()
        machine.changed()
        if machine.ended():
            raise AssertionError(f"ended by themselves: {' '.join(machine.ended())}")
        print(f"  {what}{' twice' if again else ''}: work went on after {took:.1f} s", flush=True)

    def promised(self):
        """Copies of the loads, whose journals end here, with the last whole line."""
        copies = []
        for load in self.loads:
            copies.append(copy.copy(load))
            copies[-1].journal = f"{load.journal}.until_now"
            with open(load.journal, "rb") as f:
                text = f.read()
            with open(copies[-1].journal, "wb") as f:
                f.write(text[: text.rfind(b"\n") + 1])
        return copies

    def check(self, promised):
        wrong = []
        for load in promised:
            numbers, bad = load.check()
            ended = sum(numbers.get(key, 0) for key in ("done", "dead", "canceled"))
            wrong += bad or ([] if ended == numbers["promised"] else [f"{load.name}: {numbers['promised']:.0f} promised, {ended:.0f} ended"])
            print(f"  {load.name}: " + ", ".join(f"{key} {value:.0f}" for key, value in numbers.items() if value), flush=True)
        return wrong

    def restore(self):
        """The last backup has all that was promised before it was begun."""
        machine = self.machine
        promised, older = self.promised(), machine.stored()
        wait_for(lambda: len(machine.stored() - older) > 1, "another backup was begun and stored", BACK_SECONDS)
        machine.power_fails("all")
        for load in self.loads:
            load.kill()
        stored = machine.stored()
        last = shutil.copy(os.path.join(machine.backups, max(stored)), machine.folder)
        if os.path.isdir(objects := os.path.join(machine.backups, "site.objects")):
            shutil.copytree(objects, os.path.join(machine.folder, "site.objects"), dirs_exist_ok=True)
        machine.disks_lost()
        machine.power_back()
        wait_for(machine.leader, "a leader of the empty cluster", BACK_SECONDS)

        def looked():
            return machine.stored() != stored or any("no scheduled backup" in d.log() for d in machine.founders)

        wait_for(looked, "the schedule has looked", BACK_SECONDS)
        lost = sorted(stored - machine.stored())
        machine.skep("backup", "restore", last, "--yes", "--cluster-key", machine.key, timeout=BACK_SECONDS)
        print("  restored", flush=True)
        return [f"an empty cluster has removed {name}" for name in lost] + self.check(promised)

    def end(self):
        """What is wrong, in lines."""
        self.twins.stop()
        print(f"  {self.twins.spawned} twins", flush=True)
        return self.twins.wrong + self.check(self.promised()) + self.restore() + self.machine.broken()

    def stop(self):
        for load in self.loads:
            load.kill()
        if self.twins is not None:
            self.twins.stop()
        self.machine.power_fails("all")


def live(kind, rounds, seed):
    """Founds a cluster, takes its power away so often, and checks it. Returns what is wrong."""
    print(f"{kind}: {rounds} rounds, seed {seed}", flush=True)
    folder = os.path.join(FOLDER, "life")
    os.makedirs(folder)
    os.chmod(folder, 0o755)
    life = Life(folder, kind, random.Random(seed))
    try:
        life.begin()
        for _ in range(rounds):
            life.round()
        wrong = life.end()
    except AssertionError as why:
        wrong = [str(why)]
    if wrong:
        print("WRONG: " + "\n  ".join(wrong) + "\n" + life.machine.logs(), file=sys.stderr)
    life.stop()
    wait_for(lambda: not left(), "nothing is left", 30)
    unmount_below(folder)
    shutil.rmtree(folder)
    return [f"{kind}, seed {seed}: {line}" for line in wrong]


def inside(options):
    mount_private(FOLDER, "6g")
    mount_private("/dev/shm")
    os.environ["TMPDIR"] = FOLDER
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    drawn = int(os.environ.get("SKEP_NEW_SEED", random.SystemRandom().randrange(1 << 32)))
    seed = options.seed if options.seed is not None else drawn
    print(f"power: seed {seed}", flush=True)
    ends = threading.Event()
    threading.Thread(target=lambda: [collect_orphans() for _ in iter(lambda: ends.wait(0.1), True)], daemon=True).start()
    kinds = [options.kind] if options.kind else KINDS
    lives = max(min(options.rounds, len(kinds)), math.ceil(options.rounds / ROUNDS_OF_ONE))
    wrong = []
    for number in range(lives):
        rounds = options.rounds // lives + (number < options.rounds % lives)
        wrong += live(kinds[number % len(kinds)], rounds, seed + number)
    ends.set()
    if wrong:
        print("WRONG:\n  " + "\n  ".join(wrong), file=sys.stderr)
    return 1 if wrong else 0


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--kind", choices=KINDS)
    options = parser.parse_args()
    if os.environ.get(INSIDE):
        return inside(options)
    os.environ["SKEP_BIN"] = os.path.abspath(os.path.join(options.build, "bin"))
    return run_inside("power", __file__, ("ip",))


if __name__ == "__main__":
    sys.exit(main())
