"""What a memory snapshot leaves in layers and images, and what a deploy says about snapshots."""

import json
import re
import shutil
import subprocess
import unittest
from pathlib import Path

from cluster import wait_for
from projects import ProjectCase, write_wheel

MIB = 1 << 20
DATA = "0123456789abcde\n" * (3 * MIB)
SETTINGS = "snapshot: memory\nscaling: {idle: 300ms}\n"
PLAIN = "\ndef handle(): return 1\n"

# Changed pages lie at both ends of one map, and only inside of the other. One of them holds zeros.
MAPS = """
import mmap, zlib
with open(PATH, "rb") as file:
    maps = [mmap.mmap(file.fileno(), 0, access=access) for access in (mmap.ACCESS_COPY, mmap.ACCESS_COPY, mmap.ACCESS_READ)]
for at in 0, 8192, 5 << 20, -1:
    maps[0][at] = 33
maps[1][1 << 20:(1 << 20) + 4096] = bytes(4096)
with open("/tmp/own", "w+b") as file:
    file.write(b"t" * (1 << 20))
    maps.append(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY))
SUMS = [zlib.crc32(m) for m in maps]
def check():
    same = [zlib.crc32(m) for m in maps] == SUMS
    maps[0][9 << 20] = 33
    return [same, maps[0][9 << 20] != maps[2][9 << 20]]
"""


def write_python(root: Path) -> None:
    """Copies the host's Python, with the libraries that the interpreter links."""
    python = Path("/usr/bin/python3")
    for path in [str(python), *re.findall(r"/\S+", subprocess.check_output(["ldd", python], text=True))]:
        (root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, root / path[1:])
    library = f"usr/lib/{python.resolve().name}"
    shutil.copytree(f"/{library}", root / library, symlinks=True, ignore=shutil.ignore_patterns("config-*", "test"))


class SnapshotFiles(ProjectCase):
    def said(self, name: str, code: str, **settings: str) -> str:
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        return self.cluster.deploy_python(name, code, trial=True, **settings).stderr.decode()

    def assert_small_and_right(self, name: str, said: str) -> None:
        self.assertIn("its memory snapshot is ready", said)
        self.assertLess(self.cluster.rows("snapshot", "list", name)[0]["memory_bytes"], len(DATA))
        for _ in range(2):
            wait_for(lambda: not self.cluster.ps(name), "the instance stops")
            answer = self.cluster.call_json(name, '"check()"')
            self.assertIn(answer["origin"], ("restored", "standby"))
            self.assertEqual(json.loads(answer["output"]), [True, True])

    def test_of_a_layer_it_holds_only_changed_pages(self) -> None:
        write_wheel(self.wheels, "large", "1.0", files={"large/data": DATA})
        folder = self.project("layer", "{python: [large, top]}", imports="import large\nPATH = large.__path__[0] + '/data'" + MAPS, more=SETTINGS)
        self.assert_small_and_right("layer", self.cluster.skep("deploy", folder, timeout=280).stderr.decode())

    def test_of_an_image_it_holds_only_changed_pages(self) -> None:
        root = Path(self.cluster.folder, "root")
        write_python(root)
        (root / "usr/data").write_text(DATA)
        self.cluster.skep("image", "import", "large", root, timeout=280)
        code = f"PATH = '/usr/data'{MAPS}def handle(_): return check()"
        self.assert_small_and_right("image", self.said("image", code, image="large", snapshot="memory", scaling="{idle: 300ms}"))

    def test_a_writable_database_is_refused_with_advice(self) -> None:
        table = "create table t(x);"
        for name, script in {"empty": "", "filled": table, "logged": "pragma journal_mode=wal;" + table}.items():
            said = self.said(name, f"import sqlite3\ndb = sqlite3.connect('/tmp/notes')\ndb.executescript({script!r}){PLAIN}", snapshot="memory")
            self.assertIn("is refused: a SQLite database open for writing, /tmp/notes; close it in before_snapshot", said)
            self.assertEqual(self.cluster.call(name), b"1")
            self.doCleanups()

    def test_a_slow_start_suggests_a_snapshot_where_the_manifest_allows_one(self) -> None:
        code = "import threading\nthreading.Event().wait(2.5)" + PLAIN
        self.assertRegex(self.said("slow", code), r'it took \d+\.\ds to load; with "snapshot: memory"')
        self.cluster.skep("secret", "set", "word", "--file", "-", input=b"open sesame")
        self.assertNotIn("snapshot", self.said("secret", code, secrets="[{name: word, env: WORD}]"))


if __name__ == "__main__":
    unittest.main()
