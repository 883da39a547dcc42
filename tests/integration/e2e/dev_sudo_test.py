"""skep dev --sudo, and the quickstart's question, as an ordinary user with Debian's sudo. The account, sudo and its rules exist only in
this process's mount namespace. sudo asks for the password every time."""

import contextlib
import ctypes
import json
import os
import pty
import select
import shutil
import signal
import socket
import subprocess
import tempfile
import unittest
from pathlib import Path

import ordinary_test
from cluster import BIN, COMMAND_SECONDS, DONE, FAILED, cmdline, pid_alive, spawn, wait_for
from ordinary_test import AS_USER, USER

SOURCE = Path(__file__).resolve().parents[3]
ROOTS = Path("/var/lib/skep-dev")
PASSWORD = "only-for-this-test\n"
CTRL_C = "\x03"
PROMPTS = (b"password for tester: ", b"[y/N] ", b"until Ctrl-C")
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000


def shell(script: str, *args: object) -> str:
    return subprocess.check_output(["sh", "-ec", script, "sh", *map(str, args)], text=True)


def unshare(flag: int) -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(flag) != 0:
        raise OSError(ctypes.get_errno(), "unshare")


def setUpModule() -> None:
    ordinary_test.setUpModule()
    folder = tempfile.mkdtemp(prefix="skep-sudo-")
    unittest.addModuleCleanup(shutil.rmtree, folder)
    unshare(CLONE_NEWNS)
    shell('mount --make-rprivate /; cd "$1"; mkdir -m 755 private lib; mount -t tmpfs tmpfs private', folder)
    unittest.addModuleCleanup(shell, 'umount -l "$1/private"', folder)
    shell(f"""cd "$1/private"
        apt-get -qq -o APT::Sandbox::User=root download sudo
        dpkg-deb -x sudo_*.deb .
        cp -p /etc/passwd /etc/group etc
        echo "tester:$(openssl passwd -6 {PASSWORD.strip()}):{USER}:{USER}::/:/bin/sh" >>etc/passwd
        echo "tester:x:{USER}:" >>etc/group
        echo "127.0.0.1 localhost {socket.gethostname()}" >etc/hosts
        printf 'Defaults use_pty, timestamp_timeout=0, !lecture, !syslog\\ntester ALL=(ALL) ALL\\n' >etc/sudoers
        mount -t overlay -o "lowerdir=$PWD/etc:/etc" overlay /etc
        mount -t overlay -o "lowerdir=$PWD/usr:/usr" overlay /usr
        mount -t tmpfs -o mode=755 tmpfs /run
        mount --bind ../lib /var/lib""", folder)
    unshare(CLONE_NEWNET)
    shell("ip link set lo up")


def host_state() -> str:
    return shell("cat /proc/self/mounts; nft list ruleset; ip -brief link")


def root_processes() -> list[int]:
    return [pid for pid in map(int, filter(str.isdigit, os.listdir("/proc"))) if cmdline(pid).startswith(str(ROOTS)) and pid_alive(pid)
            and any(str(root) in cmdline(pid) for root in Sudo.roots)]


class Sudo(unittest.TestCase):
    roots: list[Path] = []

    def setUp(self) -> None:
        self.cluster = ordinary_test.UsersCluster()
        self.addCleanup(self.cluster.remove)
        self.addCleanup(shell, 'for root in "$1"/*; do [ ! -e "$root/dev.state" ] || HOME=$root "$root/bin/skep" dev stop --data "$root"; done; '
                        'rm -rf --one-file-system "$1"', ROOTS)
        self.before = host_state()

    def typed(self, command: list[object], *answers: str, code: int = DONE) -> str:
        """Runs the command on a terminal, where it must ask exactly once for each answer."""
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        process = spawn(["setsid", "--ctty", *AS_USER, *command], env=self.cluster.environ, cwd="/", umask=0o077, stdin=theirs, stdout=theirs, stderr=theirs)
        os.close(theirs)
        said, asked = b"", 0
        with contextlib.suppress(OSError):  # EIO ends the output.
            while select.select([ours], [], [], COMMAND_SECONDS)[0]:
                said += os.read(ours, 4096)
                if sum(map(said.count, PROMPTS)) > asked:
                    self.assertLess(asked, len(answers), said)
                    # sudo misses a Ctrl-C between its prompt and its read.
                    wait_for(lambda: set(shell('ps -o state= -s "$1"', process.pid).split()) == {"S"}, "the command waits for input")
                    os.write(ours, answers[asked].encode())
                    asked += 1
        self.assertEqual((process.wait(COMMAND_SECONDS), asked), (code, len(answers)), said.decode())
        return said.decode()

    def start(self, *options: object, programs: object = BIN) -> Path:
        said = self.typed([f"{programs}/skep", "dev", "--sudo", "--detach", *options], PASSWORD)
        root, = ROOTS.iterdir()
        self.roots.append(root)
        self.assertIn(str(root), said)
        return root

    def stop(self) -> None:
        self.typed([f"{BIN}/skep", "dev", "stop"], PASSWORD)
        self.assert_nothing_left()

    def assert_nothing_left(self) -> None:
        self.assertFalse(ROOTS.exists())
        # Mounts that this namespace inherited from other tests may vanish.
        self.assertEqual(set(host_state().splitlines()) - set(self.before.splitlines()), set())
        self.assertEqual(self.cluster.at_home(), [])
        wait_for(lambda: not root_processes() and not self.cluster.processes(), "all processes end")

    def running(self) -> dict[str, int]:
        return {row["name"]: row["pid"] for row in json.loads(self.cluster.skep("dev", "status", "-o", "json", check=False).stdout) if row["running"]}

    def installed(self) -> Path:
        """The programs in the layout of an installation, for the user alone."""
        prefix = Path(self.cluster.folder, "my [own] {a,b} prefix")
        shell(f"""mkdir -p "$1/bin" "$1/libexec/skep" "$1/lib/skep"; cd "$2"
            cp skep skep-agent skep-scheduler "$1/bin"; cp skep-cell "$1/libexec/skep"; cp -r ../runners ../canary ../lib/skep/* "$1/lib/skep"
            touch "$1/lib/skep/libbundled.so.0"; chown -R {USER} "$1"; chmod -R go= "$1" """, prefix, BIN)
        return prefix

    def run_an_image(self) -> None:
        image = Path(self.cluster.folder, "image")
        shell('mkdir -p "$1/bin"; cp /bin/busybox "$1/bin/sh"; ldd /bin/busybox | grep -o "/[^ ]*" | xargs -r cp --parents -t "$1"', image)
        self.cluster.skep("image", "import", "box", image)
        self.cluster.deploy_files("box", {}, image="box", root="writable", network='{egress: ["192.0.2.7:80"]}', volumes="{/kept: {shared: kept}}",
                                  command='[/bin/sh, -ec, "echo written >/bin/new; read word </bin/new; echo $word >/kept/file; echo $word"]')
        self.assertEqual(self.cluster.call("box"), b"written\n")
        self.assertIn("192.0.2.7", host_state())

    def test_an_image_runs_and_the_stop_leaves_nothing(self) -> None:
        root = self.start("--agents", 2)
        daemons = self.running()
        self.assertEqual({name: int(shell('ps -o uid= -p "$1"', pid)) for name, pid in daemons.items()}, {"s1": USER, "w1": USER, "n1": 0, "n2": 0})
        self.assertEqual(shell(r'find "$1" -name data -prune -o \( ! -user 0 -o -perm /6022 -o -name key.pem -perm /77 \) -print', ROOTS), "")
        self.assertNotIn(self.cluster.home, (root / "n1/config.yaml").read_text())
        self.assertIn("agent runs", shell('"$@"', *AS_USER, "cat", f"{self.cluster.data}/n1/log"))
        self.run_an_image()
        self.assertEqual([file.read_text() for file in root.glob("shared-volumes/**/kept/file")], ["written\n"])
        self.assertTrue((root / "shared-volumes").is_mount())

        exercise = Path(self.cluster.folder, "kill.yaml")
        exercise.write_text("exercise: kill\nwhy: An agent restarts.\nsteps: [{fault: process.kill, on: {nodes: 1}}]\ncriteria: {healthy: 120s}\n")
        self.cluster.skep("exercise", "run", exercise, "--out", f"{self.cluster.data}/user", timeout=300)
        wait_for(lambda: len(self.running().items() - daemons.items()) == 1, "the agent restarts")

        refused = self.cluster.skep("dev", "stop", before=["setsid"], check=False)
        self.assertEqual(refused.returncode, FAILED)
        self.assertIn(b"run in a terminal: skep dev stop", refused.stderr)
        self.assertEqual(len(self.running()), 4)
        self.stop()

    def test_root_needs_only_its_copies_and_stops_a_dead_cluster(self) -> None:
        prefix = self.installed()
        root = self.start("--restart", programs=prefix / "bin")
        self.assertTrue((root / "lib/skep/libbundled.so.0").exists())
        shutil.rmtree(prefix)
        shell('cd "$1/lib/skep"; ./uv --version; test -s e2b_dockerfile_utils.whl', root)  # Builders get this directory.
        first = self.running()["n1"]
        os.kill(first, signal.SIGKILL)
        wait_for(lambda: self.running().get("n1", first) != first, "the agent restarts")
        self.run_an_image()
        supervisors = [int(Path(folder, "supervisor/pid").read_text().split()[0]) for folder in (root, self.cluster.data)]
        for pid in [*supervisors, *self.running().values(), *root_processes()]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not self.running(), "all daemons end")

        link = Path(self.cluster.data, "root")
        shell('ln -sfn "$1/n1" "$2"', root, link)
        self.assertIn(b"not a link to a directory in", self.cluster.skep("dev", "stop", check=False).stderr)
        shell('ln -sfn "$1" "$2"', root, link)
        self.stop()

    def test_ctrl_c_stops_a_cluster_in_the_foreground(self) -> None:
        self.typed([f"{BIN}/skep", "dev", "--sudo"], PASSWORD, CTRL_C, PASSWORD)
        self.assert_nothing_left()

    def test_a_failed_start_leaves_nothing(self) -> None:
        self.assertIn(b"--sudo cannot start the agents of --pool", self.cluster.skep("dev", "--sudo", "--pool", "p", check=False).stderr)
        self.assertIn("cannot start the agents as root", self.typed([f"{BIN}/skep", "dev", "--sudo"], CTRL_C, code=FAILED))
        self.assert_nothing_left()
        prefix = self.installed()
        (prefix / "libexec/skep/skep-cell").unlink()
        self.assertIn("skep-cell: not found", self.typed([prefix / "bin/skep", "dev", "--sudo"], PASSWORD, PASSWORD, code=FAILED))
        self.assert_nothing_left()

    def test_the_quickstart_needs_consent(self) -> None:
        """The script's own steps are replaced by programs that print their arguments."""
        tree = Path(self.cluster.home)
        shell(f"""cd "$1"; mkdir -p deploy build/release/bin; cp "$2"/deploy/quickstart.sh "$2"/deploy/check-sandbox.sh "$2"/deploy/host_system.sh deploy
            echo 'use_toolchain() {{ :; }}' >>deploy/host_system.sh
            for program in deploy/install-deps.sh build/release/bin/cmake build/release/bin/skep; do
                printf '#!/bin/sh\\necho "<$*>"; [ "$2" != status ]\\n' >$program; chmod +x $program
            done; chown -R {USER} .""", tree, SOURCE)
        script = tree / "deploy/quickstart.sh"
        for said in self.typed([script], "y\n"), self.typed([script, "--sudo"]):
            self.assertIn("<dev --detach --sudo>", said)
        for said in self.typed([script], "\n"), self.typed([script, "--no-sudo"]), self.typed(["sh", "-c", f"echo y | {script}"]):
            self.assertIn("<dev --detach>", said)
