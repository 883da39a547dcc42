"""A cluster for exercises: its daemons allow all faults and restart as under systemd. Runs `skep exercise run` on it."""

import glob
import json
import os
import subprocess
import tempfile
import threading

from cluster import DONE, collect_orphans, wait_for
from hosts import Hosts

FUNCTION = "once"
RESTART_SECONDS = 1.0  # RestartSec of the units
WAIT_SECONDS = 120
TRIES = 4


class Disturbed(Exception):
    """A try that a busy machine can spoil without a fault of the product."""


def pause(seconds):
    """Lets a fault last; nothing is concluded from the time."""
    threading.Event().wait(seconds)


def insist(name, attempt):
    """Returns the result of the first attempt(number) that is not disturbed."""
    for number in range(1, TRIES + 1):
        try:
            return attempt(number)
        except Disturbed as why:
            print(f"{name}: try {number}: {why}", flush=True)
    raise AssertionError(f"{name}: none of {TRIES} tries succeeded")


class Run:
    """`skep exercise run` in the background."""

    def __init__(self, stage, exercise, *options):
        self.out = tempfile.mkdtemp(dir=stage.folder)
        self.process = stage.start_skep("exercise", "run", exercise, "--yes", "--out", self.out, *options)
        self.lines = []
        self._reader = threading.Thread(target=lambda: [self.lines.append(line.decode()) for line in self.process.stdout], daemon=True)
        self._reader.start()

    def output(self):
        return "".join(self.lines)

    def reach(self, condition, what):
        """Waits for a moment of the run."""
        wait_for(lambda: self.process.poll() is not None or condition(), what, WAIT_SECONDS, pause=0.02)
        if self.process.poll() is not None:
            raise Disturbed(f"the run ended before {what}:\n{self.output()}")

    def finish(self):
        """Returns the JSON report. Lost, repeated and dead work are never the effect of a busy machine."""
        try:
            self.process.wait(3 * WAIT_SECONDS)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"the run does not end:\n{self.output()}") from None
        self._reader.join()
        paths = glob.glob(os.path.join(self.out, "*.json"))
        if not paths:
            raise Disturbed(f"exit code {self.process.returncode} without a report:\n{self.output()}")
        with open(paths[0], encoding="utf-8") as f:
            report = json.load(f)
        for name in ("lost", "twice", "dead"):
            assert not report["criteria"].get(name, {}).get("value"), self.output()
        return report

    def passed(self):
        report = self.finish()
        if report["verdict"] != "passed":
            raise Disturbed(f"{report['verdict']}: {report['why']}\n{self.output()}")
        assert self.process.returncode == DONE, self.output()
        return report


class Stage(Hosts):
    def __init__(self, folder):
        super().__init__(folder, schedulers=3, agents=3, clocks=False)
        for host in self.hosts.values():
            with open(os.path.join(host.folder, "config.yaml"), "a", encoding="ascii") as f:
                f.write("drill: {allow: [all]}\n")
                if host in self.agents:
                    f.write(f"labels: {{zone: {'abc'[self.agents.index(host)]}}}\n")
        self._ends = threading.Event()
        self._supervisors = [threading.Thread(target=self._supervise, args=(h,), daemon=True) for h in self.hosts.values()]

    def _supervise(self, host):
        while not self._ends.wait(0.1):
            if not host.alive() and not self._ends.wait(RESTART_SECONDS):
                collect_orphans()
                host.start()

    def start(self):
        super().start()
        for thread in self._supervisors:
            thread.start()

    def stop(self):
        self._ends.set()
        for thread in self._supervisors:
            thread.join()
        super().stop()

    def write(self, name, text):
        path = os.path.join(self.folder, f"{name}.yaml")
        with open(path, "w", encoding="ascii") as f:
            f.write(text)
        return path

    def record(self, name):
        return next((row for row in self.rows("exercise", "list") if row["name"] == name), {})

    def recovered(self):
        """No fault is left: calls and spawns succeed, all daemons are in service, and no scheduler lags behind a new write."""
        for verb in ("call", "spawn"):
            if self.skep(verb, FUNCTION, "--timeout", "5s", check=False).returncode != DONE:
                return False
        return len({row.get("applied_index") for row in self.rows("cluster", "status")}) == 1 and self.healthy()

    def settle(self):
        wait_for(self.recovered, "every daemon is healthy", WAIT_SECONDS)
