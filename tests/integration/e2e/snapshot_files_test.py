"""What a memory snapshot leaves in layers and images, what it keeps of a writable root, and what a deploy says about snapshots."""

import json
import re
import shutil
import subprocess
import tarfile
import unittest
from pathlib import Path

from cluster import wait_for
from debian_images import Entry, directory, symlink, write_image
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

# Leaves files of each kind in its root. Each instance's first answer is the same.
WRITES = """
import glob, mmap, os, pathlib, shutil, socket, subprocess, tempfile
P = pathlib.Path
os.chdir("/srv")
P("weights").write_bytes(b"w" * (32 << 20))
weights = mmap.mmap(os.open("weights", os.O_RDONLY), 0, access=mmap.ACCESS_COPY)
P("shared").write_bytes(bytes(4096))
viewed = mmap.mmap(os.open("shared", os.O_RDONLY), 0, access=mmap.ACCESS_READ)
shared = mmap.mmap(os.open("shared", os.O_RDWR), 0)
shared[0] = 1
log = open("/tmp/log", "a", buffering=1)
log.write("import\\n")
P("one").write_text("old")
os.link("one", "two")
os.chown("one", 33, 34)
os.utime("weights", ns=(1, 1234567890123))
reader, deleted, unnamed = open("one"), open("deleted"), tempfile.TemporaryFile(dir=".", buffering=0)
unnamed.write(b"unnamed")
os.unlink("deleted")
shutil.rmtree("emptied")
os.mkdir("emptied", 0o710)
os.rename("old", "new")
P("/dev/shm/file").write_text("shm")
listener = socket.socket(socket.AF_UNIX)
listener.bind("/link/socket")
listener.listen()
def handle():
    log.write("call\\n")
    shared[0] += 1
    P("two").write_text("new")
    os.rename("new", "newer")
    socket.socket(socket.AF_UNIX).connect("socket")
    return {"maps": [weights[-1], viewed[0], P("shared").read_bytes()[0]], "time": os.stat("weights").st_mtime_ns,
            "texts": [P(log.name).read_text(), reader.read(), deleted.read(), os.pread(unnamed.fileno(), 9, 0).decode(), P("/dev/shm/file").read_text()],
            "files": {name: [os.stat(name)[i] for i in (0, 4, 5)] for name in glob.glob("**", recursive=True)},
            "program": subprocess.check_output(["/proc/self/exe", "-S", "-c", "print(1)"], text=True),
            "rights": [line for line in open("/proc/self/status") if line.startswith(("Uid", "Gid", "Groups", "Cap"))]}
"""
# In a restored cell, the volume hides the runners, and their path leads to another program.
REDIRECTS = """
import os
if not os.path.exists("/data/skep"):
    os.mkdir("/data/skep")
    os.symlink("/usr/bin/python3", "/data/skep/skep-restore")
kept = os.open("/data/file", os.O_RDONLY | os.O_CREAT)
os.rename("/opt", "/moved")
os.symlink("/data", "/opt")
def handle():
    return os.path.samestat(os.fstat(kept), os.stat("/opt/file"))
"""
SRV = {**{name: directory(uid=33, gid=33) for name in ("srv", "srv/emptied", "srv/old")},
       **{name: Entry("image") for name in ("srv/deleted", "srv/emptied/file", "srv/old/file")},
       "link": symlink("/srv"), "etc/passwd": "root:x:0:0::/:\nwww:x:33:33::/srv:\n", "etc/group": "www:x:33:\nmore:x:34:www\n"}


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

    def import_python(self, user: str) -> None:
        """Imports an image with that USER, under the user's name."""
        folder = Path(self.cluster.folder)
        if not (folder / "python.tar").exists():
            write_python(folder / "python")
            with tarfile.open(folder / "python.tar", "w") as archive:
                archive.add(folder / "python", ".")
        if not (folder / f"image-{user}").exists():
            self.cluster.skep("image", "import", user, write_image(folder / f"image-{user}", str(folder / "python.tar"), SRV, User=user), timeout=280)

    def test_restored_instances_have_the_files_and_rights_of_a_cold_instance(self) -> None:
        for user, resources, origin in ("root", "{tmp: 64Mi}", "standby"), ("www", "{disk: 128Mi}", "restored"):
            self.import_python(user)
            settings = {"image": user, "root": "writable", "resources": resources, "scaling": "{idle: 300ms}"}
            self.said("cold", WRITES, **settings)
            cold = json.loads(self.cluster.call("cold"))
            self.assertEqual(cold["texts"], ["import\ncall\n", "new", "image", "unnamed", "shm"])
            self.assertIn("its memory snapshot is ready", self.said(user, WRITES, snapshot="memory", **settings))
            self.assertLess(self.cluster.rows("snapshot", "list", user)[0]["memory_bytes"], 64 * MIB, "the weights are stored once")

            def origin_of_an_equal_answer() -> str:
                wait_for(lambda: not self.cluster.ps(user), "the instance stops")
                answer = self.cluster.call_json(user)
                self.assertEqual(json.loads(answer["output"]), cold)
                return answer["origin"]
            self.assertNotEqual(origin_of_an_equal_answer(), "cold")
            wait_for(lambda: origin_of_an_equal_answer() == origin, f"a {origin} instance")
            self.doCleanups()

    def test_links_in_the_root_do_not_replace_the_restorer(self) -> None:
        self.import_python("root")
        said = self.said("links", REDIRECTS, image="root", root="writable", snapshot="memory", scaling="{idle: 300ms}",
                         volumes="{/data: {cache: links, size: 16Mi}}")
        self.assertIn("its memory snapshot is ready", said)
        wait_for(lambda: not self.cluster.ps("links"), "the instance stops")
        answer = self.cluster.call_json("links")
        self.assertEqual((answer["origin"], answer["output"]), ("restored", "true"))

    def test_changed_credentials_are_refused(self) -> None:
        self.import_python("root")
        code = "import subprocess\nchild = subprocess.Popen(['/usr/bin/python3', '-S'], stdin=subprocess.PIPE, user=33)\ndef after_restore(): pass" + PLAIN
        self.said("child", code, image="root", root="writable", snapshot="memory")
        self.assertIn(b"(python3): a thread that has changed its user", self.cluster.skep("snapshot", "why", "child").stdout)
        self.assertEqual(self.cluster.call("child"), b"1")

    def test_system_v_objects_are_refused(self) -> None:
        for call in "shmget", "semget":
            said = self.said(call, f"import ctypes\nassert ctypes.CDLL(None).{call}(7, 1, 0o1600) >= 0{PLAIN}", snapshot="memory")
            self.assertRegex(said, rf"is refused: a System V .* \({call}\)")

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
