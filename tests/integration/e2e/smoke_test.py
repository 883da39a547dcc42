"""The main features on a real cluster, for root and for an ordinary user. It needs only the packages that the build needs."""

import json
import os
import ssl
import unittest
import urllib.request

from cluster import COMMAND_SECONDS, EXAMPLES, STABLE_ELECTION_TIMEOUT, Cluster, wait_for

SHOUT = """
def handle(text):
    print("shouting", text, flush=True)
    return text.upper()
"""

# The value is drawn at import, so only instances that start from the same memory share it.
REMEMBERS = """
import os
DRAWN = os.urandom(8).hex()
def handle(_):
    return DRAWN
"""


class Smoke(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(schedulers=3, agents=1, election_timeout=STABLE_ELECTION_TIMEOUT, gvisor=False)
        cls.addClassCleanup(cls.cluster.remove)
        cls.cluster.start(needs_root=False)
        cls.cluster.deploy_python("shout", SHOUT, resources="{cpu: 100m}")

    @classmethod
    def tearDownClass(cls):
        cls.cluster.stop()

    def test_a_c_function_answers(self):
        with open(os.path.join(EXAMPLES, "hello", "hello"), "rb") as program:
            if os.geteuid() != 0 and b"__asan_init" in program.read():
                self.skipTest("without cgroups, the memory limit is too small for the address sanitizer")
        self.cluster.deploy_example("hello")
        self.assertEqual(self.cluster.call("hello", "bee"), b"hello, bee\n")

    def test_a_python_function_answers_and_logs(self):
        self.assertEqual(self.cluster.call("shout", '"bee"'), b'"BEE"')
        wait_for(lambda: b"shouting bee" in self.cluster.skep("logs", "shout").stdout, "the line is in the log")

    def test_a_spawned_invocation_has_a_result(self):
        invocation = self.cluster.skep("spawn", "shout", "--data", '"later"').stdout.decode().strip()
        self.assertEqual(self.cluster.skep("result", invocation, "--wait").stdout, b'"LATER"')

    def test_each_daemon_shows_its_build(self):
        build = self.cluster.skep("version").stdout.decode().split()[1]
        members = self.cluster.rows("cluster", "status")
        self.assertEqual({row["build"] for row in members + self.cluster.rows("node", "list")} - {""}, {build})
        self.assertEqual(self.cluster.rows("node", "show", "n1")[0]["build"], build)
        self.assertIn(build.partition("+")[0], [row["skep"] for row in members])
        wait_for(lambda: self.cluster.rows("cluster", "status")[0]["web_builds"].endswith(f"={build}"), "skep-web is connected to the leader")

    def test_a_call_over_https(self):
        with open(os.path.join(os.path.dirname(self.cluster.contexts), "web.json"), encoding="utf-8") as f:
            web = json.load(f)
        request = urllib.request.Request(f"{web['url']}/api/v1/namespaces/default/functions/shout/call", b'"web"',
                                         {"Authorization": f"Bearer {web['token']}"})
        https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=web["ca"]))
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), https).open(request, timeout=COMMAND_SECONDS) as answer:
            self.assertEqual((answer.status, answer.read()), (200, b'"WEB"'))

    def test_an_instance_starts_from_a_memory_snapshot(self):
        cluster = self.cluster
        cluster.deploy_python("remembers", REMEMBERS, snapshot="memory", scaling="{idle: 1s}", resources="{cpu: 500m}")
        wait_for(lambda: b"offered" in cluster.skep("snapshot", "list", "remembers").stdout, "a snapshot, before any call", 60)
        answers = []
        for _ in range(2):
            wait_for(lambda: not cluster.ps("remembers"), "no instance runs")
            answers.append(cluster.call_json("remembers"))
            self.assertIn(answers[-1]["origin"], ("restored", "standby"))
        self.assertNotEqual(answers[0]["instance"], answers[1]["instance"])
        self.assertEqual(answers[0]["output"], answers[1]["output"])

    def test_calls_work_after_the_leader_dies(self):
        cluster = self.cluster
        killed = cluster.elected()
        cluster.kill(killed)
        self.addCleanup(cluster.restart, killed)
        wait_for(lambda: cluster.leader() not in ("", killed), "another leader", 60)
        self.assertEqual(cluster.call("shout", '"again"'), b'"AGAIN"')
