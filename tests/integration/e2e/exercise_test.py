"""skep exercise on a real cluster. The files here have no criterion of time, which a slow machine could miss."""

import glob
import hashlib
import json
import os
import signal
import subprocess
import tempfile

from cluster import COMMAND_SECONDS, DONE, FAILED, UNKNOWN, USAGE, ClusterCase, wait_for

REFUSED = 6
RUN_SECONDS = 240


class Exercises(ClusterCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 1, None

    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        wait_for(lambda: self.cluster.skep("exercise", "plan", "leader-cut", check=False).returncode == DONE, "the cluster is healthy")

    def write(self, name, step, more="load: {before: 0s, after: 0s}\ncriteria: {healthy: 10m}"):
        path = os.path.join(self.directory, f"{name}.yaml")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"exercise: {name}\nsteps: [{step}]\n{more}\n")
        return path

    def run_file(self, code, path, *options):
        result = self.cluster.skep("exercise", "run", path, "--out", self.directory, "-o", "json", *options, check=False, timeout=RUN_SECONDS)
        self.assertEqual(result.returncode, code, result.stderr.decode() + result.stdout.decode()[:2000])
        return json.loads(result.stdout)

    def record(self, name):
        return next((r for r in self.cluster.rows("exercise", "list") if r["name"] == name), {})

    def test_a_killed_leader_loses_nothing(self):
        path = self.write("killed", f"{{fault: process.kill, on: 'scheduler:{self.cluster.elected()}'}}",
                          "load: {spawns: 10/s, calls: 10/s, before: 1s, after: 1s}\ncriteria: {rto: 10m, lost: 0, twice: 0}")
        self.assertEqual(self.run_file(DONE, path)["verdict"], "passed")
        self.assertEqual(self.record("killed")["state"], "passed")
        self.assertRegex(self.record("killed")["report"], "^[0-9a-f]{64}$")

    def test_an_unknown_id_in_the_journal_fails_and_the_audit_log_vouches_for_the_report(self):
        path = self.write("forged", "{fault: node.drain, on: 'node:n1', for: 5m}", "load: {spawns: 10/s, before: 5m}\ncriteria: {lost: 0}")
        run = self.cluster.start_skep("exercise", "run", path, "--out", self.directory, "-o", "json", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.addCleanup(run.kill)

        def journal():
            return next((fd for fd in glob.glob(f"/proc/{run.pid}/fd/*") if "memfd:journal" in os.path.realpath(fd) and os.path.getsize(fd)), None)

        with open(wait_for(journal, "a spawn is acknowledged", RUN_SECONDS), "a", encoding="ascii") as f:
            f.write(f"a 1 1 hold-999999 v-{'0' * 25}1\n")
        run.send_signal(signal.SIGINT)
        report = json.loads(run.communicate(timeout=RUN_SECONDS)[0])
        self.assertEqual(report["criteria"]["lost"], {"limit": 0, "value": 1, "unit": "count", "verdict": "failed"})
        self.assertEqual(self.cluster.rows("function", "list"), [])

        stem, audit = os.path.join(self.directory, report["report"]), os.path.join(self.directory, "audit")
        self.cluster.skep("audit", "export", "--to", audit)
        self.cluster.skep("audit", "verify", audit)
        with open(f"{stem}.sha256", "rb") as digests, open(f"{audit}/records.jsonl", encoding="ascii") as records:
            self.assertRegex(records.read(), f"exercise.end.*sha256={hashlib.sha256(digests.read()).hexdigest()}")
        changed = ""
        for ending in ("txt", "json", "html", "journal"):
            with open(f"{stem}.{ending}", "r+b") as f:
                f.write(b"#")
            changed += f"{report['report']}.{ending}: FAILED\n"
            check = subprocess.run(["sha256sum", "--quiet", "-c", f"{stem}.sha256"], cwd=self.directory, capture_output=True, text=True, check=False)
            self.assertEqual(check.stdout, changed)

    def test_the_record_of_failed_attempts_outlasts_the_probe(self):
        path = self.write("retries", "{fault: calls.fail, on: probe, share: 100%, for: 2s}",
                          "load: {calls: 20/s, before: 0s, after: 0s}\ncriteria: {call_errors: 0%}")
        result = self.cluster.skep("exercise", "run", path, "--out", self.directory, check=False, timeout=RUN_SECONDS)
        # A machine that stalls the load gives "not measured".
        self.assertIn((result.returncode, self.record("retries")["state"]), ((FAILED, "failed"), (UNKNOWN, "not measured")), result.stderr)
        self.assertEqual(self.cluster.rows("function", "list"), [])

    def test_a_confirmed_fault_without_an_effect_is_not_measured(self):
        # The scheduler confirms the order, but without a load no spawn is refused.
        path = self.write("idle", "{fault: disk.full, on: 'scheduler:s1', for: 100ms}")
        self.assertEqual(self.run_file(UNKNOWN, path)["verdict"], "not measured")
        self.assertEqual(self.record("idle")["state"], "not measured")

    def test_a_bad_file_and_a_failing_guard_change_nothing(self):
        self.fails(USAGE, "exercise", "run", self.write("bad", "{fault: net.cut, on: {}, for: 1s}"), says=r"bad.yaml:2: .*empty selector")
        self.fails(USAGE, "exercise", "plan", "leader-kiled", says="did you mean leader-killed")
        self.fails(REFUSED, "exercise", "run", "node-lost", says=r"spare \(at least 10%\) fails: 0%")
        plan = self.run_file(REFUSED, self.write("all", "{fault: process.kill, on: schedulers}"))
        self.assertEqual([g["value"] for g in plan["guards"] if not g["ok"]], ["0 of 3"])
        self.assertEqual((self.record("all"), self.record("node-lost")["state"]), ({}, "never run"))

    def test_a_signal_or_a_stop_ends_the_fault(self):
        for name in ("signal", "stop"):
            path = self.write(name, "{fault: node.drain, on: 'node:n1', for: 5m}")
            run = self.cluster.start_skep("exercise", "run", path, "--out", self.directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            self.addCleanup(run.kill)
            wait_for(lambda: self.cluster.rows("node", "list")[0]["state"] == "draining", "the fault begins")
            if name == "signal":
                run.send_signal(signal.SIGINT)
            else:
                self.cluster.skep("exercise", "stop")
            self.assertEqual(run.wait(COMMAND_SECONDS), FAILED)
            self.assertIn(self.record(name)["state"], ("stopped", "aborted"))
            wait_for(lambda: self.cluster.rows("node", "list")[0]["state"] == "ready", "the fault ends")
