"""Shared volumes on MooseFS. Each agent has its own mount namespace and its own client, with the default caches."""

import json
import os
import pathlib
import signal
import subprocess

import volumes_test
from cluster import free_ports, spawn, wait_for
from shared_volumes_test import SharedCase
from volumes_test import MNT_DETACH, libc

UNPACKED = "/var/cache/skep-moosefs"
TRAINING = pathlib.Path(__file__).resolve().parents[3] / "docs/examples/training/train.py"
QUIET = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
# MooseFS refuses a master on 127.0.0.0/8. The address is added to the test's own loopback.
ADDRESS = "192.0.2.1"


def setUpModule():
    volumes_test.setUpModule()
    volumes_test.checked(libc.unshare(0x40000000), "unshare the network")
    for words in (["link", "set", "lo", "up"], ["address", "add", f"{ADDRESS}/32", "dev", "lo"]):
        subprocess.run(["ip", *words], check=True)


class MooseCase(SharedCase):
    GVISOR = "/var/cache/skep-runsc/usr/bin/runsc"

    @classmethod
    def prepare(cls):
        cls.home, cls.programs = pathlib.Path(cls.cluster.folder, "moosefs").resolve(), []
        cls.root, (chunks, cls.port, loggers, data) = cls.home / "mount", free_ports(4)
        for name in ("master", "chunkserver", "disk", "mount"):
            (cls.home / name).mkdir(parents=True)
        (cls.home / "master/metadata.mfs").write_text("MFSM NEW")
        (cls.home / "exports").write_text("* / rw,alldirs,maproot=0:0,mapall=1000:1000\n")
        (cls.home / "disks").write_text(f"{cls.home}/disk\n")
        cls.daemon("master", f"EXPORTS_FILENAME = {cls.home}/exports\nMATOCS_LISTEN_PORT = {chunks}\nMATOCL_LISTEN_PORT = {cls.port}\n"
                             f"MATOML_LISTEN_PORT = {loggers}\n")
        cls.daemon("chunkserver", f"HDD_CONF_FILENAME = {cls.home}/disks\nMASTER_HOST = {ADDRESS}\nMASTER_PORT = {chunks}\nCSSERV_LISTEN_PORT = {data}\n"
                                  "MASTER_RECONNECTION_DELAY = 1\n")
        cls.mount()
        os.chown(cls.root, 1000, 1000)
        (cls.root / ".skep").write_text(cls.cluster.rows("cluster", "status")[0]["cluster_id"])
        cls.cluster.skep("setting", "set", "volumes.shared", cls.root)
        for node in cls.cluster.nodes():
            cls.cluster.kill(node, signal.SIGTERM)
            cls.restart(node)

    @classmethod
    def daemon(cls, name, settings):
        (cls.home / f"{name}.cfg").write_text(f"WORKING_USER = root\nWORKING_GROUP = root\nDATA_PATH = {cls.home}/{name}\n{settings}")
        cls.programs.append(spawn([f"{UNPACKED}/usr/sbin/mfs{name}", "-f", "-c", cls.home / f"{name}.cfg", "start"], **QUIET))

    @classmethod
    def mount(cls):
        """Replaces the mount of this thread's namespace by that of a new client."""
        libc.umount2(bytes(cls.root), MNT_DETACH)
        cls.programs.append(spawn([f"{UNPACKED}/usr/bin/mfsmount", cls.root, "-f", "-H", ADDRESS, "-P", str(cls.port), "-o", "mfsdelayedinit"], **QUIET))
        wait_for(lambda: os.path.ismount(cls.root) and os.statvfs(cls.root).f_blocks > 0, "the mount", deadline=60)

    @classmethod
    def restart(cls, node):
        """The agent keeps this mount namespace, and the test goes on in a copy."""
        cls.cluster.restart(node)
        wait_for(lambda: cls.cluster.rows("node", "show", node)[0].get("shared_volumes") == "available" and cls.cluster.nodes()[node]["state"] == "ready", node)
        volumes_test.checked(libc.unshare(volumes_test.CLONE_NEWNS), "unshare")
        cls.mount()

    @classmethod
    def tearDownClass(cls):
        libc.umount2(bytes(cls.root), MNT_DETACH)
        for row in cls.cluster.rows("function", "list"):
            cls.cluster.skep("function", "delete", row["name"], "--yes")
        wait_for(lambda: not cls.cluster.ps(), "the instances end")
        for program in reversed(cls.programs):
            program.kill()
            program.wait()
        super().tearDownClass()


class Files(MooseCase):
    def test_a_file_is_on_the_other_node_at_the_next_call(self):
        self.assertEqual([(row["test"], row["problem"]) for row in self.cluster.rows("volume", "check", check=False) if row["result"] != "ok"], [])
        self.mounts("one")
        self.mounts("two", node="n2")
        self.mounts("sandbox", node="n2", isolation="gvisor")
        cells = [("one", "two"), ("two", "one")] * 500
        for number, (writer, reader) in enumerate(cells + [("one", "sandbox"), ("sandbox", "one")] * 200):
            name, text = f"/v/{number if number % 3 == 0 else 'same'}", str(number) * (1 + number % 7)
            self.assertEqual(self.do(writer, f"r = open('{name}', 'w').write('{text}')"), len(text), writer)
            self.assertEqual(self.do(reader, f"r = get('{name}')"), text, f"{writer} to {reader}")

    def test_the_training_example_resumes_on_another_node(self):
        self.cluster.skep("deploy", TRAINING, "--no-trial")
        invocation = self.cluster.skep("spawn", "train-line", "--data", '{"name": "line", "steps": 100}').stdout.decode().split()[0]
        wait_for(lambda: any(json.loads(path.read_text())["step"] >= 5 for path in self.root.glob("default.*/runs/line.json")), "a checkpoint")
        (instance,) = self.cluster.ps("train-line")
        cell = self.cluster.cell_pid(instance["node"], instance["instance"])
        self.cluster.kill(instance["node"])
        os.kill(cell, signal.SIGKILL)
        try:
            result = json.loads(self.cluster.skep("result", invocation, "--wait", timeout=120).stdout)
        finally:
            self.restart(instance["node"])
        self.assertEqual((result["slope"], result["offset"]), (3, 1))
        self.assertGreaterEqual(result["resumed_at"], 5)
        self.assertNotEqual(result["node"], instance["node"])


class MachinesRunsc(MooseCase):
    GVISOR = True

    def test_a_sandbox_writes_the_right_bytes_or_does_not_start(self):
        self.mounts("one")
        self.mounts("reader", "{shared: data, write: no}", "n2", isolation="gvisor")
        self.do("one", "put('/v/same', 'read')")
        self.assertEqual(self.do("reader", "r = get('/v/same')"), "read")
        try:
            self.mounts("sandbox", node="n2", isolation="gvisor")
            self.do("sandbox", "put('/v/same', 'a long text')")
        except AssertionError as error:
            self.assertIn("cannot write to MooseFS safely; install runsc 20240729", str(error))
        self.do("one", "put('/v/same', 'short')")
        self.assertEqual(self.do("reader", "r = get('/v/same')"), "short")


class Leases(SharedCase):
    SCHEDULERS, GVISOR = 3, True

    def test_a_retry_begins_after_the_old_sandbox_is_paused(self):
        self.retry_follows_the_lease("sandbox", isolation="gvisor")

    def test_attempts_pause_without_a_quorum_and_then_continue(self):
        writers = [self.writer(name, isolation=name) for name in ("cell", "gvisor")]
        for node in self.cluster.nodes():
            self.cluster.kill(node)
            self.cluster.restart(node)
        wait_for(lambda: [row["state"] for row in self.cluster.nodes().values()] == ["ready"] * 2, "the agents")
        self.cluster.transfer(self.cluster.followers()[0])
        stopped, sizes = [self.cluster.leader(), self.cluster.followers()[0]], []
        for name in stopped:
            self.cluster.kill(name)

        def paused():
            sizes.append([log.stat().st_size for _, _, log in writers])
            return len(sizes) > 40 and sizes[-1] == sizes[-40]

        wait_for(paused, "the attempts are paused", deadline=120, pause=1)
        for name in stopped:
            self.cluster.restart(name)
        for (invocation, _, log), size in zip(writers, sizes[-1]):
            wait_for(lambda: log.stat().st_size > size, "the attempt continues", deadline=60)
            self.ends_with(invocation, log, 1)
