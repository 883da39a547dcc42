"""snapshot: memory: functions start from the memory of an instance that was ready."""

import concurrent.futures
import glob
import json
import os
import re
import shutil
import time
import unittest

import contract
from cluster import EXAMPLES, FAILED, HOLD, ClusterCase, wait_for

DEADLINE = 60
IDLE = "300ms"
RESTORED = ("restored", "standby")

PROGRAM = """
import hashlib, json, os, random, secrets, signal, ssl, threading, time, uuid
BORN = time.monotonic()
TABLE = {i: str(i) * 3 for i in range(20000)}
TEXT = open(__file__, encoding="utf-8")
FIRST_LINE = TEXT.readline()
WORK, DONE = threading.Semaphore(0), threading.Semaphore(0)
HEARD = []
signal.signal(signal.SIGUSR1, lambda *_: HEARD.append("usr1"))
with open("/tmp/kept", "w") as f:
    f.write("kept")

def helper():
    while True:
        WORK.acquire()
        HEARD.append(threading.current_thread().name)
        DONE.release()

threading.Thread(target=helper, name="helper", daemon=True).start()

def handle(p):
    if p == "unique":
        return [random.random(), str(uuid.uuid4()), secrets.token_hex(8), ssl.RAND_bytes(8).hex(),
                os.urandom(8).hex(), os.environ["SKEP_INSTANCE"]]
    HEARD.clear()
    WORK.release()
    DONE.acquire()
    os.kill(os.getpid(), signal.SIGUSR1)
    TEXT.seek(0)
    assert time.monotonic() >= BORN
    return {"table": hashlib.sha256(json.dumps(TABLE).encode()).hexdigest(), "heard": sorted(HEARD),
            "text": hashlib.sha256(TEXT.read().encode()).hexdigest(), "kept": open("/tmp/kept").read(),
            "threads": threading.active_count(), "pid": os.getpid(), "cwd": os.getcwd(),
            "sum": sum(len(v) for v in TABLE.values())}
"""

# Knows when it was loaded, and does not load after spoil().
LOADED = HOLD + """
assert not released("spoil"), "no database"
AT = time.time_ns()
def handle(p):
    return AT
"""

# Fails after spoil().
SPOILED = HOLD + """
def after_restore():
    if released("spoil"):
        raise RuntimeError("spoiled")
def handle(p):
    return "answered"
"""

# The same, but late instead of wrong.
TARDY = HOLD + """
def after_restore():
    if released("spoil"):
        time.sleep(60)
def handle(p):
    return "answered"
"""

# Its hook is most of a start from memory.
SLOW_HOOK = """
import time
def after_restore():
    time.sleep(0.2)
def handle(p):
    return "answered"
"""

# A call with a payload runs until spoil().
HELD = HOLD + """
def handle(p):
    while p and not released("spoil"):
        time.sleep(0.01)
    return "answered"
"""

PLAIN = "def handle(p):\n    return 1\n"

CONNECTED = """
import socket
listener = socket.create_server(("127.0.0.1", 0))
connection = socket.create_connection(listener.getsockname())
def handle(p):
    return "answered"
"""


class Snapshots(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def deploy(self, name, code, **settings):
        settings = {"snapshot": "memory", "resources": "{cpu: 1, memory: 128Mi}", "scaling": f"{{idle: {IDLE}}}", **settings}
        self.cluster.deploy_python(name, code, **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def snapshot(self, name):
        rows = self.cluster.rows("snapshot", "list", name)
        return rows[0] if rows else {"state": "none"}

    def wait_state(self, name, *states):
        return wait_for(lambda: (s := self.snapshot(name))["state"] in states and s, f"{name} is {states}", DEADLINE)

    def wait_gone(self, name):
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance", DEADLINE)

    def made(self, name, code, first=None, **settings):
        """A function with an offered snapshot and no instance; returns its first, cold answer."""
        with self.cluster.first_start_by_call(name):
            self.deploy(name, code, **settings)
        answer = self.cluster.call_json(name, first)
        self.assertEqual(answer["origin"], "cold")
        self.wait_state(name, "offered")
        self.wait_gone(name)
        return answer

    def test_a_restored_instance_answers_as_a_cold_one(self):
        cold = self.made("same", PROGRAM)
        restored = self.cluster.call_json("same")
        self.assertIn(restored["origin"], RESTORED, restored)
        self.assertEqual(restored["output"], cold["output"])
        self.assertIn('"heard":["helper","usr1"]', cold["output"])
        self.assertEqual(self.cluster.call("same"), cold["output"].encode(), "the second call of the same instance")

    def test_programs_find_what_the_contract_says_cold_and_restored(self):
        promises = contract.promises()
        question = json.dumps(list(promises))
        cold = self.made("contract", contract.PROGRAM, question, resources=contract.RESOURCES)
        restored = self.cluster.call_json("contract", question)
        self.assertIn(restored["origin"], RESTORED, restored)
        for answer in (cold, restored):
            self.assertEqual(dict(zip(promises, json.loads(answer["output"]))), promises, answer["origin"])

    def test_a_working_set_is_noted_and_brings_the_same_answers(self):
        cold = self.made("worked", PROGRAM)
        noted = os.path.join(self.cluster.data, "n1", "data", "snapshots", "*.pages")
        before = set(glob.glob(noted))

        def again():
            self.assertEqual(self.cluster.call("worked"), cold["output"].encode())
            self.wait_gone("worked")
            return set(glob.glob(noted)) - before

        wait_for(again, "the pages that an invocation wrote to are noted", DEADLINE)
        again()
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        self.assertTrue(again())

    def deploy_example(self, name):
        """As it is shipped, but with a snapshot and soon idle."""
        folder = os.path.join(self.cluster.folder, name)
        shutil.copytree(os.path.join(EXAMPLES, name), folder)
        with open(os.path.join(folder, "skep.yaml"), "r+", encoding="utf-8") as f:
            text = re.sub("snapshot: .*\n", "", f.read())
            f.seek(0)
            f.write(re.sub("idle: [0-9a-z]+", f"idle: {IDLE}", text) + "snapshot: memory\n")
            f.truncate()
        with self.cluster.first_start_by_call(name):
            self.cluster.skep("deploy", "--no-trial", folder)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def test_the_examples_answer_from_memory_as_from_the_start(self):
        """All but wordcount: it is a command, and has no snapshot."""
        picture = os.path.join(EXAMPLES, "thumbnail", "skep.jpg")
        payloads = {"hello": ("--data", "bee"), "thumbnail": ("--file", picture)}
        with open(os.path.join(EXAMPLES, "hello", "hello"), "rb") as f:
            if re.search(rb"__[at]san_init", f.read()):
                del payloads["hello"]  # A sanitizer's own memory lies where snapshots are restored from.
        for name, payload in payloads.items():
            with self.subTest(name):
                self.deploy_example(name)
                cold = self.cluster.skep("call", name, *payload, "--time")
                self.assertIn(b"cold", cold.stderr)
                self.wait_state(name, "offered")
                self.wait_gone(name)
                restored = self.cluster.skep("call", name, *payload, "--time")
                self.assertRegex(restored.stderr.decode(), "|".join(RESTORED))
                self.assertEqual(restored.stdout, cold.stdout)

    def test_a_start_says_what_the_hook_cost(self):
        self.made("hooked", SLOW_HOOK)
        told = self.cluster.skep("call", "hooked", "--time").stderr.decode()
        self.assertRegex(told, r"(?s)restore +[0-9.]+ ms\ninit ")
        self.assertGreaterEqual(float(re.search("init +([0-9.]+) ms", told)[1]), 200)

    def test_an_instance_waits_for_the_next_start(self):
        """And is like any other then: it answers, is listed, and logs under its name."""
        self.made("waited", PROGRAM)

        def call():
            answer = self.cluster.call_json("waited", '"unique"')
            self.wait_gone("waited")
            return answer["origin"] == "standby" and answer

        answer = wait_for(call, "one had waited", DEADLINE)
        wait_for(lambda: self.cluster.metric("skep_agent_standby_instances", "n1") > 0, "the next one waits", DEADLINE)
        self.assertEqual(json.loads(answer["output"])[-1], answer["instance"])
        self.assertIn("standby", self.cluster.skep("why", answer["invocation"]).stdout.decode())
        self.cluster.skep("snapshot", "delete", "waited", "--yes")
        self.wait_gone("waited")
        wait_for(lambda: self.cluster.call_json("waited")["origin"] == "cold" or self.wait_gone("waited"),
                 "none of the deleted snapshot is used", DEADLINE)

    def test_clones_have_random_numbers_of_their_own(self):
        self.made("unique", PROGRAM)
        seen = []
        for _ in range(5):
            answer = self.cluster.call_json("unique", '"unique"')
            self.assertIn(answer["origin"], RESTORED, answer)
            values = json.loads(answer["output"])
            self.assertEqual(values[-1], answer["instance"])
            seen += values
            self.wait_gone("unique")
        self.assertEqual(len(set(seen)), len(seen), seen)

    def spoil(self, name, revision=None):
        """Instances that wait restored already are not harmed."""
        self.cluster.release(name, "spoil", revision or self.snapshot(name)["revision"])

    def test_a_snapshot_that_fails_goes_to_quarantine_and_the_call_is_answered(self):
        self.made("spoiled", SPOILED)
        self.spoil("spoiled")
        states = []

        def fail_again():
            if self.cluster.call_json("spoiled")["origin"] == "cold":
                states.append(self.snapshot("spoiled")["state"])
            self.wait_gone("spoiled")
            return "quarantined" in states

        wait_for(fail_again, "several restored instances refused to take up", DEADLINE)
        self.assertEqual(states[:2], ["offered", "offered"])
        why = self.cluster.skep("snapshot", "why", "spoiled").stdout.decode()
        self.assertIn("RuntimeError: spoiled", why)

    def test_a_late_restore_leaves_time_for_a_cold_start(self):
        """Within a startup_timeout shorter than what a restore may take."""
        self.made("tardy", TARDY, startup_timeout="6s")
        self.spoil("tardy")
        wait_for(lambda: self.cluster.call_json("tardy")["origin"] == "cold" or self.wait_gone("tardy"),
                 "a restored instance was late", DEADLINE)
        self.wait_state("tardy", "quarantined")
        self.assertIn("did not resume within 3.0 s", self.cluster.skep("snapshot", "why", "tardy").stdout.decode())

    def test_an_agent_killed_while_an_instance_is_restored_loses_no_invocation(self):
        self.made("halfway", TARDY, startup_timeout="30s")
        self.spoil("halfway")
        spawned = self.cluster.skep("spawn", "halfway", "--data", "1").stdout.decode().split()[0]
        wait_for(lambda: [r for r in self.cluster.ps("halfway") if r["state"] == "starting"], "a restore is under way", DEADLINE)
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        answer = self.cluster.skep("result", spawned, "--wait", "--timeout", "90s", timeout=100)
        self.assertEqual(answer.stdout, b'"answered"')

    def restart_with(self, limits):
        path = os.path.join(self.cluster.data, "n1", "config.yaml")
        with open(path, encoding="utf-8") as f:
            lines = [line for line in f if not line.startswith("limits:")]
        self.cluster.kill("n1")
        with open(path, "w", encoding="utf-8") as f:
            f.writelines([*lines, f"limits: {limits}\n"])
        self.cluster.restart("n1")

    def test_a_restored_instance_works_on_where_snapshots_are_turned_off(self):
        self.deploy("another", PLAIN)
        self.made("held", HELD)
        revision = self.snapshot("held")["revision"]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(self.cluster.call_json, "held", "1")
            wait_for(lambda: [r for r in self.cluster.ps("held") if r["running"] == 1], "the call runs", DEADLINE)
            self.addCleanup(self.restart_with, "{}")
            self.restart_with("{snapshot_memory: 0Mi}")
            self.assertEqual(self.cluster.call("another"), b"1", "the agent is back")
            self.spoil("held", revision)
            self.assertIn(running.result()["origin"], RESTORED)
        self.assertEqual(self.cluster.call("held"), b'"answered"')

    def test_an_agent_killed_while_a_snapshot_is_made_makes_it_with_the_next_start(self):
        self.deploy("interrupted", SPOILED)
        self.assertEqual(self.cluster.call("interrupted"), b'"answered"')
        self.wait_state("interrupted", "making", "offered")
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        self.wait_gone("interrupted")
        self.assertEqual(self.cluster.call("interrupted"), b'"answered"')
        self.wait_state("interrupted", "offered")

    def test_renewed_ones_are_made_with_the_next_start(self):
        self.made("renews", PLAIN)
        before = self.snapshot("renews")["made_ms"]
        self.cluster.skep("snapshot", "renew", "renews")
        wait_for(lambda: self.cluster.call("renews") == b"1" and self.snapshot("renews").get("made_ms", 0) > before, "another one",
                 DEADLINE)

    def test_a_restart_leaves_no_instance_standby_or_snapshot_from_before(self):
        cluster = self.cluster
        self.deploy("loaded", LOADED, scaling="{min: 1, max: 1}")
        self.wait_state("loaded", "offered")
        wait_for(lambda: cluster.metric("skep_agent_standby_instances", "n1") > 0, "a standby instance", DEADLINE)
        before = time.time_ns()
        self.assertRegex(cluster.skep("function", "restart", "loaded").stdout, b"(?s)restarting.*the restart is finished")
        loaded = int(cluster.call("loaded"))
        self.assertGreater(loaded, before)
        wait_for(lambda: (s := self.snapshot("loaded"))["state"] == "offered" and s["made_ms"] > before // 10**6, "a new snapshot", DEADLINE)
        self.assertEqual(len(cluster.rows("function", "history", "loaded")), 1)
        self.assertEqual([r["object"] for r in cluster.rows("audit", "list", "--action", "function.restart")], ["loaded"])
        cluster.release("loaded", "spoil")
        self.fails(FAILED, "function", "restart", "loaded", says="(?s)new instances do not start.*no database.*1 instance still serves")
        self.assertEqual(int(cluster.call("loaded")), loaded)

    def test_a_hook_that_fails_before_is_the_reason(self):
        self.deploy("unready", "def before_snapshot():\n    raise RuntimeError('not now')\ndef handle(p):\n    return 1\n")
        self.assertEqual(self.cluster.call("unready"), b"1")
        self.wait_state("unready", "quarantined")
        self.assertIn("not now", self.cluster.skep("snapshot", "why", "unready").stdout.decode())

    def test_what_cannot_be_carried_is_named_and_the_function_works(self):
        self.deploy("connected", CONNECTED)
        self.assertEqual(self.cluster.call("connected"), b'"answered"')
        self.wait_state("connected", "refused")
        self.assertIn("TCP", self.cluster.skep("snapshot", "why", "connected").stdout.decode())
        self.wait_gone("connected")
        self.assertEqual(self.cluster.call("connected"), b'"answered"')

    def test_snapshots_survive_their_agent_and_damage_does_no_harm(self):
        cold = self.made("lasting", PROGRAM)
        wait_for(lambda: self.snapshot("lasting")["stored_bytes"] > 0, "it is on the disk", DEADLINE)
        self.cluster.skep("snapshot", "verify", "lasting")
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        restored = self.cluster.call_json("lasting")
        self.assertIn(restored["origin"], RESTORED)
        self.assertEqual(restored["output"], cold["output"])
        self.wait_gone("lasting")
        self.cluster.kill("n1")
        for path in glob.glob(os.path.join(self.cluster.data, "n1", "data", "snapshots", "*.chunks")):
            with open(path, "r+b") as f:
                f.seek(os.path.getsize(path) // 2)
                f.write(b"damage" * 1000)  # Up to 4 KiB of padding follow each chunk.
        self.cluster.restart("n1")
        answer = self.cluster.call_json("lasting")
        self.assertEqual((answer["origin"], answer["output"]), ("cold", cold["output"]))
        self.wait_state("lasting", "quarantined")

    def test_a_deleted_snapshot_is_made_anew(self):
        self.made("fresh", PROGRAM)
        self.cluster.skep("snapshot", "delete", "fresh", "--yes")
        self.assertEqual(self.cluster.call_json("fresh")["origin"], "cold")
        self.wait_state("fresh", "offered")


if __name__ == "__main__":
    unittest.main()
