"""Caches, scratch disks and the operator's directories, in cells, under gVisor and with memory snapshots. The tests have their own
mount namespace, so that no other program meets their hanging mount."""

import ctypes
import glob
import json
import os
import pathlib
import signal
import unittest

import markers
from cluster import BIN, DENIED, FAILED, ClusterCase, run, wait_for
from disk import files_below
from image_test import root_files, runner_libraries, write_files

CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x00020000, 0x4000, 0x40000, 2
PR_CAPBSET_READ, CAP_SYS_RESOURCE = 23, 24
MIB = 1 << 20
OWNER = 61235

# Runs the statements of its input; the answer is the variable r, or the name of an errno.
RUN = """
import errno, os, subprocess
def put(path, text):
    with open(path, "w") as f:
        f.write(text)
        f.flush()
        os.fsync(f.fileno())
def get(path):
    with open(path) as f:
        return f.read()
def fill(path, mib):
    with open(path, "wb", buffering=0) as f:
        for _ in range(mib):
            f.write(b"x" * (1 << 20))
def handle(p):
    names = {**globals(), "r": None}
    try:
        exec(p["code"], names)
    except OSError as e:
        return {"r": errno.errorcode[e.errno]}
    return {"r": names["r"]}
"""

MODEL = """
import mmap, os
if not os.path.exists("/models/weights"):
    with open("/models/weights", "wb") as f:
        f.write(b"a" * (40 << 20))
with open("/models/weights", "rb") as f:
    shared = mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ)
    private = mmap.mmap(f.fileno(), 0, flags=mmap.MAP_PRIVATE)
    changed = mmap.mmap(f.fileno(), 1 << 20, flags=mmap.MAP_PRIVATE)
changed[0:1] = b"!"
words = open("/data/words", "rb", buffering=0)
words.read(2)
notes = open("/scratch/notes", "w+", buffering=1)
notes.write("loaded\\n")
def handle(p):
    private[1:2] = b"p"
    notes.write("called\\n")
    with open("/scratch/notes") as f:
        return [(shared[:2] + private[:2] + changed[:2] + shared[-1:]).decode(), words.read().decode(), f.read()]
"""

# No file is open in its snapshot, but its calls rely on the import's work.
LAZY = """
import pathlib
words = pathlib.Path("/models/words")
words.write_text("words")
def handle(p):
    return words.read_text()
"""

# It keeps no file open, and reaches the volume through a link and its working directory.
LEARNS = """
import os, pathlib
os.symlink("/data/learned", "/tmp/model")
os.chdir("/tmp/model/current")
learned = [pathlib.Path("../closed").read_text(), pathlib.Path("weights").read_text(), sorted(os.listdir("/tmp/model/runs")), os.path.exists("../tuned"),
           os.path.exists("../locked/deep/key")]
os.chdir("/")
def handle(p):
    return learned
"""

# Before its snapshot, it waits for the file that it has read to change.
RACES = """
import os, time
text = open("/data/racing").read()
def before_snapshot():
    open("/team/has-read", "w").close()
    while open("/data/racing").read() == text:
        time.sleep(0.02)
def handle(p):
    return text
"""

# It maps a file by a name that it then removes. The module mmap would keep a descriptor.
UNLINKED = """
import ctypes, mmap, os, uuid
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p
name = f"/data/{uuid.uuid4()}"
os.link("/data/kept", name)
os.symlink(os.environ["ON_NODE"], f"{name} (deleted)")  # the map's name in /proc
with open(name, "rb") as f:
    address = libc.mmap(None, ctypes.c_size_t(1 << 20), mmap.PROT_READ, mmap.MAP_PRIVATE, f.fileno(), ctypes.c_long(0))
os.unlink(name)
def handle(p):
    return ctypes.string_at(address, 1).decode()
"""

libc = ctypes.CDLL(None, use_errno=True)


def checked(result, what):
    if result != 0:
        raise OSError(ctypes.get_errno(), what)


def setUpModule():
    if os.geteuid() != 0:
        raise unittest.SkipTest("volumes need root")
    checked(libc.unshare(CLONE_NEWNS), "unshare")
    checked(libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None), "mount")


class VolumeCase(ClusterCase):
    AGENTS = 1
    ISOLATION = "cell"

    @classmethod
    def prepare(cls):
        cls.shared = os.path.join(os.path.realpath(cls.cluster.folder), "shared")
        for name in ("team", "public", "remote"):
            os.makedirs(os.path.join(cls.shared, name))
        os.chown(os.path.join(cls.shared, "team"), OWNER, OWNER)
        cls.write("public/words", "hello")
        with open(os.path.join(cls.cluster.data, "n1", "config.yaml"), "r+", encoding="utf-8") as f:
            text = f.read().replace("capacity: {", "capacity: {disk: 256Mi, ")
            f.seek(0)
            f.write(f"{text}directories:\n  team: {{path: {cls.shared}/team, namespaces: [default], write: yes}}\n"
                    f'  public: {{path: {cls.shared}/public, namespaces: ["*"]}}\n'
                    f"  remote: {{path: {cls.shared}/remote, namespaces: [default]}}\n")
        cls.cluster.skep("setting", "set", "isolation.interval", "0s")  # A round has a scratch disk of its own.
        cls.restart()

    @classmethod
    def write(cls, path, text):
        with open(os.path.join(cls.shared, path), "w", encoding="ascii") as f:
            f.write(text)

    @classmethod
    def node(cls):
        return cls.cluster.rows("node", "show", "n1")[0]

    @classmethod
    def restart(cls, number=signal.SIGTERM, between=lambda: None):
        boot = wait_for(lambda: cls.cluster.nodes() and cls.node().get("boot"), "the node")
        cls.cluster.kill("n1", number)
        between()
        cls.cluster.restart("n1")
        wait_for(lambda: (n := cls.node())["boot"] != boot and n["state"] == "ready", "the new agent", deadline=60)

    def tearDown(self):
        for row in self.cluster.rows("function", "list"):
            self.delete(row["name"])

        def cleared():  # A new cache is listed from the next heartbeat on.
            for name in self.caches():
                self.cluster.skep("cache", "delete", name, "--yes")
            return not self.disks()

        wait_for(cleared, "no volume is left on the disk")

    def deploy(self, name, volumes="{}", resources="", code=RUN, **settings):
        return self.cluster.deploy_python(name, code, volumes=volumes, isolation=self.ISOLATION,
                                          resources=f"{{cpu: 200m, memory: 64Mi{resources}}}", **settings)

    def delete(self, name):
        self.cluster.skep("function", "delete", name, "--yes")
        wait_for(lambda: all(row["function"] != name for row in self.cluster.ps()), f"{name} has no instance")

    def do(self, name, code):
        return json.loads(self.cluster.call(name, json.dumps({"code": code})))["r"]

    def caches(self):
        return {row["name"]: row for row in self.cluster.rows("cache", "list")}

    def disks(self):
        return glob.glob(f"{self.cluster.data}/n1/data/volumes/*")

    def why(self, name, text):
        """Waits until `skep why` has that text for an invocation that cannot start."""
        waiting = self.cluster.skep("spawn", name, "--data", '{"code": ""}').stdout.decode().split()[0]
        wait_for(lambda: text in self.cluster.skep("why", name).stdout.decode(), f"skep why says {text}", deadline=60)
        self.cluster.skep("cancel", waiting)

    def shares_a_cache_of_a_hard_size(self):
        self.deploy("a", "{/models: {cache: weights, size: 16Mi}}")
        self.deploy("b", "{/root/.cache/x: {cache: weights, size: 16Mi, exec: yes}}")
        self.do("a", "os.mkdir('/models/d', 0o700); put('/models/d/f', 'from a')")
        self.assertEqual(self.do("b", "r = get('/root/.cache/x/d/f'); os.rename('/root/.cache/x/d/f', '/root/.cache/x/g')"), "from a")
        program = "put('{0}/run', '#!/bin/sh\\necho ran'); os.chmod('{0}/run', 0o700); r = subprocess.check_output('{0}/run', text=True)"
        self.assertEqual(self.do("a", program.format("/models")), "EACCES")
        self.assertEqual(self.do("b", program.format("/root/.cache/x")), "ran\n")
        self.assertEqual(self.do("a", "fill('/models/big', 17)"), "ENOSPC")
        wait_for(lambda: (c := self.caches().get("weights")) and c["instances"] == 2 and c["used_bytes"] > 8 * MIB, "the list follows")

    def has_a_scratch_disk_beyond_its_memory(self):
        self.deploy("spill", resources=", disk: 128Mi")
        self.assertEqual(self.do("spill", "fill('/scratch/x', 100); r = os.path.getsize('/scratch/x')"), 100 * MIB)
        self.assertEqual(self.do("spill", "fill('/scratch/y', 40)"), "ENOSPC")
        self.assertEqual(self.node()["disk_reserved_bytes"], 128 * MIB)
        self.delete("spill")
        wait_for(lambda: not self.disks(), "the scratch disk is gone with its instance")

    def mounts_directories(self):
        self.write("outside", "not for functions")
        self.deploy("d", "{/data/team: {directory: team, write: yes}, /data/public: {directory: public}}")
        self.assertEqual(self.do("d", "put('/data/team/f', get('/data/public/words')); r = os.getuid() == os.stat('/data/team/f').st_uid"), True)
        self.assertEqual(os.stat(f"{self.shared}/team/f").st_uid, OWNER)
        self.assertIn(self.do("d", "put('/data/public/f', '')"), ("EROFS", "EACCES"))
        for target in (f"{self.shared}/outside", "../outside", f"/../..{self.shared}/outside"):
            os.symlink(target, f"{self.shared}/team/link")
            self.assertEqual(self.do("d", "r = get('/data/team/link')"), "ENOENT", target)
            os.unlink(f"{self.shared}/team/link")

    def makes_no_setuid_file_in_a_directory(self):
        team = f"{self.shared}/team/modes"
        os.mkdir(team)
        os.chown(team, OWNER, OWNER)
        os.chmod(team, 0o2775)
        self.deploy("d", "{/d: {directory: team, write: yes}}")
        self.assertIsNone(self.do("d", "os.mkdir('/d/modes/sub'); put('/d/modes/f', ''); os.chmod('/d/modes/f', 0o750)"))
        refused = ("EPERM",) if self.ISOLATION == "cell" else ("EPERM", "ENOTSUP", None)  # Debian 12's runsc drops chmod's error.
        for mode in (0o4755, 0o2755):
            for code in ("os.chmod('f', {})", "os.fchmod(os.open('f', os.O_RDONLY), {})", "os.mknod('node', {})",
                         "os.open('new', os.O_CREAT | os.O_WRONLY, {})", "os.open('.', os.O_TMPFILE | os.O_WRONLY, {})"):
                self.assertIn(self.do("d", "os.chdir('/d/modes'); " + code.format(mode)), refused, code)
        self.assertIn(self.do("d", "os.setxattr('f', 'security.capability', bytes([0, 0, 0, 2] + [0] * 16))"), ("EPERM", "ENOTSUP"))
        self.assertEqual({name: os.stat(f"{team}/{name}").st_mode & 0o7777 for name in os.listdir(team)}, {"f": 0o750, "sub": 0o2755})
        self.deploy("reads", "{/d: {directory: team}, /c: {cache: c, size: 16Mi}}")
        self.assertEqual(self.do("reads", "put('/c/f', ''); os.chmod('/c/f', 0o4755); r = os.stat('/c/f').st_mode & 0o7777"), 0o4755)

    def found_markers(self):
        marks = markers.make("cache", "name", "scratch")
        self.deploy("m", "{/c: {cache: marked, size: 16Mi}}", ", disk: 16Mi", **({"data_class": "phi"} if self.ENCRYPTED else {}))
        cache, name, scratch = (f"{marks[kind][::-1]!r}[::-1]" for kind in ("cache", "name", "scratch"))
        self.assertIsNone(self.do("m", f"put('/c/' + {name}, {cache}); put('/scratch/f', {scratch})"))
        for mount in glob.glob(f"{self.cluster.vault('n1')}/d-*") + glob.glob(f"{self.cluster.data}/n1/data/volumes/*/mnt"):
            fd = os.open(mount, os.O_RDONLY)
            checked(libc.syncfs(fd), "syncfs")
            os.close(fd)
        disks = [path for path in files_below(self.cluster.data) if path.endswith("/disk")]
        self.assertEqual(len(disks), 2)
        return set(markers.find(marks, *([self.cluster.data] if self.ENCRYPTED else disks)))


class Volumes(VolumeCase):
    def test_functions_share_a_cache_of_a_hard_size(self):
        self.shares_a_cache_of_a_hard_size()
        self.deploy("c", "{/opt/models: {cache: weights, size: 100Mi}}")
        grows = libc.prctl(PR_CAPBSET_READ, CAP_SYS_RESOURCE, 0, 0, 0) == 1
        self.assertEqual(self.do("c", "fill('/opt/models/big', 40); r = get('/opt/models/g')"), "from a" if grows else "ENOENT")

    def test_a_cache_grows_where_both_sizes_do_not_fit(self):
        self.deploy("a", "{/c: {cache: weights, size: 120Mi}}", scaling="{min: 1, idle: 1h}")
        self.do("a", "")
        self.deploy("b", "{/c: {cache: weights, size: 180Mi}}")
        self.assertGreater(self.do("b", "put('/c/f', 'from b'); s = os.statvfs('/c'); r = s.f_blocks * s.f_frsize"), 150 * MIB)
        self.assertEqual(self.do("a", "r = get('/c/f')"), "from b")
        self.assertEqual(len(self.disks()), 1)

    def test_the_isolation_checks_try_a_volume(self):
        self.deploy("a", resources=", disk: 16Mi")
        self.do("a", "")
        self.cluster.skep("isolation", "run", "n1", timeout=120)
        rows = self.cluster.rows("isolation", "status", "n1")[0]["results"]
        self.assertEqual({row["check"]: row["verdict"] for row in rows if row["check"].startswith("volume-")},
                         dict.fromkeys(("volume-flags", "volume-escape", "volume-ioctls"), "held"))

    def test_a_scratch_disk_is_not_memory(self):
        self.has_a_scratch_disk_beyond_its_memory()

    def test_directories_are_mounted_and_links_stay_inside(self):
        self.mounts_directories()

    def test_no_setuid_file_is_made_in_a_directory(self):
        self.makes_no_setuid_file_in_a_directory()

    def test_a_link_in_the_image_does_not_move_a_volume(self):
        root = os.path.join(self.cluster.folder, "linked")
        write_files(root, root_files({}) | runner_libraries())
        os.symlink("/tmp", f"{root}/link")
        self.cluster.skep("image", "import", "linked", root)
        for name, path in (("plain", "/real/c"), ("moved", "/link/c")):
            self.cluster.deploy_files(name, {}, command='["/bin/cat"]', image="linked", volumes=f"{{{path}: {{cache: c, size: 16Mi}}}}")
        self.cluster.call("plain")
        self.fails(FAILED, "call", "moved", "--data", "{}", says="/link/c: is behind a symbolic link in the image")

    def test_volumes_leave_no_marker(self):
        self.assertEqual(self.found_markers(), set())

    def test_volumes_survive_the_agent(self):
        self.deploy("a", "{/c: {cache: kept, size: 16Mi}}", ", disk: 16Mi")
        self.deploy("b", "{/c: {cache: unused, size: 16Mi}}")
        self.do("a", "put('/c/f', 'cache'); put('/scratch/f', 'scratch')")
        self.do("b", "put('/c/f', 'unused')")
        self.delete("b")
        self.restart(signal.SIGKILL)
        self.assertEqual(self.do("a", "r = get('/c/f') + get('/scratch/f')"), "cachescratch")
        self.assertEqual({name: row["instances"] for name, row in self.caches().items()}, {"kept": 1, "unused": 0})
        self.deploy("b", "{/c: {cache: unused, size: 16Mi}}")
        self.assertEqual(self.do("b", "r = get('/c/f')"), "unused")

    def test_an_interrupted_growth_counts_with_its_new_size(self):
        self.deploy("a", "{/c: {cache: growing, size: 16Mi}}")
        self.do("a", "")
        self.delete("a")
        (home,) = self.disks()
        self.restart(signal.SIGKILL, lambda: os.truncate(f"{home}/disk", 64 * MIB))
        self.assertEqual(wait_for(self.caches, "the cache is listed")["growing"]["bytes"], 64 * MIB)

    def test_the_least_recently_used_cache_is_evicted_and_a_used_one_never(self):
        for name in ("old", "new", "third"):
            self.deploy(name, f"{{/c: {{cache: {name}, size: 90Mi}}}}", scaling="{min: 1}")  # An idle instance would be evicted for `large`.
            self.do(name, "")
            if name != "third":
                self.delete(name)
        wait_for(lambda: set(self.caches()) == {"new", "third"}, "the oldest cache is evicted")
        self.deploy("large", resources=", disk: 180Mi")
        self.why("large", "too little disk left")
        self.deploy("huge", resources=", disk: 1Gi")
        self.why("huge", "capacity.disk of 256Mi")
        self.assertIn("third", self.caches())

    def test_a_deleted_cache_is_replaced_under_its_function(self):
        self.deploy("a", "{/c: {cache: spoiled, size: 16Mi}}")
        self.do("a", "put('/c/f', '')")
        wait_for(self.caches, "the cache is listed")
        self.cluster.skep("cache", "delete", "spoiled", "--yes")
        self.assertEqual(self.do("a", "r = os.listdir('/c')"), [])
        self.fails(FAILED, "cache", "delete", "other", "--yes", says="no node has a cache named other")

    def test_running_work_keeps_a_deleted_cache(self):
        self.deploy("a", "{/c: {cache: spoiled, size: 16Mi}}")
        self.do("a", "put('/c/f', 'old')")
        code = "put('/c/begun', ''); import time; time.sleep(6); r = get('/c/f')"  # longer than a stop may take
        job = self.cluster.skep("spawn", "a", "--data", json.dumps({"code": code})).stdout.decode().strip()
        wait_for(lambda: self.do("a", "r = os.path.exists('/c/begun')") and self.caches(), "the job runs")
        self.cluster.skep("cache", "delete", "spoiled", "--yes")
        self.assertEqual(self.do("a", "r = os.listdir('/c')"), [])
        self.assertEqual(json.loads(self.cluster.skep("result", job, "--wait").stdout), {"r": "old"})

    def test_a_namespace_sees_only_its_own_volumes(self):
        cluster, cache = self.cluster, "{/c: {cache: weights, size: 16Mi}}"
        self.deploy("a", cache)
        self.do("a", "put('/c/f', 'default')")
        for _ in range(2):  # The second namespace of that name finds nothing of the first.
            cluster.skep("namespace", "create", "team")
            self.deploy("team/a", cache)
            self.assertEqual(self.do("team/a", "r = os.listdir('/c'); put('/c/g', 'team')"), [])
            wait_for(lambda: set(self.caches()) == {"weights", "team/weights"}, "both caches are listed")
            self.delete("team/a")
            cluster.skep("namespace", "delete", "team", "--yes")
            self.assertEqual(set(self.caches()), {"weights"})
            wait_for(lambda: len(self.disks()) == 1, "the namespace's cache is gone")
        cluster.skep("namespace", "create", "team")
        self.deploy("team/d", "{/d: {directory: team}}")
        self.why("team/d", "offer the directory team to the namespace team")
        self.deploy("team/greedy", resources=", disk: 200Mi")
        self.why("team/greedy", "exceed its share of the disk")

    def test_a_hanging_mount_stops_only_its_functions(self):
        self.deploy("r", "{/d: {directory: remote}}")
        self.deploy("other", "{/d: {directory: public}}")
        server, at = os.open("/dev/fuse", os.O_RDWR), f"{self.shared}/remote".encode()
        try:  # Nobody reads its requests.
            checked(libc.mount(b"silent", at, b"fuse", 0, f"fd={server},rootmode=40000,user_id=0,group_id=0".encode()), "mount")
            wait_for(lambda: "it does not answer" in self.node()["directories"], "the node reports it", deadline=60)
            self.why("r", "repair its directory remote (it does not answer)")
            self.restart()
            self.assertEqual(self.do("other", "r = get('/d/words')"), "hello")
        finally:
            os.close(server)
            libc.umount2(at, MNT_DETACH)
        wait_for(lambda: "remote (read-only)" in self.node()["directories"], "the directory is back")
        self.assertEqual(self.do("r", "r = os.listdir('/d')"), [])

    def test_a_snapshot_maps_files_by_path_and_is_made_anew_when_they_change(self):
        def start(between=lambda: None):
            """The origin and the answer of a new instance."""
            self.cluster.skep("node", "drain", "n1")
            wait_for(lambda: not self.cluster.ps("model"), "no instance")
            between()
            self.cluster.skep("node", "uncordon", "n1")
            answer = json.loads(self.cluster.call("model"))
            return self.cluster.ps("model")[0]["origin"], answer

        def offered(after_ms=0):
            return wait_for(lambda: [row for row in self.cluster.rows("snapshot", "list", "model")
                                     if row["state"] == "offered" and row["made_ms"] > after_ms], "a snapshot", deadline=90)[0]

        self.deploy("model", "{/models: {cache: weights, size: 128Mi}, /data: {directory: public}}", ", disk: 16Mi",
                    code=MODEL, snapshot="memory")
        self.cluster.call("model")
        made = offered()
        self.assertLess(made["memory_bytes"], 60 * MIB, "two maps of the weights are not in it")
        for _ in range(2):
            self.assertEqual(start(), ("restored", ["aaap!aa", "llo", "loaded\ncalled\n"]))
        (weights,) = glob.glob(f"{self.cluster.vault('n1')}/d-*/data/weights")
        for change, expected in ((lambda: self.write("public/words", "hi there"), ["aaap!aa", " there"]),
                                 (lambda: os.pwrite(fd, b"bb", 0), ["bbbp!ba", " there"])):
            fd = os.open(weights, os.O_WRONLY)
            change()
            os.close(fd)
            self.assertEqual(start(), ("cold", [*expected, "loaded\ncalled\n"]))
            self.assertIn("is stale", self.cluster.ps("model")[0]["origin_why"])
            made = offered(made["made_ms"])
            self.assertEqual(start(), ("restored", [*expected, "loaded\ncalled\n"]))
        self.write("public/words", "hello")

        self.deploy("model", "{/models: {cache: weights, size: 128Mi}}", snapshot="memory", code=LAZY)
        self.cluster.call("model")
        wait_for(lambda: start() == ("restored", "words"), "a start from the new revision's snapshot", deadline=90)
        self.assertEqual(start(lambda: self.cluster.skep("cache", "delete", "weights", "--yes")), ("cold", "words"))

    def test_a_snapshot_depends_on_what_its_code_has_learned_of_a_volume(self) -> None:
        top = pathlib.Path(self.shared, "public/learned")
        for name in ("v1/weights", "v2/weights", "runs/1", "closed", "locked/deep/key"):
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_text(name)
        (top / "current").symlink_to("v1")
        (top / "locked").chmod(0)

        def start() -> tuple[str, list[object]]:
            wait_for(lambda: not self.cluster.ps("learns"), "no instance")
            answer = self.cluster.call_json("learns")
            return answer["origin"], json.loads(answer["output"])

        def rewrite_with_its_size_and_time() -> None:
            before = (top / "closed").stat()
            (top / "closed").write_text("CLOSED")
            os.utime(top / "closed", ns=(before.st_atime_ns, before.st_mtime_ns))

        def move_link() -> None:
            (top / "next").symlink_to("v2")
            (top / "next").rename(top / "current")

        self.cluster.deploy_python("learns", LEARNS, volumes="{/data: {directory: public}}", snapshot="memory", scaling="{idle: 200ms}")
        expected: list[object] = ["closed", "v1/weights", ["1"], False, False]
        for change, index, value in ((rewrite_with_its_size_and_time, 0, "CLOSED"), (move_link, 1, "v2/weights"),
                                     ((top / "runs/2").touch, 2, ["1", "2"]), ((top / "tuned").touch, 3, True),
                                     (lambda: (top / "locked").chmod(0o755), 4, True)):
            wait_for(lambda: start() == ("restored", expected), "a start from the snapshot", deadline=90)
            (top / f"unused{index}").touch()
            self.assertEqual(start(), ("restored", expected))
            change()
            expected[index] = value
            self.assertEqual(start(), ("cold", expected))

    def test_a_file_that_changes_during_the_load_prevents_the_snapshot(self) -> None:
        self.write("public/racing", "old")
        self.deploy("racing", "{/data: {directory: public}, /team: {directory: team, write: yes}}", code=RACES, snapshot="memory")
        self.cluster.call("racing")
        wait_for(lambda: os.path.exists(f"{self.shared}/team/has-read"), "the file was read")
        os.unlink(f"{self.shared}/team/has-read")
        self.write("public/racing", "newer")
        wait_for(lambda: b"changed while the code loaded: /data/racing" in self.cluster.skep("snapshot", "why", "racing").stdout, "the reason", deadline=60)

    def test_a_snapshot_follows_no_link_from_a_volume_to_the_node(self):
        self.write("team/kept", "k" * MIB)
        os.chown(f"{self.shared}/team/kept", OWNER, OWNER)
        self.deploy("unlinked", "{/data: {directory: team, write: yes}}", code=UNLINKED, snapshot="memory",
                    env=f"{{ON_NODE: {self.shared}/team/kept}}")
        self.assertEqual(json.loads(self.cluster.call("unlinked")), "k")
        wait_for(lambda: any(row["state"] == "offered" for row in self.cluster.rows("snapshot", "list", "unlinked")), "a snapshot", deadline=60)

    def test_a_right_at_one_function_gives_none_to_caches(self):
        cluster = self.cluster
        self.deploy("weights", "{/c: {cache: weights, size: 16Mi}}")
        self.do("weights", "")
        wait_for(self.caches, "the cache is listed")
        token = cluster.skep("ca", "token", "--role", "user", "--name", "ada", "--grant", "developer@default/weights").stdout
        cluster.skep("join", "--token-file", "-", "--name", "ada", "--context", "ada", input=token)
        cluster.skep("context", "use", "dev")
        ada = ("--context", "ada")
        self.assertEqual(cluster.rows("cache", "list", *ada), [])
        self.fails(DENIED, "cache", "delete", "weights", "--yes", *ada)
        self.fails(DENIED, "deploy", os.path.join(cluster.folder, "code", "weights"), *ada)


class WithoutKey(VolumeCase):
    ENCRYPTED = False

    def test_the_search_finds_the_markers(self):
        self.assertEqual(self.found_markers(), {"cache", "name", "scratch"})

    def test_a_cache_is_mounted_again_as_after_a_reboot(self):
        self.deploy("a", "{/c: {cache: kept, size: 16Mi}}", ", disk: 16Mi")
        self.do("a", "put('/c/f', 'cache'); put('/scratch/f', '')")

        def stop_instances():
            run([os.path.join(BIN, "skep-agent"), "stop-instances", "--data", f"{self.cluster.data}/n1/data"])
            self.assertEqual([os.path.ismount(f"{path}/mnt") for path in self.disks()], [False])

        self.restart(between=stop_instances)
        self.assertEqual(self.do("a", "r = [get('/c/f'), os.listdir('/scratch')]"), ["cache", []])


class AddedKey(VolumeCase):
    ENCRYPTED = False

    def test_an_unencrypted_cache_goes_with_its_last_instance(self):
        cluster = self.cluster
        self.deploy("a", "{/c: {cache: plain, size: 16Mi}}", scaling="{idle: 1h}")
        self.do("a", "put('/c/f', 'plain')")
        (plain,) = self.disks()
        cluster.kill("s1")
        cluster.add_cluster_key("s1")
        cluster.restart("s1")
        cluster.elected()
        wait_for(lambda: self.node().get("encryption") not in (None, "", "none"), "the node encrypts")
        if self.node()["encryption"] != "ephemeral":
            return  # The host encrypts the data directory, so the cache stays.
        self.deploy("b", "{/c: {cache: plain, size: 16Mi}}")
        wait_for(lambda: os.path.ismount(os.path.dirname(cluster.vault("n1"))), "its encrypted filesystem")
        self.assertEqual(self.do("b", "r = os.listdir('/c')"), [])
        self.assertEqual(self.do("a", "r = get('/c/f')"), "plain")
        self.delete("a")
        wait_for(lambda: plain not in self.disks(), "the unencrypted cache is gone")


class UnderGvisor(VolumeCase):
    GVISOR, ISOLATION = True, "gvisor"

    @classmethod
    def prepare(cls):
        super().prepare()
        wait_for(lambda: cls.node()["gvisor"] != "none", "gVisor", deadline=120)

    def test_functions_share_a_cache_of_a_hard_size(self):
        self.shares_a_cache_of_a_hard_size()

    def test_a_scratch_disk_is_not_memory(self):
        self.has_a_scratch_disk_beyond_its_memory()

    def test_directories_are_mounted_and_links_stay_inside(self):
        self.mounts_directories()

    def test_no_setuid_file_is_made_in_a_directory(self):
        self.makes_no_setuid_file_in_a_directory()
