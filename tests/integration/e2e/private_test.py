"""What functions must not leave on a disk: their environment, and what those with data_class phi print."""

import os
import signal
import unittest

from cluster import FAILED, ClusterCase, wait_for
from disk import files_holding

RUNSC = "/usr/bin/runsc"
RESTORED = ("restored", "standby")
PASSWORD = "hunter2-of-the-database"
PRINTS = """
import os
def handle(p):
    print("patient " + p, os.environ["PASSWORD"])
    return p
"""
FAILS = """
import os
print("no such table: " + os.environ["PASSWORD"])
raise SystemExit("password was " + os.environ["PASSWORD"])
"""
SMALL = {"resources": "{cpu: 200m, memory: 64Mi}", "env": f"{{PASSWORD: {PASSWORD}}}"}


class Private(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1
    GVISOR = True

    def holding(self, *marks):
        """Files of the schedulers and agents, logs of the daemons too, that hold one of the texts."""
        return files_holding(self.cluster.data, *marks)

    def logs(self, instance, **options):
        return self.cluster.skep("logs", instance, **options).stdout.decode()

    def end(self, name):
        self.cluster.skep("function", "delete", name, "--yes")
        wait_for(lambda: not self.cluster.ps(name), "the instance ended")

    def restart(self, more=""):
        with open(os.path.join(self.cluster.data, "n1", "config.yaml"), "a", encoding="utf-8") as f:
            f.write(more)
        self.cluster.kill("n1", signal.SIGTERM)
        self.cluster.restart("n1")
        wait_for(lambda: self.cluster.nodes()["n1"]["state"] == "ready", "n1 is back")

    def test_an_ordinary_log_is_encrypted_too(self):
        name, mark = "public", "mark-0c71"
        self.cluster.deploy_python(name, PRINTS, **{**SMALL, "env": "{PASSWORD: none}"})
        instance = self.cluster.call_json(name, f'"{mark}"')["instance"]
        wait_for(lambda: f"patient {mark}" in self.logs(instance), "the line is in the log")
        self.assertEqual(self.holding(mark), [])
        self.assertIn("meta.json", [os.path.basename(p) for p in self.holding(instance)])

    def print_and_look(self, name, mark, **settings):
        """A live instance, its agent's successor, and the instance's log once it has ended."""
        marks = (mark, f"{mark}-later", PASSWORD)
        self.cluster.deploy_python(name, PRINTS, data_class="phi", **SMALL, **settings)
        instance = self.cluster.call_json(name, f'"{mark}"')["instance"]
        self.assertEqual(self.holding(*marks), [])
        wait_for(lambda: f"patient {mark} {PASSWORD}" in self.logs(instance), "the log")
        self.restart()
        self.assertEqual(self.cluster.call_json(name, f'"{mark}-later"')["instance"], instance)
        wait_for(lambda: f"patient {mark}-later" in self.logs(instance), "the log's next line")
        self.assertIn(f"patient {mark} {PASSWORD}", self.logs(instance))
        self.assertEqual(self.holding(*marks), [])
        self.end(name)
        self.assertIn(f"patient {mark}-later", self.logs(instance))
        self.assertEqual(self.holding(*marks), [])

    def test_phi_in_a_cell(self):
        self.print_and_look("cell", "mark-5be2")

    @unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
    def test_phi_under_gvisor(self):
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", 60)
        self.print_and_look("sandbox", "mark-90fd", isolation="gvisor")

    def test_why_a_start_failed_is_in_its_log_alone(self):
        cluster = self.cluster
        cluster.deploy_python("fails", FAILS, data_class="phi", **SMALL)
        self.fails(FAILED, "call", "fails", "--timeout", "3s")
        wait_for(lambda: "its log may say more" in cluster.log("n1"), "the end of an instance")
        self.assertEqual(self.holding(PASSWORD), [])
        cluster.skep("function", "delete", "fails", "--yes")

    def test_the_daemons_do_not_log_why_a_start_failed(self):
        cluster = self.cluster
        cluster.deploy_python("plain", "raise ValueError('mark-' + '31d7')\n", **SMALL)
        self.fails(FAILED, "call", "plain", says="exit code 3: .*mark-31d7")
        self.assertIn('why="exit code 3"', cluster.log("n1"))
        self.assertNotIn("mark-31d7", cluster.log("n1") + cluster.log("s1"))
        cluster.skep("function", "delete", "plain", "--yes")

    def restored(self, name, **settings):
        cluster = self.cluster
        cluster.deploy_python(name, "def handle(p):\n    return p\n", snapshot="memory", **SMALL,
                              scaling="{idle: 300ms}", **settings)

        cluster.call(name, "1")
        wait_for(lambda: any(row["state"] == "offered" for row in cluster.rows("snapshot", "list", name)), "a snapshot", 90)
        wait_for(lambda: not cluster.ps(name), "no instance")
        self.assertIn(cluster.call_json(name, "1")["origin"], RESTORED)
        self.assertEqual(self.holding(PASSWORD), [])
        self.end(name)

    def test_the_environment_of_a_restored_instance(self):
        self.restored("memory")

    @unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
    def test_the_environment_of_a_restored_sandbox(self):
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", 60)
        self.restored("sandbox-memory", isolation="gvisor")

    def test_logs_of_ended_instances_go_in_time(self):
        cluster = self.cluster
        cluster.deploy_python("old", PRINTS, **SMALL)
        instance = cluster.call_json("old", '"kept"')["instance"]
        self.end("old")
        self.assertIn("patient kept", self.logs(instance))
        self.restart("logs: {keep: 1s}\n")
        wait_for(lambda: cluster.skep("logs", instance, check=False).returncode != 0, "the log is gone", 60)
        self.assertEqual(os.listdir(os.path.join(cluster.data, "n1", "data", "ended")), [])
