"""Directories whose filesystem is unmounted or replaced."""

import os
import pathlib
import signal

import volumes_test
from cluster import wait_for
from volumes_test import MNT_DETACH, checked, libc

WRITABLE = "{/d: {directory: team, write: yes}}"


def setUpModule() -> None:
    volumes_test.setUpModule()


class Mounts(volumes_test.VolumeCase):
    def setUp(self) -> None:
        self.point = f"{self.shared}/team".encode()
        self.addCleanup(self.unmount)
        self.mount("first")
        self.configure("auto")
        self.reports("team (writable)")

    def mount(self, name: str) -> None:
        checked(libc.mount(b"share", self.point, b"tmpfs", 0, b"size=1m"), "mount")
        self.write("team/name", name)

    def unmount(self) -> None:
        libc.umount2(self.point, MNT_DETACH)

    def configure(self, mount: str) -> None:
        with open(f"{self.cluster.data}/n1/config.yaml", "r+", encoding="utf-8") as f:
            before = f.read().split("directories:")[0]
            f.seek(0)
            f.write(f"{before}directories:\n  team: {{path: {self.shared}/team, namespaces: [default], write: yes, mount: {mount}}}\n")
            f.truncate()
        self.restart()

    def reports(self, text: str) -> None:
        wait_for(lambda: text in self.node()["directories"], f"the node reports {text}")

    def test_no_start_uses_the_bare_mount_point(self) -> None:
        self.deploy("save", WRITABLE)
        self.unmount()  # The start usually comes before the agent's next check.
        invocation = self.cluster.skep("spawn", "save", "--data", """{"code": "put('/d/result', 'x')"}""").stdout.decode().split()[0]
        self.why("save", "is not mounted")
        self.assertEqual(os.listdir(self.point), [])
        self.mount("second")
        self.cluster.skep("result", invocation, "--wait")
        self.assertIn(b"result", os.listdir(self.point))

    def test_the_mount_point_is_remembered_until_the_operator_says_otherwise(self) -> None:
        self.restart(signal.SIGKILL, self.unmount)
        self.reports("is not mounted; mount it or set mount: optional")
        for mount in ("optional", "auto"):
            self.configure(mount)
            self.reports("team (writable)")
        self.configure("required")
        above = [str(p) for p in pathlib.Path(self.shared).parents][:-1]
        self.reports("team (writable)" if any(map(os.path.ismount, above)) else "has mount: required")

    def test_an_adopted_instance_is_replaced_only_with_its_mount(self) -> None:
        self.deploy("read", WRITABLE, scaling="{min: 1, max: 1}")
        self.do("read", "put('/tmp/mark', 'same instance')")
        self.restart()
        self.reports("team (writable)")
        self.assertEqual(self.do("read", "r = get('/tmp/mark')"), "same instance")
        self.unmount()
        self.mount("second")
        wait_for(lambda: self.do("read", "r = get('/d/name')") == "second", "the function has the new mount")
