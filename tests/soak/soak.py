#!/usr/bin/env python3
"""A soak of the whole product: three schedulers, three agents and two gateways serve all kinds of work in two namespaces (work.py).
Meanwhile one thread deploys and backs up (changes.py), and another kills, freezes, fills disks and replaces schedulers (failures.py).

No answer may be wrong, no daemon may end by itself, and work must go on after each fault. At the end, all that was acknowledged must be
there, and nothing else may be left (checks.py, leftovers.py).

    PYTHONPATH=tests/lib SKEP_BIN=build/release/bin tests/lib/own_network.sh tests/soak/soak.py [--minutes N] [--seed N] [--logs DIRECTORY]

Both threads work in rounds, in which each disturbance comes once. The seed decides their order, but not how the two threads interleave.
A slow machine makes the run longer: it has at least one round, and one for each 10 minutes. The soak needs root.
"""

import argparse
import glob
import itertools
import os
import pathlib
import random
import shutil
import signal
import sys
import threading
import time

import checks
import leftovers
from app import NAMESPACES, App, insist
from changes import CHANGES
from cluster import STABLE_ELECTION_TIMEOUT, Cluster
from daemons import Daemons
from failures import FAULTS
from record import Record, say
from roots import import_base
from work import KINDS, QUICK, Work, await_progress

SKIPPED = 77
MINUTES_PER_ROUND = 10
FAULT_PAUSE_SECONDS, CHANGE_PAUSE_SECONDS = 3, 8


class Soak:
    def __init__(self, cluster, record, seed, minutes):
        self.cluster, self.record, self.seed, self.minutes = cluster, record, seed, minutes
        self.rounds_min = max(1, int(minutes // MINUTES_PER_ROUND))
        self.daemons = Daemons(cluster)
        self.works = []

    def prepare(self):
        self.daemons.add_gpus()
        self.daemons.add_gateway()
        self.daemons.await_health()
        backups = os.path.join(self.cluster.folder, "backups")
        os.mkdir(backups)
        insist(self.cluster, "backup", "schedule", f"file:{backups}", "--every", "5m", "--keep", "2")
        insist(self.cluster, "setting", "set", "builder.disk", "256Mi")  # A step also fits a node that is on its small disk.
        import_base(self.cluster)
        for namespace in NAMESPACES:
            app = App(self.cluster, namespace)
            app.install()
            self.works.append(Work(app, self.record))
        for work in self.works:
            work.start()
        await_progress(self.works, KINDS)

    def fault(self, which, draw):
        which(self.daemons, draw)
        self.daemons.await_health()
        await_progress(self.works, QUICK)

    def change(self, which, draw):
        which(draw.choice(self.works), draw)

    def rounds(self, disturbances, apply, pause_seconds, goes_on):
        """Each disturbance has its own generator, so that its draws cannot change the order. The first wrong thing ends the run."""
        for number in itertools.count():
            for which in random.Random(f"{self.seed} {number}").sample(disturbances, len(disturbances)):
                if self.record.wrong or (number >= self.rounds_min and not goes_on()):
                    return
                say(which.__name__)
                if self.record.attempt(which.__name__, apply, which, random.Random(f"{self.seed} {number} {which.__name__}")):
                    self.record.succeed(which.__name__)
                time.sleep(pause_seconds)  # lint: allow sleep-in-test: the pace of the disturbances

    def disturb(self):
        until = time.monotonic() + self.minutes * 60
        faults_ended = threading.Event()
        changes = threading.Thread(target=self.rounds, args=(CHANGES, self.change, CHANGE_PAUSE_SECONDS, lambda: not faults_ended.is_set()), daemon=True)
        changes.start()
        self.rounds(FAULTS, self.fault, FAULT_PAUSE_SECONDS, lambda: time.monotonic() < until)
        faults_ended.set()
        changes.join()

    def everything_happened(self):
        rare = [which.__name__ for which in FAULTS + CHANGES if self.record.done[which.__name__] < self.rounds_min]
        assert not rare, f"fewer than {self.rounds_min} times: {' '.join(rare)}"
        await_progress(self.works, KINDS)

    def check(self):
        """The leader stays, since a new one would forget the slots and alerts that it has leaked."""
        say("the final checks")
        for work in self.works:
            work.stop()
        for check, work in itertools.product(checks.OF_NAMESPACES, self.works):
            self.record.attempt(work.app.name(check.__name__), check, work)
        for check in [*checks.OF_CLUSTER, *leftovers.CHECKS, checks.all_daemons_run]:
            self.record.attempt(check.__name__, check, self.daemons)

    def run(self):
        self.prepare()
        self.daemons.report("at the start, under load")
        self.disturb()
        if not self.record.wrong:
            self.record.attempt("everything_happened", self.everything_happened)
        self.daemons.report("at the end, under load")
        self.check()
        self.daemons.report("at the end, idle")
        print(f"acknowledged: {sum(len(work.promises) for work in self.works)} spawns, {sum(len(work.files) for work in self.works)} files")


def save_logs(cluster, directory):
    os.makedirs(directory, exist_ok=True)
    for path in map(pathlib.Path, glob.glob(f"{cluster.data}/*/log")):
        shutil.copy(path, os.path.join(directory, f"{path.parent.name}.log"))


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--minutes", type=float, default=30)
    parser.add_argument("--seed", type=int, default=os.environ.get("SKEP_NEW_SEED", random.SystemRandom().randrange(1 << 32)))
    parser.add_argument("--logs", metavar="DIRECTORY", help="save the daemons' logs there")
    options = parser.parse_args()
    if os.geteuid() != 0:
        print("soak: skipped: cells need root")
        return SKIPPED
    say(f"soak: seed {options.seed}, {options.minutes:g} minutes")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cluster, record = Cluster(schedulers=3, agents=3, election_timeout=STABLE_ELECTION_TIMEOUT, gvisor=False), Record()
    cluster.environ["XDG_CACHE_HOME"] = os.path.join(cluster.folder, "cache")
    os.environ["SKEP_CONTEXTS"] = cluster.contexts  # Clients save the list of gateways beside that file.
    try:
        cluster.start()
        record.attempt("soak", Soak(cluster, record, options.seed, options.minutes).run)
        record.report()
        if record.wrong:
            print(cluster.logs())
    finally:
        if options.logs:
            save_logs(cluster, options.logs)
        record.attempt("stop", cluster.stop)
    say(f"soak: seed {options.seed}: " + ("WRONG:\n  " + "\n  ".join(record.wrong) if record.wrong else "passed"))
    return 1 if record.wrong else 0


if __name__ == "__main__":
    sys.exit(main())
