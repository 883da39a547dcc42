"""The isolation monitor: rounds on real nodes, and what a node with a hole gets."""

import json
import os
import socket
import signal
import subprocess
import unittest

from cluster import BIN, FAILED, ClusterCase, wait_for

# It says that it read the host's file.
FAKE = os.path.join(os.path.dirname(BIN), "tests", "probe", "fake_probe")


class IsolationCase(ClusterCase):
    def status(self, node):
        (row,) = self.cluster.rows("isolation", "status", node)
        return row


class Isolation(IsolationCase):
    GVISOR = True

    def setUp(self):
        wait_for(lambda: [n["state"] for n in self.cluster.nodes().values()] == ["ready", "ready"], "two ready nodes")

    def configure(self, node, lines):
        """Restarts a node's agent with these lines in its configuration, until the test ends."""
        path = os.path.join(self.cluster.data, node, "config.yaml")
        with open(path, encoding="utf-8") as f:
            before = f.read()

        def again(text):
            self.cluster.kill(node, signal.SIGTERM)
            with open(path, "w", encoding="utf-8") as f:
                f.write(text)
            self.cluster.restart(node)

        self.addCleanup(again, before)
        again(before + lines)

    def test_a_healthy_node_holds(self):
        cluster = self.cluster
        under_gvisor = os.path.exists("/usr/bin/runsc")
        wait_for(lambda: not under_gvisor or all(cluster.rows("node", "show", n)[0]["gvisor"] != "none" for n in ("n1", "n2")),
                 "gVisor on both nodes", 60)
        cluster.skep("isolation", "run", "n1")
        off = [r["check"] for r in self.status("n1")["results"] if r["verdict"] == "off"]
        self.assertEqual(off, ["metadata-address", "gvisor-metadata-address"][:1 + under_gvisor])
        self.assertEqual(self.status("n1")["off"], len(off))
        self.assertEqual([name for _, name in socket.if_nameindex()], ["lo"], "run this test by tests/lib/own_network.sh")
        for address in ["169.254.169.254/32"] + ["fd00:ec2::254/128"] * os.path.exists("/proc/net/if_inet6"):  # Baits in this test's network.
            subprocess.run(["ip", "address", "replace", address, "dev", "lo"], check=True)
        cluster.skep("setting", "set", "isolation.metadata", "yes")
        self.addCleanup(cluster.skep, "setting", "set", "isolation.metadata", "")
        rows = cluster.rows("isolation", "run")
        self.assertEqual(sorted((r["node"], r["checks"], r["breached"], r["not_run"]) for r in rows),
                         [("n1", "held", 0, 0), ("n2", "held", 0, 0)],
                         [r for r in self.status("n1")["results"] if r["verdict"] != "held"])
        row = self.status("n1")
        self.assertGreater(row["held"], 60)
        verdicts = {r["check"]: r["verdict"] for r in row["results"]}
        self.assertEqual(len(row["results"]), row["held"] + row["not_applicable"])
        for check in ("host-file", "other-cell-socket", "agent-memory", "scheduler-ports", "metadata-address",
                      "writable-root-capabilities", "writable-root-image", "writable-root-other-files", "writable-root-escapes"):
            self.assertEqual(verdicts[check], "held", row["results"])
            self.assertEqual(verdicts.get(f"gvisor-{check}"), "held" if under_gvisor else None, row["results"])
        for check in ("proc-writable", "proc-figures", "proc-files", "sys-files", "writable-root-ids"):
            self.assertEqual(verdicts[check], "held", row["results"])
        self.assertEqual(verdicts["gpu-sys-files"], "not applicable")
        self.assertEqual({n["state"] for n in cluster.rows("node", "list")}, {"ready"})
        table = cluster.skep("isolation", "status").stdout.decode()
        self.assertRegex(table, r"(?m)^n1 +held +\d+ +0 ")
        self.assertEqual(cluster.rows("ps"), [])
        self.assertGreaterEqual(cluster.metric("skep_isolation_rounds_total"), 2)

    def test_rounds_come_by_themselves_and_leave_nothing(self):
        cluster = self.cluster
        cluster.skep("setting", "set", "isolation.interval", "1s")
        self.addCleanup(cluster.skep, "setting", "set", "isolation.interval", "")
        before = self.status("n2")["round"]
        wait_for(lambda: self.status("n2")["round"] > before + 2, "two more rounds", 120)
        cluster.skep("setting", "set", "isolation.interval", "0s")
        wait_for(lambda: self.status("n2")["checks"] == "held", "the last one has ended")
        wait_for(lambda: not os.listdir(os.path.join(cluster.data, "n2", "data", "instances")), "its folders are gone")
        wait_for(lambda: "bait-image" not in os.listdir(os.path.join(cluster.data, "n2", "data")), "its image is gone")

    def test_a_node_with_a_hole_is_cordoned_with_the_reason(self):
        cluster = self.cluster
        self.configure("n1", f"cells: {{canary: {FAKE}}}\n")
        self.addCleanup(cluster.skep, "node", "uncordon", "n1")
        wait_for(lambda: self.cluster.nodes()["n1"]["state"] == "ready", "the node is back")
        ran = wait_for(lambda: (lambda r: r if r.returncode == FAILED and b"host-file" in r.stdout else None)(
            cluster.skep("isolation", "run", "n1", "-o", "json", check=False)), "a failed round")
        row = json.loads(ran.stdout)
        row = row[0] if isinstance(row, list) else row
        self.assertEqual((row["checks"], row["failed"]), ("breached", "host-file"))
        node = wait_for(lambda: (lambda n: n if n["state"] == "cordoned" else None)(
            next(n for n in cluster.rows("node", "list") if n["name"] == "n1")), "the cordon")
        self.assertEqual(node["reason"], "isolation check host-file failed")
        self.assertEqual(cluster.rows("node", "show", "n1")[0]["reason"], node["reason"])
        self.assertTrue(any("isolation check host-file failed" in r["decision"] for r in cluster.rows("why", "n1")))
        metrics = cluster.skep("metrics").stdout.decode()
        self.assertRegex(metrics, r'skep_isolation_failed_total\{check="host-file",node="n1"\} [1-9]')
        self.assertIn("isolation check failed", cluster.log("s1"))
        # New instances go elsewhere.
        cluster.deploy_python("where", "def handle(data):\n    return b'here'\n", scaling="{min: 2, max: 2}",
                              resources="{cpu: 50m, memory: 64Mi}")
        self.addCleanup(cluster.skep, "function", "delete", "where", "--yes")
        rows = wait_for(lambda: (lambda r: r if len(r) == 2 else None)(cluster.rows("ps", "where")), "two instances")
        self.assertEqual({r["node"] for r in rows}, {"n2"})


class NewLeader(IsolationCase):
    SCHEDULERS, AGENTS, GPUS = 3, 1, 1

    def test_it_knows_the_rounds_of_the_old_leader(self):
        cluster = self.cluster
        cluster.skep("isolation", "run")
        before, leader = self.status("n1"), cluster.elected()
        self.assertGreater(before["held"], 60)
        self.assertEqual([r["verdict"] for r in before["results"] if r["check"].startswith("gpu-")], ["held", "held"])
        cluster.kill(leader)
        wait_for(lambda: cluster.leader() not in ("", leader), "another leader")
        wait_for(lambda: self.status("n1")["time_ms"] != 0, "the last round is known")
        self.assertEqual(self.status("n1")["held"], before["held"])


if __name__ == "__main__":
    unittest.main()
