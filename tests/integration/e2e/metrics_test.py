"""The metrics of all daemons in one text, as the leader gathers them."""

import os
import re
import signal
import subprocess

from cluster import DONE, FAILED, USAGE, ClusterCase, wait_for

DAEMONS = {"s1", "s2", "s3", "n1", "n2"}
CODE = "def handle(payload):\n    return 1 / len(payload)\n"


def ups(text: str) -> dict[str, int]:
    return {name: int(up) for name, up in re.findall(r'^skep_daemon_up\{daemon="(\w+)",role="\w+"\} (\d)$', text, re.M)}


class Metrics(ClusterCase):
    SCHEDULERS = 3

    def gathered(self, *part: str) -> str:
        return self.cluster.skep("metrics", "--all", *part).stdout.decode()

    def whole(self) -> str:
        return wait_for(lambda: ups(text := self.gathered()) == dict.fromkeys(DAEMONS, 1) and text, "all daemons answer")

    def test_each_family_stands_once_with_the_series_of_all_daemons(self) -> None:
        text = self.whole()
        families = re.findall(r"^# TYPE (\w+) ", text, re.M)
        self.assertEqual(len(families), len(set(families)))
        self.assertEqual(set(re.findall(r'^skep_link_connections\{daemon="(\w+)"', text, re.M)), DAEMONS)
        self.assertEqual([line for line in text.splitlines() if line[0] != "#" and 'daemon="' not in line], ["skep_daemons_left_out 0"])
        millis, cores = (float(re.search(rf'^skep_agent_cpu_capacity_{unit}\{{daemon="n1".* (\S+)$', text, re.M)[1]) for unit in ("millis", "cores"))
        self.assertEqual(millis / 1000, cores)

    def test_calls_are_counted_by_function(self) -> None:
        self.cluster.deploy_python("divide", CODE)

        def counted() -> bool:  # A new leader begins at 0.
            self.cluster.skep("call", "divide", "--data", '"a"', check=False)
            self.cluster.skep("call", "divide", "--data", '""', check=False)
            text = self.gathered()
            return all(re.search(rf'^skep_function_{name}\{{daemon="s\d",role="scheduler",function="divide"{more}\}} [1-9]', text, re.M) for name, more in (
                ("calls_total", ',outcome="ok"'), ("calls_total", ',outcome="failed"'), ("duration_seconds_bucket", r',le="\+Inf"'), ("instances", "")))

        wait_for(counted, "both calls are counted")

    def test_a_quota_limits_a_namespace_and_is_shown(self) -> None:
        cluster = self.cluster
        cluster.skep("namespace", "create", "lab")
        cluster.skep("setting", "set", "namespace.lab.cpu", "0.25")
        settings = {"runtime": "python", "handler": "main.py:handle", "scaling": "{min: 3}"}
        refused = cluster.deploy_files("lab/work", {"main.py": CODE}, check=False, resources="{cpu: 300m, memory: 64Mi}", **settings)
        self.assertIn("the quota namespace.lab.cpu is 250m, and one instance requests 300m", refused.stderr.decode())
        cluster.deploy_files("lab/work", {"main.py": CODE}, check=False, resources="{cpu: 100m, memory: 64Mi}", **settings)
        wait_for(lambda: any(row.get("kind") == "quota" for row in cluster.rows("why", "lab/work")), "the third instance waits")
        wait_for(lambda: cluster.rows("namespace", "show", "lab")[0]["cpu_reserved_millis"] == 200, "two instances")
        wait_for(lambda: re.search(r'^skep_namespace_quota_cpus\{.*namespace="lab"\} 0.25$', self.gathered(), re.M), "the metric")
        cluster.skep("function", "delete", "lab/work", "--yes")

    def test_each_daemon_is_in_one_part(self) -> None:
        self.whole()
        parts = [ups(self.gathered(f"{part}/3")) for part in (1, 2, 3)]
        self.assertEqual(sorted(name for part in parts for name in part), sorted(DAEMONS))
        self.assertLessEqual({"s1", "s2", "s3"}, set(parts[0]))
        for bad in ("0/3", "4/3", "1/1001", "1/", "/3", "1/2/3", "n1", "+1/3"):
            self.fails(USAGE, "metrics", "--all", bad, says="a part is written as 2/8")

    def test_all_is_a_name_like_any_other(self) -> None:
        self.fails(FAILED, "metrics", "all", says="no scheduler or connected node is named all")

    def test_who_is_silent_is_told_of_and_holds_up_nobody_for_long(self) -> None:
        self.whole()
        pid = self.cluster.pid("n2")
        os.kill(pid, signal.SIGSTOP)
        try:
            askers = [self.cluster.start_skep("metrics", "--all", stdout=subprocess.PIPE, stderr=subprocess.PIPE) for _ in range(2)]
            answers = [asker.communicate() for asker in askers]
        finally:
            os.kill(pid, signal.SIGCONT)
        for asker, (out, error) in zip(askers, answers):
            self.assertEqual(asker.returncode, DONE, error)
            self.assertEqual(ups(out.decode())["n2"], 0)
            self.assertEqual(out.count(b'daemon="n2"'), 1)
            self.assertIn(b"skep_raft_leader{", out)
        self.whole()
