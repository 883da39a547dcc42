"""skep evidence export as an auditor, and its verification without a cluster."""

import hashlib
import json
import os
import shutil
from pathlib import Path

from cluster import DENIED, DONE, FAILED, USAGE, ClusterCase, run, wait_for

MARKERS = {name: f"{name}-marker-5f1c" for name in ("code", "input", "log", "secret", "env", "crash")}
HANDLER = f"""
def handle(payload):
    print("{MARKERS['log']}")
    return payload + b"{MARKERS['code']}"
"""


class Evidence(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        c = cls.cluster
        cls.home = Path(c.folder)
        cls.users = {}
        for name, grant in ("audrey", "auditor@cluster"), ("dave", "developer@default"):
            cls.users[name] = {**c.environ, "SKEP_CONTEXTS": str(cls.home / name / "contexts.yaml")}
            token = c.skep("ca", "token", "--role", "user", "--name", name, "--grant", grant).stdout
            c.skep("join", "--token-file", "-", "--name", name, input=token, env=cls.users[name])
        c.skep("secret", "set", "db", "--file", "-", input=MARKERS["secret"].encode())
        c.deploy_python("greet", HANDLER, secrets="[db]", env=f"{{GREETING: {MARKERS['env']}}}")
        c.skep("result", c.skep("spawn", "greet", "--data", MARKERS["input"]).stdout.decode().strip(), "--wait")
        cls.api_token = c.skep("token", "create", "ci", "--role", "viewer", "--in", "default").stdout.strip()
        for name, login in ("open", "none"), ("closed", "token"):
            c.deploy_python(name, HANDLER, web=f"{{login: {login}}}", resources="{cpu: 100m, memory: 64Mi}")
        c.skep("domain", "add", "www.shop.test")
        cls.export = cls.home / "export"
        cls.made, = c.rows("evidence", "export", "--to", cls.export, env=cls.users["audrey"])
        cls.index = json.loads((cls.export / "index.json").read_text())
        cls.ca, = (cls.home / "audrey").rglob("ca.crt")
        cls.offline = {**c.environ, "SKEP_CONTEXTS": str(cls.home / "none.yaml")}

    def records(self, path):
        return [json.loads(line) for line in path.read_text().splitlines()]

    def refused(self, directory, says=None):
        self.fails(FAILED, "evidence", "verify", directory, "--ca", self.ca, env=self.offline, says=says)

    def copy(self):
        self.addCleanup(shutil.rmtree, self.home / "copy")
        return shutil.copytree(self.export, self.home / "copy")

    def test_it_verifies_offline_and_with_other_tools(self):
        checked, = self.cluster.rows("evidence", "verify", self.export, "--ca", self.ca, env=self.offline)
        self.assertEqual((checked["by"], checked["sha256"]), ("user/audrey", hashlib.sha256((self.export / "SHA256SUMS").read_bytes()).hexdigest()))
        self.cluster.skep("audit", "verify", self.export / "audit", "--ca", self.ca, env=self.offline)
        for directory in self.export, self.export / "audit":
            self.assertEqual(run(["sha256sum", "--strict", "-c", "SHA256SUMS"], cwd=directory).returncode, DONE)

    def test_an_auditor_reads_every_source_and_the_index_names_the_gaps(self):
        states = {file["file"]: file["state"] for file in self.index["files"]}
        self.assertNotIn("unreadable", states.values())
        for name, state in states.items():
            self.assertEqual((self.export / name).exists(), state == "written", name)
        gaps = {gap["file"] for gap in self.index["gaps"]}
        self.assertLessEqual({"backups.json", "exercises.json", "sso.json", "scans.jsonl", "reviews.jsonl", "audit/records.jsonl"}, gaps)
        self.assertFalse({"keys.json", "cluster.json", "reviews.json", "isolation.jsonl", "alerts.jsonl"} & gaps)
        self.assertEqual(self.made["gaps"], len(self.index["gaps"]))
        recovery, = (control for control in self.index["controls"] if control["control"] == "164.308(a)(7)")
        self.assertIn("no scheduled backups are configured", json.dumps(recovery["gaps"]))
        self.assertRegex((self.export / "index.md").read_text(), r"(?s)not a certification.*no scheduled backups.*\| CC6\.1 \|")
        self.assertIn(("audrey", "auditor"), [(row["user"], row["role"]) for row in json.loads((self.export / "bindings.json").read_text())])
        self.assertIn(("function.deploy", "greet"), [(r["action"], r["object"]) for r in self.records(self.export / "changes.jsonl")])
        self.assertEqual(self.records(self.export / "isolation.jsonl")[-1]["action"], "isolation.summary")

    def test_an_exercise_that_has_not_passed_is_a_gap(self):
        c = self.cluster
        c.skep("exercise", "run", "zone-lost", check=False)
        self.addCleanup(c.skep, "exercise", "forget", "zone-lost")
        c.skep("evidence", "export", "--to", self.home / "exercised")
        self.assertEqual([row["verdict"] for row in json.loads((self.home / "exercised/exercises.json").read_text())], ["refused"])
        self.assertRegex((self.home / "exercised/index.md").read_text(), "an exercise has not passed")

    def test_a_check_that_is_not_recent_and_an_alert_are_gaps(self):
        c = self.cluster
        c.skep("vuln", "scan", "--", "sh", "-c", """echo '{"results": []}'""")
        for key, value in ("vuln.scan_every", "1ms"), ("isolation.interval", "0s"):
            c.skep("setting", "set", key, value)
            self.addCleanup(c.skep, "setting", "set", key, "")
        wait_for(lambda: "vuln_scan_old" in [row["kind"] for row in c.rows("alerts")], "the alert")
        c.skep("evidence", "export", "--to", self.home / "late")
        gaps = json.dumps(json.loads((self.home / "late/index.json").read_text())["gaps"])
        self.assertRegex(gaps, "isolation checks recently")
        self.assertRegex(gaps, "vuln_scan_old")

    def test_it_lists_public_functions_and_domains(self):
        functions, domains = (json.loads((self.export / name).read_text()) for name in ("functions.json", "domains.json"))
        self.assertEqual({row["name"]: row.get("public") for row in functions}, {"greet": None, "open": True, "closed": False})
        self.assertEqual([(row["name"], row["namespace"]) for row in domains], [("www.shop.test", "default")])
        self.assertIn(("domain.add", "www.shop.test"), [(r["action"], r["object"]) for r in self.records(self.export / "changes.jsonl")])

    def test_it_holds_no_data_of_functions_even_if_root_exports(self):
        self.cluster.deploy_python("broken", f"raise SystemExit('{MARKERS['crash']}')")
        self.cluster.skep("spawn", "broken")
        wait_for(lambda: MARKERS["crash"] in json.dumps(self.cluster.rows("alerts")), "an alert quotes the function", 60)
        self.cluster.skep("evidence", "export", "--to", self.home / "of-root")
        self.assertIn("start_fails", (self.home / "of-root/alerts.json").read_text())
        for path in filter(Path.is_file, (self.home / "of-root").rglob("*")):
            self.assertEqual(path.stat().st_mode & 0o077, 0, path)
            for marker in (*map(str.encode, MARKERS.values()), self.api_token, b"PRIVATE KEY"):
                self.assertNotIn(marker, path.read_bytes(), path)

    def test_a_changed_byte_in_any_file_fails(self):
        copy = self.copy()
        for path in filter(Path.is_file, copy.rglob("*")):
            content = path.read_bytes()
            middle = len(content) // 2
            path.write_bytes(content[:middle] + bytes([content[middle] ^ 1]) + content[middle + 1:] if content else b"\n")
            self.refused(copy)
            path.write_bytes(content)
        self.cluster.skep("evidence", "verify", copy, "--ca", self.ca, env=self.offline)

    def test_recomputed_checksums_hide_nothing(self):
        def recompute(directory):
            names = sorted(path.name for path in directory.iterdir() if path.is_file() and path.name != "SHA256SUMS")
            (directory / "SHA256SUMS").write_bytes(run(["sha256sum", *names], cwd=directory).stdout)

        copy = self.copy()
        (copy / "users.json").write_text("[]\n")
        recompute(copy)
        self.refused(copy, "no record of its checksum")
        digests = [hashlib.sha256((each / "SHA256SUMS").read_bytes()).hexdigest() for each in (self.export, copy)]
        (copy / "audit/records.jsonl").write_text((self.export / "audit/records.jsonl").read_text().replace(*digests))
        recompute(copy / "audit")
        self.refused(copy, "records.jsonl")
        shutil.copytree(self.export, copy, dirs_exist_ok=True)
        (copy / "audit/note").write_text("added")
        recompute(copy / "audit")
        self.refused(copy, "files were added")

    def test_missing_and_added_files_fail(self):
        copy = self.copy()
        for name in "users.json", "SHA256SUMS", "audit/export.skephead", "audit":
            (copy / name).rename(self.home / "aside")
            self.refused(copy, "is missing")
            (self.home / "aside").rename(copy / name)
        (copy / ".hidden").touch()
        self.refused(copy, ".hidden: is not listed")

    def test_the_period_selects_the_records(self):
        self.cluster.skep("evidence", "export", "--to", self.home / "past", "--until", "24h")
        index = json.loads((self.home / "past/index.json").read_text())
        self.assertEqual((index["until_ms"] - index["since_ms"], index["last_record"]), (365 * 24 * 3600 * 1000, 0))
        self.assertEqual(self.records(self.home / "past/changes.jsonl"), [])

    def test_repeated_exports_are_each_recorded(self):
        for _ in range(10):
            self.cluster.skep("evidence", "export", "--to", self.home / "again", env=self.users["audrey"])
            shutil.rmtree(self.home / "again")

    def test_a_refused_export_leaves_nothing(self):
        self.fails(DENIED, "evidence", "export", "--to", self.home / "refused", env=self.users["dave"], says="audit.read")
        self.fails(USAGE, "evidence", "export", "--to", self.home / "refused", "--since", "1h", "--until", "2h", says="--since")
        self.assertFalse(os.path.exists(self.home / "refused"))
        self.assertNotEqual(self.cluster.skep("evidence", "export", "--to", self.export, check=False).returncode, DONE)
        self.cluster.skep("evidence", "verify", self.export)

    def test_each_list_of_ca_list_is_one_document(self):
        self.assertIn("audrey", [row["name"] for row in self.cluster.rows("ca", "list", "tokens")])
        self.assertEqual(self.cluster.rows("ca", "list", "revoked"), [])
        both = b"".join(self.cluster.skep("ca", "list", each, "-o", "json").stdout for each in ("tokens", "revoked"))
        self.assertEqual(self.cluster.skep("ca", "list", "-o", "json").stdout, both)
        self.fails(USAGE, "ca", "list", "other", says="tokens, revoked")
