"""Sandboxes as workstations: Debian's packages in an image, large files, an agent without root, and a node that runs out of memory."""

import hashlib
import json
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

import ordinary_test
from cluster import Cluster, wait_for
from debian_images import SOURCE, apt_files, write_image
from mirrors import PUBLIC, Mirrors
from sandboxes_test import COUNTER, EDITS, FILL, SandboxCase, deploy_project

PACKAGES = ("gcc", "libc6-dev", "postgresql", "python3-ipykernel")
BOX = {"isolation": "cell", "sandbox": "{max: 4}"}
LARGE = {"lib/large": b"1234" * (3 << 20)}
LARGE_EDITS = "printf x >>lib/large; mv lib/large moved; [ $(wc -c <moved) = 12582913 ]; cp moved /tmp; rm moved"
KERNEL = """
from jupyter_client.manager import run_kernel
with run_kernel(startup_timeout=300) as kernel:
    kernel.execute_interactive("open('out.csv', 'w').write('a'); print(6 * 7)", timeout=300)
"""


def download(root: str, folder: pathlib.Path) -> None:
    """Makes the directory a flat repository with what the archive `root` needs for PACKAGES."""
    (folder / "lists/partial").mkdir(parents=True)
    (folder / "status").write_bytes(subprocess.check_output(["tar", "-xOf", root, "./var/lib/dpkg/status"]))
    (folder / "sources.list").write_text(str(apt_files()["etc/apt/sources.list"]))
    paths = {"State::status": "status", "State::lists": "lists", "State::extended_states": "states", "Cache": ".", "Cache::archives": ".",
             "Etc::sourcelist": "sources.list", "Etc::sourceparts": "none"}
    apt = ["apt-get", "-qq", "-oAPT::Sandbox::User=root", "-oAcquire::Languages=none", *(f"-oDir::{key}={folder / path}" for key, path in paths.items())]
    subprocess.run([*apt, "update"], check=True)
    subprocess.run([*apt, "install", "--download-only", "--no-install-recommends", *PACKAGES], check=True)
    with open(folder / "Packages", "w", encoding="utf-8") as index:
        for number, path in enumerate(sorted(folder.glob("*.deb"))):
            index.write(subprocess.check_output(["dpkg-deb", "--field", path], text=True))
            index.write(f"Filename: {number}.deb\nSize: {path.stat().st_size}\nSHA256: {hashlib.sha256(path.read_bytes()).hexdigest()}\n\n")
            path.rename(folder / f"{number}.deb")


def works(cluster: Cluster, function: str, script: str) -> None:
    """The second sandbox must not see the changes of the first."""
    for _ in range(2):
        cluster.skep("exec", function, "--", "sh", "-exc", script, input=b"")


class Debian(SandboxCase):
    AGENTS = 1

    @classmethod
    def setUpClass(cls) -> None:
        cls.root = subprocess.check_output([SOURCE / "tests/clean/root.sh", "--archive", "bookworm", "curl", "systemd-standalone-sysusers"], text=True).strip()
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="skep-mirrors.")))
        download(cls.root, cls.folder / "debian")
        cls.addClassCleanup(Mirrors(cls.folder).close)
        super().setUpClass()
        image = write_image(cls.folder / "image", cls.root, {"etc/apt/sources.list": f"deb [trusted=yes] http://{PUBLIC}/debian ./\n"})
        cls.cluster.skep("image", "import", "debian", image, timeout=600)

    def test_packages_a_compiler_a_kernel_and_a_database(self) -> None:
        self.cluster.deploy_files("box", {}, command="[sh]", image="debian", network=f'{{egress: ["{PUBLIC}/32:80"]}}', **BOX)
        with self.client.function("box").sandbox() as box:
            def output(command: str) -> bytes:
                return box.run(command, check=True, timeout=800).stdout

            output(f"apt-get update && apt-get install -y --no-install-recommends {' '.join(PACKAGES)}")
            box.write("hello.c", '#include <stdio.h>\nint main(void) { puts("hello"); }\n')
            self.assertEqual(output("gcc hello.c && ./a.out"), b"hello\n")
            output("service postgresql start")
            box.write("kernel.py", KERNEL)
            self.assertEqual((output("python3 kernel.py"), box.read("out.csv")), (b"42\n", b"a"))
            self.assertEqual(output("su postgres -c \"psql -qAtc 'create table t as select 7; table t'\""), b"7\n")

    def test_several_users_and_a_full_root(self) -> None:
        for name, resources in ("memory", "{memory: 128Mi, tmp: 1Gi}"), ("disk", "{memory: 128Mi, disk: 64Mi}"):
            deploy_project(self.cluster, name, LARGE, image="debian", resources=resources, **BOX)
            with self.subTest(name), self.client.function(name).sandbox() as box:
                box.run(["sh", "-exc", f"{LARGE_EDITS}; {EDITS}"], check=True)
                other = ["setpriv", "--reuid=33", "--regid=33", "--clear-groups", "sh", "-ec"]
                self.assertEqual(box.run([*other, "umask 77; echo a >/tmp/own; cat /dev/stdin >/dev/stdout"], stdin="b").stdout, b"b")
                self.assertEqual(box.start([*other, "echo c >/dev/stdout"], tty=True).wait().stdout, b"c\r\n")
                self.assertEqual(box.read("/tmp/own"), b"a\n")
                box.write("/tmp/own", "d")
                self.assertEqual(box.run([*other, "cat /tmp/own"]).stdout, b"d")
                self.assertTrue(box.run([*other, "sleep 600"], timeout=0.5).timed_out)
                self.assertEqual(box.run([*other, "tail /dev/zero"]).out_of_memory, "memory limit of 128 MiB reached")
                self.assertEqual(box.run(FILL).stderr.count(b"No space left"), 3)
                box.run("rm full /tmp/full /dev/shm/full", check=True)


class Users(SandboxCase):
    AGENTS = 1

    def test_no_user_of_an_image_reaches_the_private_procfs(self) -> None:
        libraries = re.findall(r"/\S+", subprocess.check_output(["ldd", "/bin/sh"], text=True))
        root = f"{self.cluster.folder}/shell.tar"
        subprocess.run(["tar", "-chf", root, "-C/", *(path[1:] for path in ["/bin/sh", *libraries])], check=True)
        for user in "0", "33":
            name = f"user{user}"
            self.cluster.skep("image", "import", name, write_image(f"{self.cluster.folder}/{name}", root, User=user, WorkingDir="/proc/self/fd/5"))
            self.cluster.deploy_files(name, {}, command="[sh]", image=name, resources="{memory: 64Mi}", **BOX)
            with self.subTest(name), self.client.function(name).sandbox() as box:
                for proc in ".", "/proc/1/fd/5", "/proc":
                    self.assertNotEqual(box.run(f"echo 1000 >>{proc}/$$/oom_score_adj").code, 0, proc)
                self.assertEqual(box.run("a=a; while :; do a=$a$a; done").out_of_memory, "memory limit of 64 MiB reached")
                self.assertEqual(box.run("pwd").stdout, b"/\n")


class SmallNode(SandboxCase):
    AGENTS = 1

    def test_a_full_node_costs_one_command(self) -> None:
        cluster = self.cluster
        cluster.skep("setting", "set", "isolation.interval", "0s")
        config = pathlib.Path(cluster.data, "n1", "config.yaml")
        config.write_text(re.sub(r"capacity: \{.*\}", "capacity: {cpu: 4, memory: 1Gi}", config.read_text()))
        cluster.kill("n1", signal.SIGTERM)
        cluster.restart("n1")
        wait_for(lambda: cluster.nodes()["n1"]["memory_bytes"] == 1 << 30, "the node has its new capacity")
        cluster.skep("namespace", "create", "other")
        cluster.deploy_python("other/neighbor", "kept = b'x' * (700 << 20)" + COUNTER, resources="{memory: 768Mi}")
        cluster.deploy_python("box", COUNTER, **BOX)
        cluster.call("other/neighbor", "1")
        with self.client.function("box").sandbox() as box:
            self.assertRegex(box.run("tail /dev/zero").out_of_memory, "the machine ran out of memory")
            self.assertEqual(json.loads(cluster.call("other/neighbor", "2")), [1, 2])
            cluster.skep("function", "delete", "other/neighbor", "--yes")
            wait_for(lambda: len(cluster.ps()) == 1, "the neighbor has ended")
            self.assertEqual(box.run("tail /dev/zero").out_of_memory, "memory limit of 512 MiB reached")

    def test_large_files_can_be_changed(self) -> None:
        deploy_project(self.cluster, "large", LARGE)
        works(self.cluster, "large", f"{LARGE_EDITS}; {EDITS}")

    def test_the_runner_outlives_small_processes_and_unread_output(self) -> None:
        self.cluster.deploy_python("small", COUNTER, resources="{memory: 64Mi}", **BOX)
        with self.client.function("small").sandbox() as box:
            writers = [box.start(["head", "-c5000000", "/dev/zero"]) for _ in range(30)]
            self.assertEqual([len(writer.wait().stdout) for writer in writers], [5000000] * 30)
            box.run("for i in $(seq 900); do sleep 600 & done")
            wait_for(lambda: box.run("kill -9 -1").code == 0, "a command has ended the others")
            box.run("cd /tmp; seq 100000 | xargs touch 2>/dev/null; " + FILL)
            box.run("find /tmp /dev/shm -type f -delete", check=True)


class WithoutRoot(unittest.TestCase):
    def test_the_working_directory_is_writable(self) -> None:
        ordinary_test.setUpModule()
        cluster = ordinary_test.UsersCluster()
        self.addCleanup(cluster.remove)
        cluster.skep("dev", "--schedulers", 1, "--agents", 1, "--no-web", "--detach")
        deploy_project(cluster, "small", {})
        works(cluster, "small", EDITS)
        deploy_project(cluster, "desk", {}, volumes="{/v: {shared: desks, subdirectory: required}}")
        for name in "ab":
            self.assertEqual(cluster.skep("exec", "desk", "--subdirectory", name, "--", "sh", "-c", "ls /v; touch /v/mine").stdout, b"")
        deploy_project(cluster, "large", LARGE)
        works(cluster, "large", f"{LARGE_EDITS}; echo >>lib/data; mv lib new; rm -r new main.py")
        cluster.skep("dev", "stop")
