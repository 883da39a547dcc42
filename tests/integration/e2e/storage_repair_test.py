"""A node recovers from damaged filesystems and a full disk without a restart, and its healthy instances continue."""

import fcntl
import glob
import json
import os
import shutil
import signal
import struct
import tempfile

from cluster import BIN, ClusterCase, run, wait_for
from image_test import root_files, write_files
from small_disk import SmallDisk

EXT4_IOC_SHUTDOWN, NO_FLUSH = 0x8004587D, 2
APPENDS = """
def handle(text):
    print(open(__file__).read(), text * 9000, flush=True)
    with open("/c/text", "a+") as f:
        f.write(text)
        f.seek(0)
        return f.read()
"""


def damage(path: str) -> None:
    """Has ext4 report an error in the loop filesystem that contains the path."""
    device = os.stat(path).st_dev
    name = os.path.basename(os.readlink(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}"))
    assert path.startswith("/run/skep-vault/") and name.startswith("loop"), path
    with open(f"/sys/fs/ext4/{name}/trigger_fs_error", "w", encoding="ascii") as f:
        f.write("a test")


class Repair(ClusterCase):
    AGENTS = 1

    def setUp(self) -> None:
        self.vault = self.cluster.vault("n1")
        if not self.vault.startswith("/run/skep-vault/"):
            self.skipTest("the agent makes no encrypted filesystem on this machine")

    def tearDown(self) -> None:
        for row in self.cluster.rows("function", "list"):
            self.cluster.skep("function", "delete", row["name"], "--yes")

    def node(self) -> dict:
        return self.cluster.rows("node", "show", "n1")[0]

    def instances(self, name: str | None = None) -> set[str]:
        return {row["instance"] for row in self.cluster.ps(name)}

    def restart(self) -> None:
        boot = self.node()["boot"]
        self.cluster.kill("n1", signal.SIGTERM)
        self.cluster.restart("n1")
        wait_for(lambda: self.node()["boot"] != boot, "n1 is back")

    def appender(self, name: str) -> None:
        self.cluster.deploy_python(name, APPENDS, volumes=f"{{/c: {{cache: {name}, size: 16Mi}}}}", scaling="{idle: 10m}")
        self.assertEqual(self.append(name, "a"), "a")

    def append(self, name: str, text: str) -> str:
        return json.loads(self.cluster.call(name, json.dumps(text)))

    def new_code_runs(self, name: str, **settings: str) -> None:
        self.cluster.deploy_files(name, {"text": name}, command="[/bin/cat, /app/text]", scaling="{idle: 10m}", **settings)
        self.assertEqual(self.cluster.skep("call", name).stdout.decode().strip(), name)

    def test_a_damaged_vault_is_replaced_under_running_instances(self) -> None:
        with tempfile.TemporaryDirectory() as root:
            write_files(root, root_files({}))
            self.cluster.skep("image", "import", "small", root)
        self.new_code_runs("before", image="small")
        self.appender("kept")
        running = self.instances("kept") | self.instances("before")
        damage(self.vault)
        self.new_code_runs("after", image="small")
        damage(self.vault)
        self.restart()
        self.new_code_runs("later")
        self.assertEqual(self.append("kept", "b"), "ab")
        self.assertIn(b"before", self.cluster.skep("call", "before").stdout)
        self.assertLessEqual(running, self.instances())
        self.cluster.skep("function", "restart", "kept")
        wait_for(lambda: not running & self.instances("kept"), "the restart")
        self.assertEqual(self.append("kept", "c"), "abc")

    def test_an_instance_with_a_damaged_cache_or_unreadable_code_is_replaced(self) -> None:
        self.appender("hurt")
        for path in glob.glob(f"{self.vault}/d-*"):
            damage(path)
        wait_for(lambda: not self.instances("hurt"), "the instance stops")
        self.assertEqual(self.append("hurt", "b"), "b")
        fd = os.open(self.vault, os.O_RDONLY)
        fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, struct.pack("I", NO_FLUSH))
        os.close(fd)
        wait_for(lambda: not self.instances("hurt"), "the next instance stops")
        self.assertEqual(self.append("hurt", "c"), "bc")

    def test_changed_code_and_deleted_directories_are_repaired(self) -> None:
        self.new_code_runs("right")
        (code,) = self.cluster.code_folders(self.cluster.rows("function", "show", "right")[0]["revision"])
        with open(f"{code}/text", "w", encoding="ascii") as f:
            f.write("wrong")
        self.cluster.skep("function", "restart", "right")
        wait_for(lambda: b"right" in self.cluster.skep("call", "right").stdout, "the repair")
        for name in ("code", "chunks"):
            shutil.rmtree(f"{self.vault}/{name}", ignore_errors=True)
        self.new_code_runs("again")

    def test_while_the_disk_is_full_the_node_is_blamed(self) -> None:
        cluster = self.cluster
        with SmallDisk(cluster, "n1", 600) as disk:
            self.appender("logs")
            running = self.instances("logs")
            disk.fill()
            damage(cluster.vault("n1"))
            wait_for(lambda: b"node_unusable" in cluster.skep("alerts", check=False).stdout, "the alert")
            self.assertEqual(self.append("logs", "b"), "ab")
            self.restart()
            cluster.deploy_python("waits", "def handle(n): return n", scaling="{min: 1}", snapshot="memory")
            wait_for(lambda: b"is full; fix: free space" in cluster.skep("why", "waits").stdout, "the explanation")
            self.assertNotIn(b"start_fails", cluster.skep("alerts", check=False).stdout)
            disk.free()
            self.assertEqual(int(cluster.call("waits", "7")), 7)
            self.assertEqual((self.append("logs", "c"), self.instances("logs")), ("abc", running))
            wait_for(lambda: b"ccc" in cluster.skep("logs", "logs").stdout, "the log continues")
            wait_for(lambda: b"node_unusable" not in cluster.skep("alerts", check=False).stdout, "the alert ends")

            # The agent starts as after a reboot, and then without directories that it must create.
            for missing, says in (((), "storage has a fault"), (("ended", "instances", "images", "snapshots"), "starts when space is free")):
                cluster.kill("n1", signal.SIGTERM)
                run([f"{BIN}/skep-agent", "stop-instances", "--data", disk.path])
                for name in missing:
                    shutil.rmtree(f"{disk.path}/{name}")
                wait_for(lambda: disk.path.encode() not in run(["losetup"]).stdout, "the old filesystems release their space")
                run(["sync", "-f", disk.path])
                disk.fill()
                logged = len(cluster.log("n1"))
                cluster.restart("n1")
                wait_for(lambda: says in cluster.log("n1")[logged:], says)
                disk.free()
                wait_for(lambda: self.node()["state"] == "ready", "n1 is ready")
                self.assertEqual(int(cluster.call("waits", "8")), 8)
                self.assertEqual((self.node()["encryption"], os.listdir(f"{disk.path}/code")), ("ephemeral", []))
