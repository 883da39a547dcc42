"""What a saved sandbox keeps: in a cell, under gVisor, over many generations, and across faults."""

import os
import pathlib
import re
import shutil
import signal
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor, wait

import ordinary_test
from cluster import wait_for
from debian_images import write_image
from projects import write_files
from sandboxes_test import SandboxCase, deploy_project, skep

PROGRAMS = "sh cat chmod chown cksum find head ln mkdir mv rm sort touch truncate"
BOX = {"isolation": "cell", "sandbox": "{max: 8}", "resources": "{cpu: 500m, memory: 256Mi, tmp: 128Mi}"}
APP_EDITS = "rm main.py; mv lib old; echo b >>old/data; ln -s /etc/shadow link; mkdir -m 700 private; touch -d 2001-02-03 old/data"
ROOT_EDITS = "mv /srv/a /srv/b; rm /srv/b/gone; echo new >/srv/new; chown 33:44 /srv/new /app/old; chmod 640 /srv/new; touch -d 2002-03-04 /srv/new /app/large"
LISTING = "find {} -printf '%p %M %U %G %l' -type f -printf ' %TY %s\\n' -o -printf '\\n' | sort"


def output(box: skep.Sandbox, command: str) -> str:
    return box.run(["sh", "-ec", command], check=True).stdout.decode()


class Saves(SandboxCase):
    SCHEDULERS = 3
    AGENTS = 2
    GVISOR = True

    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        programs = [f"/bin/{name}" for name in PROGRAMS.split()]
        libraries = set(re.findall(r"(/\S+) \(", subprocess.check_output(["ldd", *programs], text=True)))
        root = f"{cls.cluster.folder}/root.tar"
        subprocess.run(["tar", "-chf", root, "-C/", *(path[1:] for path in [*programs, *libraries])], check=True)
        cls.cluster.skep("image", "import", "small", write_image(f"{cls.cluster.folder}/image", root, {"srv/a/gone": "", "srv/a/kept": "k"}))
        cls.cluster.skep("namespace", "create", "lab")
        cls.cluster.skep("setting", "set", "builder.disk", "256Mi")
        for name in "box", "lab/box":
            deploy_project(cls.cluster, name, {}, image="small", **BOX)

    def files_return(self, name: str, **keys: str) -> None:
        cluster, has_image = self.cluster, "image" in keys
        listing = LISTING.format("/app /srv" if has_image else "/app")
        cluster.skep("secret", "set", name, "--file", "-", input=b"a secret value")
        deploy_project(cluster, name, {"large": bytes(2 << 20)}, secrets=f"[{name}]", volumes="{/cache: {cache: c, size: 16Mi}}", **{**BOX, **keys})
        function = self.client.function(name)
        with function.sandbox() as box:
            output(box, f"{APP_EDITS}; {ROOT_EDITS if has_image else 'true'}; echo >/cache/{name}; cat /run/secrets/{name}")
            box.write("/tmp/.skep-sandbox", "the secrets of a client of release 0.2.0")
            before, node = output(box, listing), cluster.ps(name)[0]["node"]
            box.save(name)
            output(box, "rm old/data")
        cluster.skep("node", "cordon", node)
        self.addCleanup(cluster.skep, "node", "uncordon", node)
        with function.sandbox(saved=name) as box:
            self.assertEqual(output(box, listing), before)
            output(box, "echo c >>old/data")
            cluster.skep("sandbox", "save", box.id, name, env={**cluster.environ, **{f"SKEP_{key.upper()}": self.web[key] for key in ("url", "ca", "token")}})
        with self.client.function("box" if has_image else "tools").sandbox(saved=name) as box:
            self.assertEqual(output(box, f"[ ! -e /cache/{name} ]; [ ! -e /run/secrets/{name} ]; [ ! -e /tmp/.skep-sandbox ]; cat old/data"), "ab\nc\n")
        self.assertRaises(skep.Error, self.client.function("lab/box").sandbox, saved=name)

    def test_a_root_returns_on_another_node(self) -> None:
        self.files_return("root", image="small")

    def test_a_working_directory_returns_on_another_node(self) -> None:
        self.files_return("plain")

    @unittest.skipIf(not shutil.which("runsc"), "no runsc")
    def test_a_root_returns_under_gvisor(self) -> None:
        self.files_return("guarded", image="small", isolation="gvisor")

    def test_any_number_of_generations(self) -> None:
        function = self.client.function("box")
        for n in range(40):
            with function.sandbox(saved="chain" if n else None) as box:
                self.assertEqual(output(box, f"mv /srv/* /srv/{n}; rm /srv/{n}/gone*; echo >/srv/{n}/gone{n}; printf x >>count; cat count /srv/*/*"),
                                 "x" * (n + 1) + "\nk")
                box.save("chain")

    def test_running_commands_are_saved_at_one_instant_and_continue(self) -> None:
        def save(name: str) -> None:
            function = self.client.function(name)
            with function.sandbox() as box:
                output(box, "head -c 9M /dev/zero >/m")
                writer = box.start("echo >/a; echo >/z; echo; until [ -e /stop ]; do echo >>/a; echo >>/z; done")
                writer.read()
                box.save("busy")
                box.write("/stop", "")
                self.assertEqual(writer.wait().code, 0)
            with function.sandbox(saved="busy") as box:
                self.assertIn(len(box.read("/a")) - len(box.read("/z")), (0, 1))

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(save, ["box", "box", "box", "lab/box"]))

    def test_a_hundred_build_steps(self) -> None:
        steps = "".join(f"RUN mv /srv/* /srv/{n} && rm /srv/{n}/gone* && echo >/srv/{n}/gone{n} && printf x >>/count\n" for n in range(100))
        folder = pathlib.Path(self.cluster.folder, "deep")
        write_files(folder, {"skep.yaml": "name: deep\nimage: ./Dockerfile\ncommand: [sh]\n", "Dockerfile": f"FROM small\n{steps}"})
        self.cluster.skep("deploy", folder, timeout=600)
        self.assertEqual(self.cluster.call("deep", "echo /srv/*/*; cat /count"), b"/srv/99/gone99 /srv/99/kept\n" + b"x" * 100)

    def test_a_sparse_file_counts_in_full(self) -> None:
        with self.client.function("box").sandbox() as box:
            for size in "33G", "2T":
                output(box, f"truncate -s {size} /holes")
                self.assertRaisesRegex(skep.Error, "sparse files", box.save, "holes")
            output(box, "rm /holes")
            box.save("holes")

    def test_a_save_survives_its_agent_and_its_leader(self) -> None:
        cluster, function = self.cluster, self.client.function("lab/box")
        with function.sandbox() as box, ThreadPoolExecutor() as pool:
            checksum = output(box, "head -c 100M /dev/urandom >/large; cksum /large")
            node = next(row["node"] for row in cluster.ps("lab/box") if row["instance"] == box.instance)
            images = pathlib.Path(cluster.vault(node), "images")
            known, leader = set(images.iterdir()), cluster.leader()
            saving = pool.submit(box.save, "large")
            for suffix, victim in ("", node), (".erofs", leader):
                wait_for(lambda: set(images.glob(f"*{suffix}")) - known, "the node has a new file", pause=0.005)
                cluster.kill(victim)
                cluster.restart(victim)
            saving.result()
            self.assertEqual(output(box, "cksum /large"), checksum)
        with function.sandbox(saved="large") as box:
            self.assertEqual(output(box, "cksum /large"), checksum)

    def test_a_save_waits_until_the_cell_has_reported_its_start(self) -> None:
        cluster, function = self.cluster, self.client.function("box")
        with function.sandbox() as box, ThreadPoolExecutor() as pool:
            output(box, "echo early >/file")
            node = next(row["node"] for row in cluster.ps("box") if row["instance"] == box.instance)
            supervisor = cluster.cell_pid(node, box.instance)
            # The next agent process adopts the cell, and gets no report from a stopped supervisor.
            os.kill(supervisor, signal.SIGSTOP)
            try:
                cluster.kill(node)
                cluster.restart(node)
                saving = pool.submit(box.save, "early")
                wait([saving], timeout=3)
            finally:
                os.kill(supervisor, signal.SIGCONT)
            saving.result()
        with function.sandbox(saved="early") as box:
            self.assertEqual(output(box, "cat /file"), "early\n")


class WithoutRoot(unittest.TestCase):
    def test_the_working_directory_returns(self) -> None:
        ordinary_test.setUpModule()
        cluster = ordinary_test.UsersCluster()
        self.addCleanup(cluster.remove)
        cluster.skep("dev", "--schedulers", 1, "--agents", 1, "--no-web", "--detach")
        deploy_project(cluster, "plain", {})
        listing = LISTING.format("/app")
        before = cluster.skep("exec", "plain", "--save-as", "draft", "--", "sh", "-ec", f"{APP_EDITS}; {listing}").stdout
        self.assertEqual(cluster.skep("exec", "plain", "--saved", "draft", "--", "sh", "-ec", listing).stdout, before)
        cluster.skep("dev", "stop")
