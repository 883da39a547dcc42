"""skep vuln scan with the real osv-scanner, offline, against records that the test writes."""

import json
import os
import unittest
import zipfile
from pathlib import Path

from cluster import FAILED, ClusterCase
from vulns_test import HOUR_MS, import_image

SCANNER = "/var/cache/skep-osv-scanner/usr/bin/osv-scanner"
SCAN = ["vuln", "scan", "--", SCANNER, "scan", "image", "--offline", "-f", "json", "--archive", "{}"]
CRITICAL = {"severity": [{"type": "CVSS_V3", "score": "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"}]}
RECORDS = [("Debian:12", "shed", "2", {}), ("PyPI", "moth-ball", "5.0", CRITICAL), ("npm", "@lamp/wick", "3.0.0", {"database_specific": {"severity": "LOW"}}),
           ("PyPI", "moth-ball", None, {})]
FILES = {"app/Moth_Ball-4.0.dist-info/METADATA": "Name: Moth_Ball\nVersion: 4.0\n",
         "app/node_modules/@lamp/wick/package.json": '{"name": "@lamp/wick", "version": "2.0.0"}'}


@unittest.skipUnless(os.access(SCANNER, os.X_OK), "no osv-scanner")
class OsvScanner(ClusterCase):
    AGENTS = 1

    def test_it_finds_the_packages_of_each_ecosystem(self):
        c = self.cluster
        env = {**c.environ, "OSV_SCANNER_LOCAL_DB_CACHE_DIRECTORY": c.folder}
        import_image(c, [("libshed1", "shed", "1")], FILES)
        self.fails(FAILED, *SCAN, env=env, says="no finding was closed")  # It has no database yet.
        for number, (ecosystem, name, fixed, more) in enumerate(RECORDS):
            events = [{"introduced": "0"}, *([{"fixed": fixed}] if fixed else [])]
            record = {"id": f"TEST-{number}", "modified": "2024-01-01T00:00:00Z", **more,
                      "affected": [{"package": {"ecosystem": ecosystem, "name": name}, "ranges": [{"type": "ECOSYSTEM", "events": events}]}]}
            folder = Path(c.folder, "osv-scanner", ecosystem.split(":")[0])
            folder.mkdir(parents=True, exist_ok=True)
            with zipfile.ZipFile(folder / "all.zip", "a") as database:
                database.writestr(f"{number}.json", json.dumps(record))

        c.skep(*SCAN, env=env)
        first = c.rows("vuln", "list")
        self.assertEqual([(f["package"], f["fixed"], (f["due_ms"] - f["found_ms"]) // HOUR_MS) for f in first],
                         [("moth-ball", "5.0", 24), ("shed", "2", 168), ("@lamp/wick", "3.0.0", 2160)])
        self.assertEqual(c.rows("vuln", "status")[0]["without_fix"], 1)
        import_image(c, [("libshed1", "shed", "2")], FILES)
        c.skep(*SCAN, env=env)
        self.assertEqual(c.rows("vuln", "list"), [first[0], first[2]])
