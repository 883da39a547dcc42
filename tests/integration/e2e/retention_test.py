"""Inputs and outputs are gone after retention.payloads, everywhere, and skep retention verify finds what is not."""

import glob
import json
import os
import re
import shutil
import signal
import unittest

from cluster import DONE, FAILED, USAGE, ClusterCase, wait_for
from disk import files_holding

TEXT = "patient-7f3a-has-measles"
PRINTS = """
def handle(p):
    print(p[:40], flush=True)
    return p
"""
SCHEDULERS = ("s1", "s2", "s3")
PATIENCE = 120


def read(path: str, size: int = -1) -> bytes:
    try:
        with open(path, "rb") as f:
            return f.read(size)
    except FileNotFoundError:
        return b""


class Retention(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @property
    def backups(self) -> str:
        return os.path.join(self.cluster.folder, "backups")

    def schedule_backups(self) -> None:
        cluster = self.cluster
        os.makedirs(self.backups)
        for name in SCHEDULERS:
            with open(os.path.join(cluster.data, name, "config.yaml"), "a", encoding="utf-8") as f:
                f.write(f'backup: {{every: 24h, to: "file:{self.backups}"}}\n')
            cluster.kill(name)
        for name in SCHEDULERS:
            cluster.restart(name)
        wait_for(lambda: glob.glob(f"{self.backups}/dev-*.since-*"), "a backup with invocations", PATIENCE)

    def below(self, daemon: str, pattern: str) -> list[str]:
        return glob.glob(os.path.join(self.cluster.data, daemon, "data", pattern))

    def logged(self) -> bool:
        """Logs are encrypted, so a search of the files does not tell."""
        return TEXT.encode() in self.cluster.skep("logs", "prints").stdout

    def holding(self, text: str) -> list[str]:
        """Among all files of all daemons, their own logs too."""
        return files_holding(self.cluster.data, text)

    def findings(self) -> set[tuple[str, str, str]]:
        """What is not ok, which the exit code tells, too."""
        answer = self.cluster.skep("retention", "verify", "-o", "json", check=False)
        found = {(r["where"], r["verdict"], os.path.basename(r["what"])) for r in json.loads(answer.stdout) if r["verdict"] != "ok"}
        self.assertEqual(answer.returncode, FAILED if found else DONE, answer.stderr)
        return found

    def good_survey(self) -> list[dict[str, object]]:
        """Surveys follow each other, and a busy machine or an election spoils some."""
        rows: list[dict[str, object]] = self.cluster.rows("retention", "status")
        return rows if all(r["verdict"] == "ok" for r in rows) else []

    def alerts(self) -> list[dict[str, object]]:
        return [row for row in self.cluster.rows("alerts", check=False) if row["kind"] == "kept_too_long"]

    def copy(self, daemon: str, pattern: str) -> bytes:
        """All of those files, without the zeros at their ends, one behind the other as a careless tool would keep them."""
        parts = (read(path, 1 << 16).rstrip(b"\0") for path in self.below(daemon, pattern))
        return b"".join(part + bytes(16 - len(part) % 8) for part in parts)

    def spawn_and_shorten(self) -> list[str]:
        """Returns the files that the invocations have made."""
        cluster = self.cluster
        cluster.deploy_python("prints", PRINTS, scaling="{min: 1}")
        ids = [cluster.skep("spawn", "prints", "--ttl", "160h", "--data", json.dumps(TEXT * times)).stdout.decode().strip()
               for times in (1, 1000)]
        for invocation in ids:
            self.assertIn(TEXT.encode(), cluster.skep("result", invocation, "--wait").stdout)
        cluster.skep("spawn", "prints", "--delay", "100h", "--data", json.dumps(TEXT))
        wait_for(self.logged, "the function's log has the text")
        payloads = self.below("s*", "payloads/*/*")
        self.assertTrue(payloads)
        self.schedule_backups()
        cluster.skep("setting", "set", "retention.payloads", "10s")
        return payloads + self.below("s*", "raft/[0-9]*")

    def copies_with_markers(self) -> dict[tuple[str, str], bytes]:
        """Files of the moment at which each has a marker. Those of the schedulers are sealed."""
        cluster = self.cluster
        wait_for(lambda: b"skep-marker-" in self.copy("n1", "ended/*.log"), "the node has a marker", PATIENCE)
        copies = {("n1", "old-logs"): self.copy("n1", "ended/*.log"), ("s1", "old-segments"): b""}
        index = cluster.metric("skep_raft_commit_index", cluster.elected())
        seen = set(self.below("n1", "ended/*.log"))

        def snapshot() -> bytes:
            copies["s1", "old-segments"] += self.copy("s1", "raft/[0-9o]*")
            later = [p for p in self.below("s2", "raft/snapshot-*[0-9]") if int(os.path.basename(p).split("-")[2]) > index]
            return read(later[0]) if later and len(set(self.below("n1", "ended/*.log")) - seen) >= 2 else b""

        copies["s2", "old-snapshot"] = wait_for(snapshot, "further markers, and a later snapshot", PATIENCE)
        return copies

    def test_all_goes_in_time_and_a_copy_is_found(self) -> None:
        cluster = self.cluster
        files = self.spawn_and_shorten()
        self.fails(USAGE, "spawn", "prints", "--delay", "1m", says="retention.payloads is 10s")
        copies = self.copies_with_markers()

        wait_for(lambda: not cluster.rows("invocation", "list"), "the state forgets, and shows no marker", PATIENCE)
        wait_for(lambda: not any(map(os.path.exists, files)), "payload files and segments go", PATIENCE)
        wait_for(lambda: not glob.glob(f"{self.backups}/*.since-*"), "backups with invocations go", PATIENCE)
        wait_for(lambda: not self.logged() and not self.holding(TEXT), "the text is nowhere", PATIENCE)
        wait_for(lambda: not self.findings(), "the survey agrees", PATIENCE)
        rows = wait_for(self.good_survey, "the last survey is good", PATIENCE)
        self.assertEqual({r["where"] for r in rows}, {"agent/n1", *(f"scheduler/{name}" for name in SCHEDULERS)})
        self.assertEqual({r["kind"] for r in rows},
                         {"invocations", "messages", "log", "snapshots", "payloads", "files", "backups", "results", "logs"})
        for path in (glob.glob(f"{self.backups}/*.no-payloads.*")[0], max(glob.glob(f"{self.backups}/*[0-9].skepbackup"))):
            said = cluster.rows("backup", "verify", path, "--cluster-key", f"{cluster.data}/cluster.key")[0]
            self.assertEqual([said[key] for key in ("functions", "done", "payloads")], [1, 0, 0])

        for (daemon, name), data in copies.items():
            os.makedirs(os.path.join(cluster.data, daemon, "data", "kept"))
            with open(os.path.join(cluster.data, daemon, "data", "kept", name), "wb") as f:
                f.write(data)
        wanted = {("agent/n1", "marker", "old-logs"), ("scheduler/s1", "marker", "old-segments"), ("scheduler/s2", "marker", "old-snapshot")}
        wait_for(lambda: self.findings() == wanted, "each copy is found", PATIENCE)
        named = re.compile(b"a tracer record is stored past the retention limit: agent/n1: .*/kept/old-logs")
        told = wait_for(lambda: named.search((r := cluster.skep("retention", "verify", check=False)).stderr) and r, "the first is named", PATIENCE)
        self.assertEqual(told.returncode, FAILED)
        wait_for(lambda: self.alerts() and cluster.metric("skep_retention_found", cluster.elected()) == 3, "the alert and the metric", PATIENCE)

        for daemon, _ in copies:
            shutil.rmtree(os.path.join(cluster.data, daemon, "data", "kept"))
        wait_for(lambda: not self.alerts(), "the alert ends by itself", PATIENCE)
        wait_for(lambda: {"OK", "FAILED"} <= {r["code"] for r in cluster.rows("audit", "list") if r["action"] == "retention.survey"},
                 "the audit log has both outcomes", PATIENCE)
        self.assertEqual({r["action"] for r in cluster.rows("audit", "list") if "marker" in r["action"] + r["who"]}, {"retention.marker"})
        cluster.kill("n1", signal.SIGTERM)
        wait_for(lambda: self.findings() == {("agent/n1", "unknown", "it is not connected")}, "who is away proves nothing", PATIENCE)
        cluster.restart("n1")
        wait_for(lambda: not self.findings(), "it is back", PATIENCE)


if __name__ == "__main__":
    unittest.main()
