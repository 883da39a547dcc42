"""Payloads outside the log: large inputs and outputs of durable invocations survive schedulers, fill emptied folders, and go
when nothing names them."""

import concurrent.futures
import glob
import hashlib
import json
import os
import shutil
import signal
import subprocess

from cluster import DONE, UNREACHABLE, ClusterCase, wait_for

MIB = 1 << 20
SCHEDULERS = ("s1", "s2", "s3")

MEASURE = "import hashlib\ndef handle(p):\n    return [len(p), hashlib.sha256(p.encode()).hexdigest()]\n"
REPEAT = "def handle(p):\n    return p * 1000000\n"
FAIL = "def handle(p):\n    raise ValueError(len(p))\n"


class Payloads(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("measure", MEASURE)
        cls.cluster.deploy_python("repeat", REPEAT)
        cls.cluster.deploy_python("broken", FAIL, retries="{max: 0}")
        cls.cluster.deploy_python("secret", MEASURE, data_class="phi")

    def setUp(self):
        wait_for(lambda: self.connected() == 3, "three schedulers, one of which leads")

    def connected(self):
        rows = self.cluster.status()
        return sum(row["connected"] for row in rows) if any(row["leader"] for row in rows) else 0

    def payload(self, size, seed):
        """The path of a JSON text of that many characters, and the text."""
        text = (seed * (size // len(seed) + 1))[:size]
        path = os.path.join(self.cluster.folder, "payload.json")
        with open(path, "w", encoding="ascii") as f:
            json.dump(text, f)
        return path, text

    def spawn(self, function, size, seed, *args):
        path, text = self.payload(size, seed)
        return self.cluster.skep("spawn", function, "--file", path, *args).stdout.decode().split()[0], text

    def result(self, invocation):
        return json.loads(self.cluster.skep("result", invocation, "--wait").stdout)

    def folder(self, scheduler):
        return os.path.join(self.cluster.data, scheduler, "data", "payloads")

    def kept(self, scheduler):
        """Names of the payloads that a scheduler has."""
        paths = glob.glob(f"{self.folder(scheduler)}/??/*")
        return {os.path.basename(os.path.dirname(p)) + os.path.basename(p) for p in paths if not p.endswith(".key")}

    def spawn_named(self, function, size, seed, *args):
        """Spawns; returns the id, the text, and the name that its input has on every scheduler."""
        before = set().union(*map(self.kept, SCHEDULERS))
        invocation, text = self.spawn(function, size, seed, *args)
        name, = wait_for(lambda: set.intersection(*map(self.kept, SCHEDULERS)) - before, "all schedulers have the input")
        return invocation, text, name

    def test_a_large_payload_outlives_its_leader(self):
        self.cluster.skep("setting", "set", "work.hold", "until another scheduler leads")
        invocation, text = self.spawn("measure", MIB, "outlives")
        killed = self.cluster.elected()
        self.cluster.kill(killed)
        self.cluster.elected()
        self.cluster.skep("setting", "set", "work.hold", "")
        self.assertEqual(self.result(invocation), [MIB, hashlib.sha256(text.encode()).hexdigest()])
        self.cluster.restart(killed)

    def test_four_mebibytes_go_in_and_a_mebibyte_comes_out(self):
        invocation, text = self.spawn("measure", 4 * MIB - 2, "four")
        self.assertEqual(self.result(invocation), [4 * MIB - 2, hashlib.sha256(text.encode()).hexdigest()])
        invocation = self.cluster.skep("spawn", "repeat", "--data", '"x"').stdout.decode().split()[0]
        self.assertEqual(self.result(invocation), "x" * 1000000)

    def test_a_large_output_outlives_its_leader(self):
        invocation = self.cluster.skep("spawn", "repeat", "--data", '"y"').stdout.decode().split()[0]
        self.assertEqual(self.result(invocation), "y" * 1000000)
        killed = self.cluster.elected()
        self.cluster.kill(killed)
        self.assertEqual(self.result(invocation), "y" * 1000000)
        self.cluster.restart(killed)

    def test_a_call_of_five_mebibytes_is_refused_with_json_output(self):
        path, _ = self.payload(5 * MIB, "five")
        refused = self.cluster.skep("call", "measure", "--file", path, "-o", "json", check=False)
        self.assertNotEqual(refused.returncode, 0)
        self.assertRegex(refused.stderr.decode(), r"4 MiB|4194304")

    def test_an_emptied_folder_is_filled_again(self):
        invocation, _, name = self.spawn_named("measure", MIB, "emptied", "--delay", "1h")
        follower = self.cluster.followers()[0]
        self.cluster.kill(follower)
        shutil.rmtree(self.folder(follower))
        self.cluster.restart(follower)
        wait_for(lambda: (leader := self.cluster.leader()) and self.kept(follower) >= self.kept(leader) and name in self.kept(follower),
                 f"{follower} has all of them again", 60)
        self.cluster.skep("cancel", invocation)

    def test_no_scheduler_is_removed_while_the_leader_lacks_a_payload(self):
        """The one that has it is away, and the other may have it for all that the leader knows."""
        cluster = self.cluster
        invocation, _, name = self.spawn_named("measure", MIB, "last", "--delay", "1h")
        for scheduler in SCHEDULERS:
            cluster.kill(scheduler)
        for scheduler in SCHEDULERS[:2]:
            for path in glob.glob(f"{self.folder(scheduler)}/{name[:2]}/{name[2:]}*"):
                os.remove(path)
            cluster.restart(scheduler)
        leader = wait_for(lambda: self.connected() == 2 and cluster.leader(), "two schedulers, one of which leads")
        other = next(s for s in SCHEDULERS[:2] if s != leader)
        self.fails(UNREACHABLE, "cluster", "remove", other, "--yes", says=f"{other} may be the last to have a payload")
        cluster.restart(SCHEDULERS[2])
        wait_for(lambda: name in self.kept(leader), f"{leader} has fetched it", 60)
        cluster.skep("cancel", invocation)

    def test_a_purged_dead_letter_takes_its_payload_along(self):
        invocation, _, name = self.spawn_named("broken", MIB, "purged")
        wait_for(lambda: self.cluster.rows("dead", "list", "broken"), "a dead letter")
        self.cluster.skep("dead", "purge", invocation, "--yes")
        for scheduler in SCHEDULERS:
            wait_for(lambda s=scheduler: name not in self.kept(s), f"{scheduler} has it no more", 60)

    def test_an_output_goes_when_its_time_is_over(self):
        before = {name: self.kept(name) for name in SCHEDULERS}

        def seen_before_it_expires():
            """On a busy machine the ttl can pass before the test has looked."""
            invocation = self.cluster.skep("spawn", "repeat", "--data", '"z"', "--ttl", "5s").stdout.decode().split()[0]
            answer = self.cluster.skep("result", invocation, "--wait", check=False)
            stored = any(self.kept(name) - before[name] for name in SCHEDULERS)
            return self.cluster.skep("invocation", "show", invocation, check=False).returncode == DONE and (answer, stored)

        answer, stored = wait_for(seen_before_it_expires, "an output that has not expired yet", 60)
        self.assertEqual(answer.returncode, DONE, answer.stderr)
        self.assertEqual(json.loads(answer.stdout), "z" * 1000000)
        self.assertTrue(stored)
        for name in SCHEDULERS:
            wait_for(lambda n=name: not self.kept(n) - before[n], f"{name} has it no more", 60)

    def test_sensitive_payloads_are_files_whatever_their_size(self):
        invocation, text, name = self.spawn_named("secret", 10, "diagnosis", "--delay", "1h")
        # Who reads the disk cannot look whether a guess is right.
        self.assertNotIn(hashlib.sha256(json.dumps(text).encode()).hexdigest(), name)
        self.cluster.skep("cancel", invocation)


class Namespaces(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1
    RANDOM = "import os\ndef handle(p: bytes):\n    return os.urandom(1000000 if p == b'large' else 4)\n"

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        with open(os.path.join(cluster.data, "s1", "config.yaml"), "a", encoding="utf-8") as f:
            f.write("limits: {payloads: 16Mi}\n")
        cluster.kill("s1", signal.SIGTERM)
        cluster.restart("s1")
        cluster.elected()
        for name in ("shop", "bank"):
            cluster.skep("namespace", "create", name)
        cluster.deploy_python("shop/f", cls.RANDOM, scaling="{max: 1}")

    def shop_is_refused(self, bound):
        """skep spawn retries, so the refusal is read from the alert."""
        with self.cluster.start_skep("spawn", "shop/f", "--file", self.large(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as spawn:
            try:
                self.await_alert("namespace_full/shop", bound)
            finally:
                spawn.kill()

    def await_alert(self, alert, text):
        wait_for(lambda: any(a["alert"] == alert and text in a["text"] for a in self.cluster.rows("alerts", check=False)), alert)

    def large(self):
        path = os.path.join(self.cluster.folder, "large")
        with open(path, "wb") as f:
            f.write(os.urandom(1000000))
        return path

    def bank_works(self, function):
        cluster = self.cluster
        cluster.skep("secret", "set", "bank/db", "--file", "-", input=function.encode())
        cluster.deploy_python(function, self.RANDOM, schedules='[{name: tick, cron: "@every 1s"}]')
        self.assertEqual(len(cluster.call(function, "small")), 4)
        self.assertEqual(len(cluster.skep("spawn", function, "--file", self.large(), "--wait").stdout), 4)
        self.assertEqual(len(cluster.skep("spawn", function, "--data", "large", "--wait").stdout), 1000000)
        wait_for(lambda: any(r["tenant"] == "schedules" and r["state"] == "done" for r in cluster.rows("invocation", "list", function)),
                 "the schedule has run")
        cluster.skep("output", "delete", "--function", function, "--yes")

    def test_one_namespace_reaches_each_bound_and_another_goes_on(self):
        cluster = self.cluster
        for _ in range(12):
            cluster.skep("spawn", "shop/f", "--file", self.large(), "--delay", "1h")
        self.shop_is_refused("limits.payloads")
        self.bank_works("bank/a")

        cluster.skep("cancel", "--function", "shop/f")
        wait_for(lambda: cluster.metric("skep_payloads_bytes") < MIB, "the inputs are deleted")
        cluster.skep("spawn", "shop/f", "--each", input=b"large\n" * 20)
        self.await_alert("outputs_blocked/shop", "namespace shop has reached its share")
        cluster.skep("setting", "set", "namespace.shop.queued", "1")
        self.shop_is_refused("namespace.shop.queued")
        self.bank_works("bank/b")


class FullStore(ClusterCase):
    AGENTS = 1

    def test_a_refused_output_waits_for_a_release_and_does_not_run_again(self):
        self.cluster.kill("s1", signal.SIGTERM)
        with open(os.path.join(self.cluster.data, "s1", "config.yaml"), "a", encoding="ascii") as f:
            f.write("limits: {payloads: 8Mi}\n")
        self.cluster.restart("s1")
        wait_for(self.cluster.leader, "a leader")
        self.cluster.deploy_python("repeat", REPEAT)

        def spawn(text):
            return self.cluster.skep("spawn", "repeat", "--data", json.dumps(text)).stdout.decode().split()[0]

        stored = [spawn("one"), spawn("two")]
        for invocation in stored:
            self.cluster.skep("result", invocation, "--wait")
        refused = spawn("six")
        wait_for(lambda: b"cannot be stored" in self.cluster.skep("why", refused).stdout, "the output is refused")
        self.cluster.skep("output", "delete", stored[0])
        self.assertEqual(json.loads(self.cluster.skep("result", refused, "--wait").stdout), "six" * 1000000)
        self.assertEqual(self.cluster.metric("skep_durable_attempts_total", "s1"), 3)


class Burst(ClusterCase):
    """One scheduler: a call that runs while a busy machine takes the lead from its leader may be answered with UNKNOWN."""

    SCHEDULERS, AGENTS = 1, 1

    def test_a_burst_of_large_calls_waits_for_its_way_to_the_node(self):
        """More than the connection to the agent and the runner's channel hold at once."""
        cluster, calls = self.cluster, 32
        cluster.deploy_python("burst", "def handle(p: bytes):\n    return len(p)\n", scaling=f"{{concurrency: {calls}, max: 1}}",
                              resources="{cpu: 100m, memory: 1Gi}")
        path = os.path.join(cluster.folder, "burst")
        with open(path, "wb") as f:
            f.write(bytes(4 * MIB))
        self.addCleanup(cluster.skep, "node", "uncordon", "n1")
        cluster.skep("node", "cordon", "n1")
        with concurrent.futures.ThreadPoolExecutor(calls) as pool:
            answers = [pool.submit(cluster.skep, "call", "burst", "--file", path, "--timeout", "60s", timeout=90) for _ in range(calls)]
            wait_for(lambda: cluster.rows("function", "show", "burst")[0]["queued"] == calls, "all wait for an instance", 60)
            cluster.skep("node", "uncordon", "n1")
            self.assertEqual({a.result().stdout for a in answers}, {str(4 * MIB).encode()})
