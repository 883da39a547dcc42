"""Logs, alerts and usage in the team's own tools. A real systemd-journald runs in a mount namespace of the test."""

import collections
import ctypes
import json
import os
import signal
import subprocess
import unittest

from cluster import HOLD, ClusterCase, pid_alive, run, wait_for

CLONE_NEWNS, JOURNALD = 0x00020000, "/lib/systemd/systemd-journald"
SECRET, LINES = "c0rrect-h0rse-battery", 10000

WRITER = HOLD + """
import os
def handle(p):
    for n in range(p):
        print("line", n, os.environ.get("TOKEN", ""), flush=True)
        if n == 4000:
            hold("half")
    print("last of", os.environ["SKEP_FUNCTION"], flush=True)
"""

FAILING = """
import os
def handle(p):
    print("x" * 9000)
    print("row 4711 has no price", os.environ["TOKEN"], flush=True)
    raise ValueError("bad row")
"""


def setUpModule():
    if os.geteuid() != 0 or not os.path.exists(JOURNALD):
        raise unittest.SkipTest("needs root and systemd-journald")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "unshare")
    # The limit is off, as it is in Skep's units.
    subprocess.run(["sh", "-ec", """
        mount --make-rprivate /
        mount -t tmpfs -o mode=755 run /run
        mount -t tmpfs log /var/log
        mkdir -p /run/systemd/journald.conf.d /run/systemd/journal
        printf '[Journal]\\nRateLimitIntervalSec=0\\nReadKMsg=no\\nAudit=\\nRuntimeMaxUse=256M\\n' >/run/systemd/journald.conf.d/test.conf
        echo 0123456789abcdef0123456789abcdef >/run/machine-id
        mount --bind /run/machine-id /etc/machine-id"""], check=True)
    # Not as a child, which the cluster would take for a process that it has left behind.
    journald = int(subprocess.check_output(["sh", "-c", f"{JOURNALD} >/dev/null 2>&1 & echo $!"]))
    unittest.addModuleCleanup(wait_for, lambda: not pid_alive(journald), "journald has ended")
    unittest.addModuleCleanup(os.kill, journald, signal.SIGTERM)
    wait_for(lambda: os.path.exists("/run/systemd/journal/socket"), "journald listens")


def journal(*matches):
    return run(["journalctl", "--quiet", "--output", "cat", "SYSLOG_IDENTIFIER=skep", *matches]).stdout.decode().splitlines()


class LogExport(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.cluster.skep("setting", "set", "namespaces.logs", "journal")
        for space, *options in ["shop"], ["quiet"], ["hr", "--private"]:
            cls.cluster.skep("namespace", "create", space, *options)
        cls.cluster.skep("setting", "set", "namespace.quiet.logs", "node")
        cls.cluster.skep("secret", "set", "shop/token", "--file", "-", input=SECRET.encode())

    def deploy(self, name, code, **settings):
        secrets = {"secrets": "[{name: token, env: TOKEN}]"} if name.startswith("shop/") else {}
        self.cluster.deploy_python(name, code, resources="{cpu: 500m, memory: 64Mi}", timeout="5m", **secrets, **settings)

    def test_each_line_arrives_once_across_a_restart_of_the_agent(self):
        cluster = self.cluster
        for name, settings in {"shop/scan": {"data_class": "phi"}, "quiet/job": {}, "hr/job": {}}.items():
            self.deploy(name, WRITER, **settings)
            cluster.call(name, "3")
        self.deploy("shop/job", WRITER)
        invocation = cluster.skep("spawn", "shop/job", "--data", LINES).stdout.decode().strip()
        wait_for(lambda: cluster.holding("shop/job", "half"), "the job is half done")
        cluster.kill("n1", signal.SIGKILL)
        cluster.restart("n1")
        wait_for(lambda: cluster.holding("shop/job", "half"), "the agent has adopted the instance")
        cluster.release("shop/job", "half")
        cluster.skep("result", invocation, "--wait")
        wait_for(lambda: "last of shop/job" in journal("SKEP_FUNCTION=shop/job", "SKEP_NAMESPACE=shop"), "the journal has the last line")
        lines = journal("SKEP_NAMESPACE=shop", "SKEP_NAMESPACE=quiet", "SKEP_NAMESPACE=hr")
        self.assertEqual(collections.Counter(int(line.split()[1]) for line in lines if line.startswith("line ")), dict.fromkeys(range(LINES), 1))
        self.assertEqual([line for line in lines if SECRET in line or line.startswith("last of")], ["last of shop/job"])

    def test_a_dead_letter_keeps_its_last_lines_and_the_leader_logs_the_alert(self):
        cluster, invocations = self.cluster, {}
        for name, settings in {"shop/import": {}, "shop/records": {"data_class": "phi"}}.items():
            self.deploy(name, FAILING, retries="{max: 0}", **settings)
            invocations[name] = cluster.skep("spawn", name, "--data", "1").stdout.decode().strip()
            cluster.skep("result", invocations[name], "--wait", check=False)
        wait_for(lambda: any("alert began" in line and "dead_letters" in line for line in cluster.log("s1").splitlines()), "the log has the alert")
        cluster.kill("n1", signal.SIGTERM)
        self.addCleanup(cluster.restart, "n1")
        kept = wait_for(lambda: cluster.skep("logs", invocations["shop/import"], check=False).stdout.decode(), "the kept lines")
        self.assertIn("row 4711 has no price", kept)
        self.assertNotIn(SECRET, kept)
        self.assertLess(len(kept), 5000)
        self.assertNotIn(b"row 4711", cluster.skep("logs", invocations["shop/records"], check=False).stdout)
        self.assertNotIn("row 4711", json.dumps(cluster.rows("invocation", "show", invocations["shop/import"])))

    def test_an_owner_decides_for_a_private_namespace_also_about_running_instances(self):
        cluster = self.cluster
        cluster.skep("namespace", "create", "legal", "--private")
        env = {**cluster.environ, "SKEP_CONTEXTS": f"{cluster.folder}/owner.yaml"}
        token = cluster.skep("ca", "token", "--role", "user", "--name", "olga", "--grant", "owner@legal").stdout
        cluster.skep("join", "--token-file", "-", "--name", "olga", input=token, env=env)
        cluster.skep("setting", "set", "namespace.legal.logs", "journal", env=env)
        self.deploy("legal/job", WRITER, scaling="{min: 1}")
        first = cluster.call_json("legal/job", "0")["instance"]
        wait_for(lambda: journal(f"SKEP_INSTANCE={first}") == ["last of legal/job"], "the journal has the line")
        cluster.skep("setting", "set", "namespace.legal.logs", "node", env=env)
        wait_for(lambda: first not in [i["instance"] for i in cluster.ps("legal/job")], "the instance is replaced")

    def test_usage_is_counted_for_each_namespace(self):
        def counted(name):
            return self.cluster.metric_of(f"skep_namespace_{name}_total", 'namespace="default"')

        self.deploy("idle", WRITER, scaling="{min: 1}")
        wait_for(lambda: counted("cpu_seconds") >= 0.5, "a second is counted")
        self.assertGreaterEqual(counted("memory_byte_seconds"), 64 << 20)
        self.assertIn(b'skep_namespace_gpu_seconds_total{namespace="default"} 0\n', self.cluster.skep("metrics").stdout)
