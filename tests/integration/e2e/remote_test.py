"""skep node roll on a real cluster; skep cluster up and upgrade on that cluster too, with stand-ins for its hosts."""

import json
import os
import re
import shutil
import signal
import subprocess
import tempfile

from cluster import DONE, FAILED, USAGE, ClusterCase, wait_for
from fake_hosts import Hosts, make_packages, read, write

OLD = "0.1.0"
SCHEDULERS, NODES = ["s1", "s2", "s3"], ["n1", "n2", "n3"]
SECONDS = 240


class Remote(ClusterCase):
    SCHEDULERS, AGENTS = 3, 3

    @classmethod
    def prepare(cls):
        cls.build = cls.cluster.rows("version")[0]["build"]
        cls.cluster_version = cls.cluster.rows("cluster", "status", "--wait")[0]["cluster_version"]
        cls.packages = make_packages(os.path.join(cls.cluster.folder, "new packages"), cls.build, cls.cluster_version)

    def setUp(self):
        self.folder = tempfile.mkdtemp(dir=self.cluster.folder)
        self.hosts = Hosts(os.path.join(self.folder, "hosts"), self.cluster.environ)
        self.options = {"env": self.hosts.environ, "cwd": self.folder, "timeout": SECONDS}
        for node in NODES:
            self.cluster.skep("node", "uncordon", node)
        wait_for(lambda: self.states() == ["ready"] * 3, "three ready nodes")

    def states(self):
        return [node["state"] for _, node in sorted(self.cluster.nodes().items())]

    def config(self, daemon):
        return os.path.join(self.cluster.data, daemon, "config.yaml")

    def file_of(self, key):
        return re.search(rf"\b{key}: [^/]*(/[^'\"}}\n]+)", read(self.config("s1"))).group(1)

    def actions(self, *args):
        return [(row.get("host") or row["node"], row["action"]) for row in self.cluster.rows(*args, **self.options)]

    # -- node roll --

    def test_a_roll_restarts_each_node_while_drained_and_outlasts_a_leader_change(self):
        cluster = self.cluster
        cluster.skep("node", "cordon", "n2", "--reason", "bad fan")
        # The command names its node, and ends when the test has restarted the agent.
        command = ["sh", "-c", 'echo "$1" >"$SKEP_NODE.begun"; until [ -e "$SKEP_NODE.ended" ]; do sleep 0.05; done', "sh", "a 'b' $c"]
        roll = cluster.start_skep("node", "roll", "--deadline", "1h", "--", *command, cwd=self.folder, stdout=subprocess.PIPE,
                                  stderr=subprocess.PIPE, start_new_session=True)
        with roll:
            try:
                for node in NODES:
                    wait_for(lambda: os.path.exists(f"{self.folder}/{node}.begun"), f"the command for {node}", SECONDS)
                    expected = ["draining" if n == node else "cordoned" if n == "n2" else "ready" for n in NODES]
                    wait_for(lambda: self.states() == expected, f"only {node} drains")
                    boot = cluster.rows("node", "show", node)[0]["boot"]
                    cluster.kill(node)
                    if node == "n1":
                        cluster.transfer(cluster.followers()[0])
                    write(f"{self.folder}/{node}.ended", "")
                    cluster.restart(node)
                    wait_for(lambda: cluster.rows("node", "show", node)[0].get("boot", "") not in ("", boot), "another boot")
                said = roll.communicate(timeout=SECONDS)[1]
            finally:
                if roll.poll() is None:
                    os.killpg(roll.pid, signal.SIGKILL)
        self.assertEqual(roll.returncode, DONE, said)
        self.assertEqual(read(f"{self.folder}/n1.begun"), "a 'b' $c\n")
        wait_for(lambda: self.states() == ["ready", "cordoned", "ready"], "n2 alone is cordoned")
        self.assertEqual([node["reason"] for _, node in sorted(cluster.nodes().items())], ["", "bad fan", ""])

    def test_a_roll_stops_at_a_failure_and_continues_there(self):
        roll = ["node", "roll", "--no-restart", "--", "sh", "-c", 'echo $SKEP_NODE >>ran; [ $SKEP_NODE != n2 ] || [ -e fixed ]']
        self.fails(FAILED, *roll, says="n2: failed: the command failed: exit code 1", **self.options)
        self.assertEqual(self.states(), ["ready", "cordoned", "ready"])
        self.assertIn("the command failed", self.cluster.nodes()["n2"]["reason"])
        write(f"{self.folder}/fixed", "")
        self.cluster.skep(*roll, **self.options)
        self.assertEqual(read(f"{self.folder}/ran").split(), ["n1", "n2", "n2", "n3"])
        self.assertEqual(self.states(), ["ready"] * 3)

    def test_a_roll_selects_counts_and_waits_for_the_restart(self):
        cluster = self.cluster
        cluster.skep("node", "label", "n3", "rack=3", "row=a")
        cluster.skep("node", "label", "n2", "rack=30", "row=a")
        wait_for(lambda: "rack" in cluster.rows("node", "show", "n2")[0]["labels"], "the label")
        plan = cluster.skep("node", "roll", "--label", "rack=3", "--label", "row=a", "--plan", "-o", "json", "--", "false").stdout
        self.assertEqual([row["node"] for row in json.loads(plan)], ["n3"])
        self.fails(USAGE, "node", "roll", "--label", "rack", "--", "true", says="not KEY=VALUE")
        self.fails(FAILED, "node", "roll", "--label", "rack=4", "--", "true", says="no node matches")
        self.fails(FAILED, "node", "roll", "--label", "rack=3", "--no-drain", "--timeout", "1s", "--", "true", says="has not restarted")
        cluster.skep("node", "cordon", "n3")
        self.fails(FAILED, "node", "roll", "--away", "1", "--", "true", says="1 of the 3 nodes are cordoned")

    # -- cluster upgrade --

    def old_hosts(self):
        """n3 runs beside s3, and the gateway beside s1."""
        self.hosts.add("s1", OLD, scheduler=self.config("s1"), web=self.config("w1"))
        self.hosts.add("s2", OLD, scheduler=self.config("s2"))
        self.hosts.add("s3", OLD, scheduler=self.config("s3"), agent=self.config("n3"))
        self.hosts.add("n1", OLD, agent=self.config("n1"))
        self.hosts.add("other", OLD, agent=self.config("n2"))
        return ["cluster", "upgrade", "--packages", self.packages, "--ssh", "n2=admin@other"]

    def test_an_upgrade_keeps_its_order_stops_at_a_failure_and_skips_what_is_done(self):
        cluster, hosts, upgrade = self.cluster, self.hosts, self.old_hosts()
        if cluster.leader() != "s1":
            cluster.transfer("s1")
        cluster.skep("cluster", "status", "--wait")
        wait_for(lambda: self.states() == ["ready"] * 3, "the nodes follow s1")
        self.assertEqual(self.actions(*upgrade, "--plan"), [("s2", "upgrade"), ("s3", "upgrade"), ("s1", "hand over, upgrade"),
                                                            ("n1", "upgrade alone, test"), ("n2", "upgrade in a batch")])
        self.assertEqual((hosts.events(), os.listdir(self.folder)), ([], ["hosts"]))
        hosts.put("n1", "fail-install")
        said = self.fails(FAILED, *upgrade, "--backup", "before", says="(?s)n1: failed: .*on fire.*stopped at n1", **self.options)
        self.assertEqual(hosts.events(), ["s2 install", "s3 install", "s1 restart", "s1 install", "n1 install"])
        self.assertRegex(said, "(?s)n3: test call succeeded.*s1: handing leadership to s2.*s1: installing")
        self.assertNotEqual(cluster.leader(), "s1")
        cluster.skep("backup", "verify", "before", "--cluster-key", self.file_of("cluster_key"), **self.options)
        hosts.drop("n1", "fail-install")
        self.assertIn(b"n1: test call succeeded", cluster.skep(*upgrade, "--no-backup", **self.options).stderr)
        self.assertEqual(hosts.events(), ["n1 install", "other install"])
        self.assertEqual({action for _, action in self.actions(*upgrade)}, {"up to date"})
        self.assertEqual((hosts.events(), cluster.rows("function", "list")), ([], []))
        self.assertNotIn("skep-test-call", cluster.rows("node", "show", "n1")[0]["labels"])

    def test_the_backup_before_an_upgrade_omits_large_images(self):
        upgrade, root = self.old_hosts(), os.path.join(self.folder, "root")
        os.mkdir(root)
        write(os.path.join(root, "weights"), "w" * (128 << 20))
        for number in range(8):
            self.cluster.skep("image", "import", f"model{number}", root)
            self.addCleanup(self.cluster.skep, "image", "delete", f"model{number}", "--yes")
        for host in SCHEDULERS:
            self.hosts.put(host, "fail-install")
        self.fails(FAILED, *upgrade, says="(?s)omitting 1Gi of images.*on fire", **self.options)
        (backup,) = [name for name in os.listdir(self.folder) if name.endswith(".skepbackup")]
        found = self.cluster.rows("backup", "verify", backup, "--cluster-key", self.file_of("cluster_key"), **self.options)[0]
        self.assertIn("image model0@", found["incomplete"])

    def test_a_repeated_upgrade_does_not_pass_a_node_that_has_failed(self):
        cluster, hosts, upgrade = self.cluster, self.hosts, [*self.old_hosts(), "--no-backup", "--timeout", "3s"]
        cluster.skep("cluster", "status", "--wait")
        hosts.add("s1", self.build, scheduler=self.config("s1"), web=self.config("w1"))
        hosts.add("s2", self.build, scheduler=self.config("s2"))
        hosts.add("s3", self.build, scheduler=self.config("s3"), agent=self.config("n3"))
        hosts.add("other", self.build, agent=self.config("n2"))
        hosts.add("n1", OLD, agent=self.config("n1"))
        hosts.put("other", "var/lib/skep-upgrade.unverified", "2 2 0\n")  # It had two GPUs before the first try.
        for _ in range(2):
            self.fails(FAILED, *upgrade, says="(?s)n2: failed: .*fewer GPUs work than before", **self.options)
            self.assertEqual((hosts.events(), self.states()[1]), (["other install"], "cordoned"))
        hosts.put("other", "var/lib/skep-upgrade.unverified")
        cluster.skep("namespace", "create", "apart")
        self.addCleanup(cluster.skep, "namespace", "delete", "apart", "--yes")
        cluster.skep("setting", "set", "namespace.apart.nodes", "n1,n2")
        self.assertIn(b"test call skipped: a reservation", cluster.skep(*upgrade[:-2], **self.options).stderr)
        self.assertEqual((hosts.events(), self.states()), (["other install", "n1 install"], ["ready"] * 3))

    def test_an_upgrade_refuses_before_it_changes_a_host(self):
        hosts, upgrade = self.hosts, self.old_hosts()
        older = make_packages(f"{self.folder}/older", "0.0.0", self.cluster_version - 1)
        self.fails(USAGE, *upgrade, "--packages", older, says="cannot downgrade to 0.0.0", **self.options)
        self.fails(USAGE, *upgrade, "--ssh", "n9=other", says="no scheduler, node or connected gateway is named n9", **self.options)
        self.fails(FAILED, *upgrade[:4], says="n2: failed: .*No route.*--ssh n2=", **self.options)
        self.fails(FAILED, *upgrade, "--ssh", "n1=s2", says="agent.yaml on s2 is not that of n1", **self.options)
        hosts.put("s2", "password")
        self.fails(FAILED, *upgrade, says="s2: failed: .*allow sudo without a password", **self.options)
        self.assertEqual(hosts.events(), [])

    # -- cluster up --

    def new_token(self):
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", "alice", "--grant", "root@cluster").stdout.decode()
        write(f"{self.hosts.folder}/cluster/token", token)

    def new_hosts(self):
        """Empty hosts, whose skep host init hands out the running cluster."""
        cluster, folder = self.cluster, f"{self.hosts.folder}/cluster"
        self.new_token()
        for name in SCHEDULERS + NODES:
            self.hosts.add(name)
            shutil.copy(self.config(name), f"{folder}/{name}.yaml")
        ca, ca_key, key = (read(self.file_of(name)) for name in ("ca", "ca_key", "cluster_key"))
        write(f"{folder}/recovery", json.dumps({"format": "skep-recovery-v1", "cluster": "dev", "scheduler": cluster.address("s1"),
                                                "emergency_users": ["safe-1"], "ca_cert": ca, "ca_key": ca_key, "cluster_key": key}))
        self.hosts.environ["SKEP_CONTEXTS"] = f"{self.folder}/config/contexts.yaml"
        return ["cluster", "up", "dev", "--root", "alice", "--packages", self.packages], key

    def test_up_refuses_a_timer_without_its_key_and_tells_the_cluster_of_the_others(self):
        cluster, hosts = self.cluster, self.hosts
        for name in SCHEDULERS:
            hosts.add(name, self.build, scheduler=self.config(name))
        # The timer's user has joined already.
        hosts.put("s1", "var/lib/skep/exercise/.config/skep/contexts.yaml", " ".join(map(cluster.address, SCHEDULERS)))
        hosts.put("s1", "var/lib/skep/exercise/.config/skep/user.pem")

        def up(exercises):
            write(f"{self.folder}/dev.yaml", f"cluster: dev\nhosts: {{schedulers: [s1, s2, s3], web: []}}\nexercises: {exercises}\n")
            return "cluster", "up", "dev.yaml", "--packages", self.packages, "--no-test"

        def scheduled():
            return {row["name"]: (row["state"], row["due_ms"] > 0) for row in cluster.rows("exercise", "list") if row.get("scheduled")}

        self.fails(FAILED, *up("[restore-backup]"), says=r"could not open a backup: .*\[--cluster-key, FILE\].*exercise-timer.s1", **self.options)
        self.assertEqual((scheduled(), os.listdir(f"{hosts.folder}/s1/etc/skep")), ({}, ["scheduler.yaml"]))
        said = cluster.skep(*up("{restore-backup: [--cluster-key, /etc/key], quorum-lost: , zone-lost: }"), **self.options).stderr.decode()
        self.assertRegex(said, "zone-lost: warning: its timer could not run it now: .*no connected node has the label zone=a")
        self.assertEqual(scheduled(), dict.fromkeys(("restore-backup", "quorum-lost", "zone-lost"), ("never run", True)))
        cluster.skep(*up("[]"), "--prune", **self.options)
        self.assertEqual(scheduled(), {})

    def test_up_checks_all_hosts_first_and_adds_what_is_missing(self):
        cluster, hosts = self.cluster, self.hosts
        up, key = self.new_hosts()
        os.symlink("s1", f"{hosts.folder}/alias")
        # The real nodes have their names already, so the stand-ins join as the hosts of stopped nodes.
        for node in ("n1", "n2"):
            cluster.kill(node)
            self.addCleanup(cluster.restart, node)
        wait_for(lambda: "ready" not in self.states()[:2], "two absent nodes")
        everything = [*up, "--schedulers", "s1,admin@s2,s3", "--agents", "n1,n2=alias"]
        for bad in ("-oProxyCommand=x", "a;b", "$(id)", "s1,,s2", "s1:22", "s1,s1"):
            self.fails(USAGE, *up, f"--schedulers={bad}", says="--schedulers: ", **self.options)
        hosts.put("s3", "down")
        hosts.put("n1", "password")
        self.fails(FAILED, *everything, says="(?s)(?=.*s3: failed)(?=.*n1: failed).*no host was changed", **self.options)
        hosts.drop("s3", "down")
        hosts.drop("n1", "password")
        self.assertEqual(self.actions(*everything, "--plan"), [
            ("s1", "install, add build tools, bootstrap, join as agent"), ("s2", "install, join as scheduler"), ("s3", "install, join as scheduler"),
            ("n1", "install, add build tools, join as agent")])
        self.assertEqual(self.actions(*everything, "--plan", "--no-build-tools")[-1], ("n1", "install, join as agent"))
        self.assertEqual(hosts.events(), [])

        write(f"{hosts.folder}/local/micromamba", "#!/bin/sh\necho 2.0\n")
        hosts.environ.pop("MAMBA_EXE", None)
        hosts.put("n1", "offline")
        hosts.put("n1", "problems", "no landlock")
        self.fails(FAILED, *everything, says="n1: failed: no landlock", **self.options)
        self.assertEqual(sorted(hosts.events()), ["n1 install", "s1 install", "s2 install", "s3 install"])
        hosts.drop("n1", "problems")
        hosts.put("n1", "fail-join")
        self.fails(FAILED, *everything, says="(?s)n1: warning: could not install npm skopeo;.*n1: failed: join has failed", **self.options)
        tools = ("usr/bin/npm", "usr/bin/skopeo", "usr/local/bin/micromamba")
        self.assertEqual([[os.access(f"{hosts.folder}/{host}/{tool}", os.X_OK) for tool in tools] for host in ("s1", "n1", "s2")],
                         [[True] * 3, [False, False, True], [False] * 3])
        events = hosts.events()
        self.assertEqual((events[:3], sorted(events[3:])), (["s1 init s1", "s2 join s2", "s3 join s3"], ["n1 join n1", "s1 join n2"]))
        self.assertEqual(os.stat(f"{self.folder}/dev.recovery").st_mode & 0o777, 0o600)
        self.assertEqual(read(f"{hosts.folder}/s3/etc/skep/cluster.key"), key)
        self.assertRegex(read(f"{hosts.folder}/s3/token"), r"^skep-join-\S+\n$")
        self.assertNotRegex(hosts.ssh_arguments(), f"skep-join-v|{re.escape(key.split()[-1])}")

        hosts.drop("n1", "fail-join")
        cluster.deploy_python("fails", "def handle(_): raise ValueError", retries="{max: 0}")
        dead = cluster.skep("spawn", "fails", "--data", "").stdout.decode().strip()
        wait_for(lambda: cluster.rows("alerts"), "a dead letter raises an alert")
        said = cluster.skep(*up, "--schedulers", "s1,s2,s3", "--agents", "n1", **self.options).stderr
        self.assertRegex(said, rb"dev: alerts: \d, such as \w+.*; see skep alerts")
        cluster.skep("dead", "purge", dead, "--yes")
        cluster.skep("function", "delete", "fails", "--yes")
        self.assertEqual(hosts.events(), ["n1 join n1"])
        self.assertIn(b"test call succeeded", said)
        self.assertEqual(len(re.findall(r":\d+", read(hosts.environ["SKEP_CONTEXTS"]))), 3)
        self.fails(FAILED, *up, "--agents", "n3", says="another machine is the agent n3", **self.options)

        cluster.deploy_example("wordcount")
        lost, new = (tempfile.mkdtemp(dir=cluster.folder) for _ in range(2))
        cluster.skep("backup", "schedule", f"file:{lost}", "--every", "10m", "--keep", "500")
        cluster.skep("backup", "create", "saved", **self.options)
        cluster.skep("backup", "unschedule", "--yes")
        cluster.skep("function", "delete", "wordcount", "--yes")
        cluster.skep(*up, "--schedulers", "s1", "--restore", "saved", "--backups", f"file:{new}", "--no-test", **self.options)
        self.assertLessEqual({"to": f"file:{new}", "every_ms": 600000, "keep": 500}.items(), cluster.rows("backup", "schedule")[0].items())
        cluster.skep("function", "delete", "wordcount", "--yes")

        # Without a context, the names are known only once a scheduler has given one.
        self.new_token()
        os.unlink(hosts.environ["SKEP_CONTEXTS"])
        self.fails(FAILED, *up, "--schedulers", "s1", "--agents", "n3", says="another machine is the agent n3", **self.options)
        self.assertEqual(hosts.events(), ["n3 install", "s1 init s1"])
