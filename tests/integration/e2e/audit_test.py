"""The audit log on a real cluster: what it records, its export, its files, and what stops without them."""

import glob
import hashlib
import json
import os
import shutil
import signal
from typing import Any

from cluster import DENIED, DONE, FAILED, UNREACHABLE, USAGE, ClusterCase, wait_for

NAMES = ("s1", "s2", "s3")
MARKER = "marker-7f3a9c"
CODE = "def handle(data):\n    print('said', data)\n    return data\n"


def read(path: str) -> bytes:
    with open(path, "rb") as f:
        return f.read()


class Audit(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1
    heads = ""
    bob: dict[str, str] = {}

    @classmethod
    def prepare(cls) -> None:
        cluster = cls.cluster
        cls.heads = os.path.join(cluster.folder, "backups")
        os.makedirs(cls.heads)
        for name in NAMES:
            with open(os.path.join(cluster.data, name, "config.yaml"), "a", encoding="utf-8") as f:
                f.write(f'backup: {{every: 48h, to: "file:{cls.heads}"}}\nlog: {{level: debug}}\n')
            cluster.kill(name, signal.SIGTERM)
            cluster.restart(name)
        wait_for(lambda: [row["connected"] for row in cluster.status()] == [True] * 3 and cluster.leader(), "a leader of all three")
        cluster.skep("setting", "set", "audit.sign_every", "1s")
        cluster.deploy_python("echo", CODE, env=f"{{COLOR: {MARKER}-variable}}")
        token = cluster.skep("ca", "token", "--role", "user", "--name", "bob", "--grant", "invoker@default").stdout
        cls.bob = {**cluster.environ, "SKEP_CONTEXTS": os.path.join(cluster.folder, "bob", "contexts.yaml")}
        cluster.skep("join", "--token-file", "-", "--name", "bob", input=token, env=cls.bob)

    def spawned_by_bob(self, data: str = "x") -> str:
        invocation: str = self.cluster.skep("spawn", "echo", "--data", data, env=self.bob).stdout.decode().strip()
        self.cluster.skep("result", invocation, "--wait", env=self.bob)
        return invocation

    def listed(self, *options: str) -> list[tuple[Any, ...]]:
        return [(r["who"], r["action"], r["object"], r["code"]) for r in self.cluster.rows("audit", "list", *options)]

    def export(self, name: str) -> str:
        folder = os.path.join(self.cluster.folder, name)
        self.cluster.skep("audit", "export", "--to", folder)
        return folder

    def folder(self, scheduler: str) -> str:
        return os.path.join(self.cluster.data, scheduler, "data", "audit")

    def files(self, scheduler: str) -> set[str]:
        return {os.path.basename(p) for p in glob.glob(f"{self.folder(scheduler)}/*") if "." not in os.path.basename(p)}

    def stored_everywhere(self) -> set[str]:
        """Waits until all records so far are in the files of all schedulers."""
        number = self.cluster.rows("audit", "list")[-1]["number"]

        def common() -> set[str]:
            names = set.intersection(*(self.files(name) for name in NAMES))
            spans = [[int(n) for n in name.split("-")[:2]] for name in names]
            kept = {n for first, last in spans for n in range(first, last + 1)}
            return names if kept >= set(range(1, number + 1)) else set()
        return wait_for(common, "all records in the files of all schedulers", 60)

    def test_changes_reads_calls_and_refusals_are_recorded(self) -> None:
        cluster = self.cluster
        invocation = self.spawned_by_bob()
        cluster.call("echo", "x", env=self.bob)
        self.fails(DENIED, "logs", "echo", env=self.bob)
        self.fails(DENIED, "audit", "list", env=self.bob, says="audit.read")
        cluster.skep("result", invocation)
        cluster.skep("logs", "echo")
        (root, action, _, code), = self.listed("--object", invocation)
        self.assertEqual((action, code), ("outcome_query", "OK"))
        self.assertLessEqual({(root, "function.deploy", "echo", "OK"), (root, "logs", "echo", "OK")}, set(self.listed("--object", "echo")))
        of_bob = set(self.listed("--user", "bob"))
        self.assertEqual({who for who, *_ in of_bob}, {"user/bob"})
        self.assertLessEqual({("spawn", "OK"), ("call", "OK"), ("outcome_query", "OK"), ("logs", "DENIED"), ("audit_get", "DENIED")},
                             {(action, code) for _, action, _, code in of_bob})
        record, = cluster.rows("audit", "list", "--object", invocation)
        self.assertRegex(f"{record['serial']} {record['address']}", r"^[0-9a-f]{16,} 127\.0\.0\.1:\d+$")
        self.assertEqual(self.listed("--since", "2999-01-01T00:00:00Z"), [])
        self.fails(USAGE, "setting", "set", "audit.keep", "1h", says="less than 720h")

    def test_an_export_is_checked_without_the_cluster(self) -> None:
        cluster = self.cluster
        heads = wait_for(lambda: glob.glob(f"{self.heads}/audit.*.skephead"), "a signed head beside the backups")
        folder = self.export("export")
        self.fails(FAILED, "audit", "export", "--to", folder, says="already contains an export")
        for head in heads:
            shutil.copy(head, folder)
        path = os.path.join(folder, "records.jsonl")
        lines = read(path).splitlines(keepends=True)
        self.assertEqual(json.loads(lines[1])["before"], hashlib.sha256(lines[0].rstrip()).hexdigest())
        offline = {**cluster.environ, "SKEP_CONTEXTS": os.path.join(cluster.folder, "none.yaml")}
        verify = ("audit", "verify", folder, "--ca", glob.glob(f"{cluster.data}/**/ca.crt", recursive=True)[0])
        whole, = cluster.rows(*verify, env=offline)
        self.assertEqual((whole["first"], whole["last"], whole["heads"]), (1, len(lines), len(heads) + 1))
        cluster.skep(*verify, "--until", "24h", env=offline)
        self.fails(FAILED, *verify, "--until", "2999-01-01T00:00:00Z", env=offline, says="must reach 2999-01-01")
        self.fails(USAGE, *verify, "--until", "soon", env=offline, says="--until")
        for changed, says in (([lines[0].replace(b'"who":"', b'"who":"x'), *lines[1:]], "record 1 .*was changed"),
                              (lines[:1] + lines[2:], "record 2 is missing"),
                              (lines[:2] + lines[1:], "record 2 appears twice"),
                              ([lines[0], lines[2], lines[1], *lines[3:]], "out of order"),
                              (lines[:-1], "the export is truncated")):
            with open(path, "wb") as f:
                f.writelines(changed)
            self.fails(FAILED, *verify, env=offline, says=says)
        number, newest = max((json.loads(read(head))["number"], head) for head in heads)
        with open(path, "wb") as f:
            f.writelines(lines[:number])
        shutil.copy(newest, os.path.join(folder, "export.skephead"))
        self.fails(FAILED, *verify, env=offline, says="export.skephead: it is the hourly head")

    def test_counts_and_files_outlast_a_stop_a_loss_and_damage(self) -> None:
        cluster = self.cluster
        names = self.stored_everywhere()
        leader = wait_for(cluster.leader, "a leader")
        self.fails(DENIED, "setting", "set", "audit.keep", "720h", env=self.bob)
        cluster.kill(leader, signal.SIGTERM)
        shutil.rmtree(self.folder(leader))
        cluster.restart(leader)
        wait_for(lambda: self.files(leader) >= names, "the files are back", 60)
        cluster.transfer(leader)
        wait_for(lambda: ("user/bob", "setting.set", "audit.keep", "DENIED") in self.listed("--user", "bob"), "the stopped leader's counts")
        oldest = os.path.join(self.folder(leader), min(names))
        self.assertNotIn(b"cluster.finalize", read(oldest))
        os.truncate(oldest, 100)
        self.assertIn(b"cluster.finalize", read(os.path.join(self.export("mended"), "records.jsonl")))
        if cluster.leader() == leader:
            self.assertTrue(os.path.exists(f"{oldest}.damaged"))

    def test_a_stale_backup_is_recorded_with_a_leader_and_without(self) -> None:
        cluster = self.cluster
        user = cluster.rows("whoami")[0]["user"]
        left = cluster.followers()[0]
        env = cluster.context("left", os.path.join(cluster.data, "user"), [left])

        def details() -> list[str]:
            return [r["detail"] for r in cluster.rows("audit", "list", "--user", user)
                    if (r["action"], r["code"]) == ("backup_get", "OK") and r["serial"] and r["address"]]

        def given(name: str) -> bool:
            """A scheduler refuses until it has fetched all code."""
            return bool(cluster.skep("backup", "create", os.path.join(cluster.folder, name), "--stale", env=env, check=False).returncode == DONE)
        wait_for(lambda: given("led"), "a backup through a follower")
        wait_for(details, "its record")
        others = [name for name in NAMES if name != left]
        for name in others:
            cluster.kill(name)
        try:
            wait_for(lambda: given("leaderless"), "a backup without a leader")
            self.assertRegex(cluster.log(left), f"level=warn.*a backup is given without a leader.*user={user} ")
            cluster.kill(left)
            cluster.restart(left)
        finally:
            for name in others:
                cluster.restart(name)
        wait_for(cluster.leader, "a leader")
        wait_for(lambda: any(d.startswith("given=") and d.endswith(f" by={left}") for d in details()), "the record")
        wait_for(lambda: not os.path.exists(os.path.join(self.folder(left), "owed.records")), "no record is owed")

    def test_without_its_files_only_reads_of_others_data_stop(self) -> None:
        cluster = self.cluster
        invocation = self.spawned_by_bob()
        self.stored_everywhere()
        for name in NAMES:
            os.rename(self.folder(name), f"{self.folder(name)}.away")
            os.symlink("nowhere", self.folder(name))
        try:
            wait_for(lambda: cluster.skep("result", invocation, check=False).returncode != DONE, "the read is refused")
            self.fails(UNREACHABLE, "logs", "echo", says="the audit log cannot be written")
            wait_for(lambda: "audit_unwritten" in str(cluster.rows("alerts")), "the alert")
            self.assertEqual(cluster.call("echo", "on", env=self.bob), b"on")
            self.spawned_by_bob()
            cluster.skep("setting", "set", "audit.keep", "8760h")
        finally:
            for name in NAMES:
                os.unlink(self.folder(name))
                os.rename(f"{self.folder(name)}.away", self.folder(name))
        wait_for(lambda: cluster.skep("result", invocation, check=False).returncode == DONE, "the read goes through again")
        self.assertIn(b'"object":"audit.keep","detail":"value=8760h"', read(os.path.join(self.export("again"), "records.jsonl")))

    def test_a_marker_in_what_users_send_is_in_no_record_log_or_metric(self) -> None:
        cluster = self.cluster
        payload = f"{MARKER}-input"
        cluster.call("echo", payload)
        cluster.skep("result", self.spawned_by_bob(payload))
        cluster.skep("logs", "echo")
        late = cluster.skep("spawn", "echo", "--data", payload * 2000, "--key", f"{MARKER}-key", "--delay", "1h").stdout.decode().strip()
        cluster.skep("cancel", late, "--reason", f"{MARKER}-reason")
        cluster.skep("secret", "set", "db", "--file", "-", input=f"{MARKER}-secret".encode())
        token = cluster.skep("token", "create", "ci", "--role", "invoker", "--in", "default", "--for", "1h").stdout.decode().strip()
        self.assertRegex(token, r"^skep_[0-9a-f]{64}$")
        texts = {"records": read(os.path.join(self.export("marked"), "records.jsonl")).decode()}
        for action in ("secret.set", "api_token.create", "invocation.cancel"):
            self.assertIn(action, texts["records"])
        for name in (*NAMES, *cluster.nodes()):
            texts[f"the log of {name}"] = cluster.log(name)
            texts[f"the metrics of {name}"] = cluster.skep("metrics", name).stdout.decode()
        self.assertIn("level=debug", texts["the log of s1"])
        hashes = [hashlib.sha256(text.encode()).hexdigest()[:16] for text in (payload, payload * 2000, f"{MARKER}-secret", token)]
        self.assertEqual([(where, word) for where, text in texts.items() for word in (MARKER, token[5:], *hashes) if word in text], [])
