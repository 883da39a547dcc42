"""skep exercise on a real cluster. The files here have no criterion of time, which a slow machine could miss."""

import glob
import hashlib
import contextlib
import json
import os
import signal
import subprocess
import tempfile

from cluster import COMMAND_SECONDS, DONE, FAILED, UNKNOWN, UNREACHABLE, USAGE, ClusterCase, wait_for
from two_gateways import TwoGateways, addresses

REFUSED = 6
RUN_SECONDS = 240


class Exercises(ClusterCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 1, None

    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.healthy()

    def healthy(self):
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

    def test_the_probe_needs_a_node_that_is_not_reserved(self):
        self.cluster.skep("setting", "set", "namespace.default.nodes", "n1")
        self.addCleanup(self.cluster.skep, "setting", "set", "namespace.default.nodes", "")
        path = self.write("reserved", "{fault: process.kill, on: leader}", "load: {spawns: 10/s}\ncriteria: {lost: 0}")
        done = self.cluster.skep("exercise", "run", path, "--out", self.directory, check=False, timeout=RUN_SECONDS)
        self.addCleanup(self.cluster.skep, "exercise", "forget", "reserved", check=False)
        self.assertNotEqual(done.returncode, DONE)
        self.assertIn(b"namespace.exercises.nodes", done.stdout + done.stderr)

    def test_a_killed_leader_loses_nothing(self):
        path = self.write("killed", "{fault: process.kill, on: leader}",
                          "load: {spawns: 10/s, calls: 10/s, web: 10/s, before: 1s, after: 1s}\ncriteria: {rto: 10m, lost: 0, twice: 0, leaked: 0}")

        def undisturbed():
            """A busy machine may stall the load or move the leader, and such a run measures nothing."""
            self.healthy()
            result = self.cluster.skep("exercise", "run", path, "--out", self.directory, "-o", "json", check=False, timeout=RUN_SECONDS)
            report = json.loads(result.stdout)
            return None if report["why"].startswith(("the measuring client", "the targets were chosen")) else (result, report)

        result, report = wait_for(undisturbed, "a run is undisturbed", RUN_SECONDS)
        self.assertEqual((result.returncode, report["verdict"]), (DONE, "passed"), result.stderr.decode() + report["why"])
        self.assertEqual(self.record("killed")["state"], "passed")
        self.assertEqual([(s["name"], s["ok"] > 0) for s in report["workload"]], [("requests", True), ("event stream", True), ("WebSocket", True)])
        self.assertTrue(report["platform_only"])
        self.assertRegex(self.cluster.skep("exercise", "list").stdout.decode(), r"\nkilled .*passed \(platform only\)")
        self.assertIn("verdict=passed_platform_only", self.cluster.skep("audit", "list", "-o", "json").stdout.decode())
        self.assertRegex(self.record("killed")["report"], "^[0-9a-f]{64}$")

    def test_an_unknown_id_in_the_journal_fails_and_the_audit_log_vouches_for_the_report(self):
        path = self.write("forged", "{fault: node.drain, on: 'node:n1', for: 5m}", "load: {spawns: 10/s, before: 5m}\ncriteria: {lost: 0}")
        run = self.cluster.start_skep("exercise", "run", path, "--out", self.directory, "-o", "json", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.addCleanup(run.kill)

        def journal():
            try:
                return next((fd for fd in glob.glob(f"/proc/{run.pid}/fd/*") if "memfd:journal" in os.readlink(fd) and os.path.getsize(fd)), None)
            except FileNotFoundError:  # The command closed a connection meanwhile.
                return None

        with open(wait_for(journal, "a spawn is acknowledged", RUN_SECONDS), "a", encoding="ascii") as f:
            f.write(f"a 1 1 hold-999999 v-{'0' * 25}1\n")
        run.send_signal(signal.SIGINT)
        report = json.loads(run.communicate(timeout=RUN_SECONDS)[0])
        self.assertEqual(run.returncode, FAILED)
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
        # The agent confirms the order and cuts nothing, since it has no such peer. Every criterion holds.
        path = self.write("idle", "{fault: net.cut, on: 'node:n1', from: web, for: 1s}",
                          "load: {spawns: 10/s, before: 1s, after: 0s}\ncriteria: {lost: 0, twice: 0}")
        report = self.run_file(UNKNOWN, path)
        self.assertEqual(report["why"], "step 1 (net.cut) showed no effect: agent/n1 stayed in service")
        self.assertEqual([report["criteria"][c]["verdict"] for c in ("lost", "twice")], ["passed", "passed"])
        self.assertEqual(self.record("idle")["state"], "not measured")

    def test_a_check_and_a_function_that_break_with_the_fault_fail_the_run(self):
        c = self.cluster
        c.deploy_python("pay", "def handle(x): return 1", resources="{cpu: 100m}")
        self.addCleanup(c.skep, "function", "delete", "pay", "--yes")
        path = self.write("drained", "{fault: node.drain, on: 'node:n1', for: 3s}",
                          "load: {before: 0s, after: 0s}\ncriteria: {rto: 10m}\nchecks: {pay: {run: [%s, call, pay, --data, '1'], every: 200ms, rto: 1s}}"
                          % os.path.join(c.programs, "skep"))
        self.fails(REFUSED, "exercise", "run", path, "--out", self.directory, "--check", "exit 3", says="check-2: exit code 3")
        self.assertEqual(self.record("drained"), {})
        self.fails(REFUSED, "exercise", "run", path, says="no other node can run pay")
        report = self.run_file(FAILED, path, "--except", "pay", "--check", "test a,b", "--check", "true")
        self.assertRegex(report["why"], "^the check pay was down for")
        self.assertEqual([(s["name"], s["verdict"], s["excused"]) for s in report["workload"]],
                         [("pay", "failed", None), ("check-2", "passed", None), ("check-3", "passed", None), ("pay", "not measured", "excused by --except")])

    def test_a_sandbox_ends_only_with_consent_and_the_report_names_it(self):
        c = self.cluster
        c.deploy_python("desk", "def handle(x): return 1", resources="{cpu: 100m}")
        self.addCleanup(c.skep, "function", "delete", "desk", "--yes")
        command = c.start_skep("exec", "desk", "--", "sleep", "600", stderr=subprocess.DEVNULL)
        self.addCleanup(command.wait)
        self.addCleanup(command.kill)
        box = wait_for(lambda: [r["invocation"] for r in c.rows("sandbox", "list") if r["state"] == "running"], "the sandbox runs")[0]
        path = self.write("frozen", "{fault: net.cut, on: 'node:n1', for: 5m}")
        plan = self.run_file(REFUSED, path, "--yes")
        self.assertEqual([(s["id"], s["node"]) for s in plan["sandboxes"]], [(box, "n1")])
        self.assertNotIn("desk", self.record("frozen")["why"])

        run = c.start_skep("exercise", "run", path, "--out", self.directory, "-o", "json", "--except", box, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.addCleanup(run.kill)
        self.addCleanup(c.skep, "exercise", "forget", "frozen", check=False)
        wait_for(lambda: c.rows("node", "list")[0]["state"] != "ready", "the node is cut off", RUN_SECONDS)
        c.skep("cancel", box)  # The loss of the node would take 25 s.
        run.send_signal(signal.SIGINT)
        report = json.loads(run.communicate(timeout=RUN_SECONDS)[0])
        self.assertEqual([(s["id"], s["function"], s["excepted"]) for s in report["sandboxes_ended"]], [(box, "desk", True)])
        self.assertRegex(report["why"], "1 sandbox ended$")
        self.healthy()

    def test_retries_are_proven_only_by_invocations_that_have_ended(self):
        c = self.cluster
        c.deploy_python("mail", "def handle(x): raise RuntimeError()", retries="{max: 1, backoff: 6s}", resources="{cpu: 100m}")
        self.addCleanup(c.skep, "function", "delete", "mail", "--yes")
        self.addCleanup(c.skep, "cancel", "--function", "mail", check=False)
        path = self.write("mail", "{fault: calls.fail, on: 'function:mail', share: 100%, for: 3s}", "load: {before: 0s, after: 0s}\ncriteria: {dead: 0}")
        report = self.run_file(FAILED, path, "--check", f"{os.path.join(c.programs, 'skep')} spawn mail --data 1")
        self.assertRegex(report["why"], "^dead is")

    def test_in_selects_the_namespace_of_the_function(self):
        c = self.cluster
        c.skep("namespace", "create", "shop")
        c.deploy_python("shop/cart", "def handle(x): return x", resources="{cpu: 100m}")
        self.addCleanup(c.skep, "function", "delete", "shop/cart", "--yes")
        path = self.write("cart-fails", "{fault: calls.fail, on: 'function:other', share: 100%, for: 1s}", "load: {before: 0s, after: 0s}\ncriteria: {dead: 0}")
        self.run_file(UNKNOWN, path, "--function", "cart", "--in", "shop")  # Without traffic, nothing is measured.

        def listed(space):
            return [(row["name"], row["function"]) for row in c.rows("exercise", "list", "--in", space)]

        self.assertEqual(listed("shop"), [("cart-fails", "shop/cart")])
        self.assertLessEqual(set(listed("default")), {("mail", "mail")})
        self.fails(USAGE, "exercise", "forget", "cart-fails", "--in", "shop", says="--in needs --function")
        c.skep("exercise", "forget", "cart-fails", "--function", "cart", "--in", "shop")
        self.assertEqual(listed("shop"), [])

    def test_a_bad_file_changes_nothing_and_a_refusal_is_recorded(self):
        self.fails(USAGE, "exercise", "run", self.write("bad", "{fault: net.cut, on: {}, for: 1s}"), says=r"bad.yaml:2: .*empty selector")
        self.fails(USAGE, "exercise", "plan", "leader-kiled", says="did you mean leader-killed")
        self.fails(REFUSED, "exercise", "run", "node-lost", says=r"spare \(at least 10%\) fails: 0%")
        plan = self.run_file(REFUSED, self.write("all", "{fault: process.kill, on: schedulers}"))
        self.assertEqual([g["value"] for g in plan["guards"] if not g["ok"]], ["0 of 3"])
        self.assertEqual([self.record(name).get("state") for name in ("bad", "all", "node-lost", "zone-lost")], [None, "refused", "refused", "never run"])
        # Only a refusal that nobody watches raises an alert.
        self.fails(REFUSED, "exercise", "run", "node-lost", "--yes")
        alerts = wait_for(lambda: [row for row in self.cluster.rows("alerts") if "could not run" in row["text"]], "the alert")
        self.assertEqual([row["alert"] for row in alerts], ["exercise_failed/node-lost"])

    def test_a_signal_or_a_stop_ends_the_fault(self):
        for name in ("signal", "stop"):
            self.healthy()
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


class Procedures(ClusterCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 0, None

    @classmethod
    def prepare(cls):
        cls.key, cls.backup = os.path.join(cls.cluster.data, "cluster.key"), os.path.join(cls.cluster.folder, "saved.skepbackup")
        cls.cluster.deploy_python("kept", "def handle(x): return x")
        cls.cluster.skep("spawn", "kept", "--data", "1")
        cls.cluster.skep("backup", "create", cls.backup)
        cls.cluster.skep("spawn", "kept", "--data", "2")

    def setUp(self):
        self.out, self.shadows = (self.enterContext(tempfile.TemporaryDirectory()) for _ in range(2))
        wait_for(lambda: self.cluster.skep("exercise", "plan", "node-stolen", check=False).returncode == DONE, "the cluster is healthy")

    def arguments(self, procedure, criteria, *options):
        path = os.path.join(self.out, "file.yaml")
        with open(path, "w", encoding="ascii") as f:
            f.write(f"exercise: {procedure}\nprocedure: {procedure}\nguards: {{healthy: false}}\ncriteria: {{{criteria}}}\n")
        return "exercise", "run", path, "--out", self.out, "--dir", self.shadows, *options

    def report(self, code, *arguments):
        result = self.cluster.skep(*self.arguments(*arguments), check=False, timeout=RUN_SECONDS)
        text = (result.stderr + result.stdout).decode()
        self.assertEqual((result.returncode, os.listdir(self.shadows)), (code, []), text)
        return " ".join(text.split())

    def shadow_processes(self):
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", "rb") as f:
                found += [pid] if self.shadows.encode() in f.read() else []
        return found

    def test_a_restore_is_counted_and_compared(self):
        self.cluster.skep("ca", "revoke", "user/late", "--yes")
        text = self.report(DONE, "restore-backup", "rto: 1h, rpo: 1h, lost: 0", "--file", self.backup, "--cluster-key", self.key)
        self.assertIn("Restored functions: 1. The live cluster shows you 1, of which the restore lacks 0.", text)
        self.assertIn("Restored invocations: 1. The live cluster shows you 2, of which the restore lacks 1.", text)
        self.assertRegex(text, r"(?i)passed: the restore lacks 1 of 2 invocations, .*\d+ of \d+ revocations")
        self.assertRegex(text, r"Restored bindings: [1-9]\d*\. The live cluster shows you \d+, of which the restore lacks 0")

    def test_a_wrong_key_or_a_damaged_backup_gives_no_pass(self):
        wrong, damaged = os.path.join(self.out, "wrong.key"), os.path.join(self.out, "damaged")
        self.cluster.skep("key", "create", wrong)
        self.assertIn("the given key is", self.report(REFUSED, "restore-backup", "lost: 0", "--file", self.backup, "--cluster-key", wrong))
        with open(self.backup, "rb") as source, open(damaged, "wb") as f:
            content = bytearray(source.read())
            content[len(content) // 2] ^= 1
            f.write(content)
        self.assertIn("the backup is unusable", self.report(FAILED, "restore-backup", "lost: 0", "--file", damaged, "--cluster-key", self.key))

    def test_the_runbook_recovers_a_lost_majority(self):
        text = self.report(DONE, "majority-lost", "rto: 1h, rpo: 0s, lost: 0", "--file", self.backup, "--cluster-key", self.key)
        self.assertIn("three schedulers vote again", text)

    def test_the_shadow_is_isolated_and_ends_with_a_killed_command(self):
        def caught():
            """A stopped command keeps its shadow. None if the run was over before it stopped."""
            run = self.cluster.start_skep(*self.arguments("majority-lost", "lost: 0"), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
            self.enterContext(run)
            self.addCleanup(run.kill)
            self.assertTrue(any(b"the shadow cluster runs" in line for line in run.stderr))
            run.send_signal(signal.SIGSTOP)
            if os.listdir(self.shadows):
                return run
            run.send_signal(signal.SIGCONT)
            run.communicate()
            return None

        run = caught() or caught()
        self.assertEqual([os.stat(e).st_mode & 0o777 for e in os.scandir(self.shadows)], [0o700])
        keeper = subprocess.check_output(["pgrep", "-P", str(run.pid)], text=True).strip()
        status = [os.path.join(self.cluster.programs, "skep"), "cluster", "status"]
        inside = subprocess.run(["nsenter", f"--net=/proc/{keeper}/ns/net", *status], env=self.cluster.environ, capture_output=True, check=False)
        self.assertEqual(inside.returncode, UNREACHABLE, inside.stderr)
        self.cluster.skep("cluster", "status", "--wait")
        run.kill()
        wait_for(lambda: not os.listdir(self.shadows) and not self.shadow_processes(), "the shadow is gone")
        wait_for(lambda: all(r["state"] != "running" for r in self.cluster.rows("exercise", "list")), "the run is abandoned")

    def test_every_scheduler_refuses_a_stolen_identity(self):
        text = self.report(DONE, "node-stolen", "revoked: 10m")
        for name in ("s1", "s2", "s3"):
            self.assertIn(f"{name} closed the connection and refuses a new one", text)
        self.assertEqual(self.cluster.rows("node", "list"), [])


class Gateways(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def test_a_lost_gateway_is_judged_by_the_urls(self):
        c, directory = self.cluster, self.enterContext(tempfile.TemporaryDirectory())
        wait_for(lambda: b"gateway/w1" in c.skep("exercise", "plan", "host-lost", check=False).stdout, "the gateway is a member")
        self.fails(REFUSED, "exercise", "plan", "host-lost",
                   says="without scheduler/s1, agent/n1, gateway/w1, the cluster has no quorum of schedulers, no gateway, no node")
        self.fails(REFUSED, "exercise", "run", "gateway-lost", says="the cluster has no gateway; see")
        self.enterContext(addresses())
        gateways, path = TwoGateways(c), os.path.join(directory, "lost.yaml")
        with open(path, "w", encoding="ascii") as f:
            f.write("exercise: lost\nload: {before: 0s, after: 0s}\nsteps: [{fault: gateway.lost, on: gateway, for: 6s}]\ncriteria: {rto: 10m}\n")
        with gateways.one_name():
            result = gateways.skep("exercise", "run", path, "--gateway", "w1", "--out", directory, "-o", "json", timeout=RUN_SECONDS)
        self.assertEqual(result.returncode, DONE, result.stderr.decode() + result.stdout.decode()[:2000])
        self.assertEqual([(s["for"], s["verdict"], s["recovered"]) for s in json.loads(result.stdout)["workload"]],
                         [("invitations and the dashboard", "passed", True), ("Skep's clients", "passed", True), ("earlier links to w1", None, False)])
