"""skep vuln on a real cluster, with a script in the scanner's place."""

import json
import sys
from pathlib import Path

from cluster import DENIED, FAILED, USAGE, ClusterCase, wait_for

HOUR_MS = 3600 * 1000
HANDLER = "def handle(payload):\n    return b'code-marker'\n"
# Reports the packages libshed1 and Moth_Ball in the form that its first argument names.
SCANNER = """
import json, sys, tarfile
with tarfile.open(sys.argv[2]) as image, tarfile.open(fileobj=image.extractfile("layer.tar")) as layer:
    text = b"".join(layer.extractfile(entry).read() for entry in layer).decode()
assert "code-marker" not in text
found = [row for mark, *row in [("Package: libshed1", "CVE-2020-1", "libshed1", "deb", "Medium", "2"),
                                ("Package: libshed1", "CVE-2020-2", "libshed1", "deb", "Low", ""),
                                ("Name: moth-ball", "CVE-2020-3", "Moth_Ball", "python", "Low", "5")] if mark in text]
print(json.dumps({
    "trivy": {"SchemaVersion": 2, "Results": [
        {"Class": "os-pkgs" if kind == "deb" else "lang-pkgs", "Type": kind + "-pkg",
         "Vulnerabilities": [{"VulnerabilityID": cve, "PkgName": name, "Severity": level.upper(), "FixedVersion": fix}]}
        for cve, name, kind, level, fix in found]},
    "grype": {"matches": [
        {"vulnerability": {"id": "X" + cve, "severity": level, "fix": {"state": "fixed" if fix else "not-fixed", "versions": [fix]}},
         "relatedVulnerabilities": [{"id": cve}], "artifact": {"name": name, "type": kind}} for cve, name, kind, level, fix in found]},
}[sys.argv[1]]))
"""


def import_image(cluster, packages, files=None):
    """Imports the image `base` of Debian 12. packages: (name, source, version)."""
    root = Path(cluster.folder, f"root-{len(list(Path(cluster.folder).glob('root-*')))}")
    status = "".join(f"Package: {name}\nStatus: install ok installed\nSource: {source}\nVersion: {version}\n\n" for name, source, version in packages)
    for path, text in {"etc/os-release": 'ID=debian\nVERSION_ID="12"\n', "var/lib/dpkg/status": status, **(files or {})}.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    cluster.skep("image", "import", "base", root)


class Vulns(ClusterCase):
    AGENTS = 1

    def findings(self, *options, **how):
        return {row["id"]: row for row in self.cluster.rows("vuln", "list", *options, **how)}

    def alerts(self):
        return {row["alert"] for row in self.cluster.rows("alerts") if row["kind"].startswith("vuln")}

    def user(self, name, grant):
        c = self.cluster
        env = {**c.environ, "SKEP_CONTEXTS": str(Path(c.folder, name, "contexts.yaml"))}
        c.skep("join", "--token-file", "-", "--name", name, input=c.skep("ca", "token", "--role", "user", "--name", name, "--grant", grant).stdout, env=env)
        return env

    def test_conda_and_java_packages_make_a_scan_partial(self):
        c = self.cluster
        for name, path in ("science", "opt/conda/conda-meta/openssl-1.0.1.json"), ("java", "app/log4j-core-2.14.jar"):
            file = Path(c.folder, name, path)
            file.parent.mkdir(parents=True)
            file.write_text('{"name": "openssl", "version": "1.0.1"}')
            c.skep("image", "import", name, Path(c.folder, name))
            self.addCleanup(c.skep, "image", "delete", name, "--yes")
        c.skep("vuln", "scan", "--", "sh", "-c", """echo '{"results": []}'""")
        self.assertEqual({row["name"]: row["state"] for row in c.rows("vuln", "inventory") if row["name"] in ("science", "java")},
                         {"science": "partial", "java": "partial"})

    def test_a_finding_is_followed_from_the_first_scan_to_its_fix(self):
        c = self.cluster

        def scan(form, *options):
            return json.loads(c.skep("vuln", "scan", *options, "-o", "json", "--", sys.executable, "-c", SCANNER, form).stdout)[0]

        wait_for(lambda: any(row["kind"] == "node" and row["packages"] > 0 for row in c.rows("vuln", "inventory")), "the node's inventory")
        c.skep("namespace", "create", "shop")
        c.deploy_files("shop/f", {"main.py": HANDLER, "requirements.txt": "Moth_Ball[x]==4.0  # pinned\nother>=1\n"},
                       runtime="python", handler="main.py:handle")
        import_image(c, [("libshed1", "shed", "1")])
        self.assertEqual(self.alerts(), set())
        self.assertEqual({key: value for key, value in scan("trivy").items() if key != "scanner"},
                         {"inventories": 3, "open": 2, "overdue": 0, "closed": 0, "without_fix": 1, "without_inventory": 0})
        first = self.findings()
        self.assertEqual([(f["package"], f["namespace"], f["affects"], (f["due_ms"] - f["found_ms"]) // HOUR_MS) for f in first.values()],
                         [("shed", "", "image base", 720), ("moth-ball", "shop", "function shop/f", 2160)])

        self.assertEqual([f["package"] for f in c.rows("vuln", "show", "CVE-2020-3", "--in", "shop")], ["moth-ball"])
        self.fails(FAILED, "vuln", "show", "CVE-2020-3", "--in", "cluster", says="has no finding in cluster")

        outsider = self.user("olga", "developer@default")
        self.assertEqual(list(self.findings(env=outsider)), ["CVE-2020-1"])
        self.assertEqual(len(self.findings(env=self.user("sam", "viewer@shop"))), 2)
        self.assertEqual([row["kind"] for row in c.rows("vuln", "inventory", env=outsider)], ["image"])
        self.fails(DENIED, "vuln", "scan", "--", "true", env=outsider)
        self.fails(DENIED, "vuln", "rate", "CVE-2020-1", "low", "--reason", "mine", env=outsider)

        # Neither another scanner nor another image restarts a clock.
        import_image(c, [("libshed1", "shed", "1"), ("other", "other", "1")])
        exploited = Path(c.folder, "exploited.json")
        exploited.write_text('{"vulnerabilities": [{"cveID": "CVE-2020-3"}]}')
        scan("grype", "--exploited", exploited)
        self.assertEqual({cve: (f["found_ms"], f["severity"]) for cve, f in self.findings().items()},
                         {"CVE-2020-1": (first["CVE-2020-1"]["found_ms"], "medium"), "CVE-2020-3": (first["CVE-2020-3"]["found_ms"], "critical")})

        c.skep("setting", "set", "vuln.high", "1ms")
        c.skep("vuln", "rate", "XCVE-2020-1", "high", "--reason", "it parses uploads")
        c.skep("setting", "set", "vuln.scan_every", "1ms")
        wait_for(lambda: self.alerts() == {"vuln_overdue/cluster", "vuln_scan_old/cluster"}, "both alerts")
        self.assertEqual(c.metric_of("skep_vuln_findings", 'severity="high",state="overdue"'), 1)
        self.fails(USAGE, "vuln", "except", "CVE-2020-1", "--reason", "no end", says="--for")
        c.skep("vuln", "except", "CVE-2020-1", "--for", "14d", "--reason", "the fix breaks uploads")
        self.assertEqual(self.alerts(), {"vuln_scan_old/cluster"})
        self.assertEqual([(f["state"], f["exception_reason"]) for f in c.rows("vuln", "show", "CVE-2020-1")], [("excepted", "the fix breaks uploads")])
        self.assertIn("severity=high reason=it parses uploads", [row["detail"] for row in c.rows("audit", "list", "--action", "vuln.rate")])

        import_image(c, [("other", "other", "1")])
        for script, says in [("echo '{\"matches\": []}'; exit 1", "exit code 1"), ("echo '{\"results\": []}'; exit 1", "exit code 1"),
                             ("echo '{\"matches\": ['", "not valid JSON"), ("echo '{ }'", "not the JSON report"), ("true", "empty")]:
            self.fails(FAILED, "vuln", "scan", "--", "sh", "-c", script, says=f"(?s){says}.*no finding was closed")
        self.assertEqual(len(self.findings()), 2)
        # The scanner fails on the function of shop alone, so the image's finding closes.
        picky = 'for archive; do :; done; ! tar -xOf "$archive" | grep -aqi moth && exec "$@"'
        self.fails(FAILED, "vuln", "scan", "--", "sh", "-c", picky, "sh", sys.executable, "-c", SCANNER, "trivy", says="(?s)shop/f.*stay open")
        self.assertEqual(len(self.findings()), 1)
        self.assertEqual(scan("trivy")["closed"], 0)
        self.assertEqual({cve: f["state"] for cve, f in self.findings("--all").items()}, {"CVE-2020-3": "open", "CVE-2020-1": "fixed"})
