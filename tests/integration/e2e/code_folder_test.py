"""`code: /opt/code` leaves /app to the image, with each kind of root and sandbox."""

import glob
import json
import re
import subprocess
import unittest

import ordinary_test
from cluster import Cluster, wait_for
from debian_images import write_image
from sandboxes_test import SandboxCase

HANDLER = """
import os
def describe():
    return {"code": __file__, "cwd": os.getcwd(), "large": os.path.exists("large"), "app": sorted(os.listdir("/app")), "writable": os.access("/app", os.W_OK)}
if os.access("/app", os.W_OK):
    open("/app/loaded", "w").close()
def handle(_):
    return describe()
"""
SERVER = """
import http.server, json, os, main
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(main.describe()).encode())
http.server.HTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"""
PYTHON = {"runtime": "python", "handler": "main.py:handle"}
VOLUME = "{/app/data: {shared: data}}"
LARGE = {"large": b"1234" * (2 << 20)}
ISOLATIONS = ("cell", "gvisor")


def deploy(cluster: Cluster, name: str, files: dict[str, str | bytes], **keys: str) -> None:
    cluster.deploy_files(name, {"main.py": HANDLER, **files}, code="/opt/code", **keys)


def expected(*app: str, large: bool = False, writable: bool = False) -> dict[str, object]:
    return {"code": "/opt/code/main.py", "cwd": "/opt/code", "large": large, "app": list(app), "writable": writable}


def shell(cluster: Cluster, name: str, script: str, *options: str) -> list[str]:
    return cluster.skep("exec", name, *options, "--", "sh", "-ec", script, input=b"").stdout.decode().split()


class CodeFolder(SandboxCase):
    AGENTS = 1
    GVISOR = True

    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        library = subprocess.check_output(["/usr/bin/python3", "-c", "import os; print(os.path.dirname(os.__file__))"], text=True).strip()
        programs = ["/usr/bin/python3", "/bin/sh", "/bin/ls"]
        needed = subprocess.check_output(["ldd", *programs, *glob.glob(f"{library}/lib-dynload/*.so")], text=True)
        paths = [*programs, library, *set(re.findall(r"(/\S+) \(", needed))]
        root = f"{cls.cluster.folder}/root.tar"
        subprocess.run(["tar", "-chf", root, "--hard-dereference", "--exclude=test", "--exclude=config-*", "-C/", *(path[1:] for path in paths)], check=True)
        cls.cluster.skep("image", "import", "own-1", write_image(f"{cls.cluster.folder}/image", root, {"app/kept": "k"}, WorkingDir="/app"), timeout=300)
        cls.cluster.skep("setting", "set", "builder.disk", "256Mi")

    def answer(self, name: str) -> object:
        return json.loads(self.cluster.call(name))

    def test_the_nodes_own_root_has_a_volume_in_app(self) -> None:
        for isolation in ISOLATIONS:
            with self.subTest(isolation):
                deploy(self.cluster, isolation, LARGE, isolation=isolation, volumes=VOLUME, **PYTHON)
                self.assertEqual(self.answer(isolation), expected("data", large=True))
                self.assertEqual(shell(self.cluster, isolation, "echo >>large; echo >/app/data/a; pwd"), ["/opt/code"])

    def test_a_read_only_image_keeps_its_app(self) -> None:
        for isolation in ISOLATIONS:
            with self.subTest(isolation):
                name = f"fixed-{isolation}"
                deploy(self.cluster, name, {}, isolation=isolation, image="own-1", **PYTHON)
                self.assertEqual(self.answer(name), expected("kept"))
                self.assertEqual(shell(self.cluster, name, "echo >new; pwd", "--save-as", name), ["/opt/code"])
                self.assertEqual(shell(self.cluster, name, "ls new /app/kept", "--saved", name), ["/app/kept", "new"])

    def test_a_writable_app_is_saved_without_the_code(self) -> None:
        for isolation in ISOLATIONS:
            with self.subTest(isolation):
                name = f"open-{isolation}"
                deploy(self.cluster, name, LARGE, isolation=isolation, image="own-1", root="writable", volumes=VOLUME, **PYTHON)
                self.assertEqual(self.answer(name), expected("data", "kept", "loaded", large=True, writable=True))
                self.assertEqual(shell(self.cluster, name, "echo >new; pwd", "--save-as", name), ["/app"])
                self.assertEqual(shell(self.cluster, name, "ls; [ -e /opt/code/large ]", "--saved", name), ["data", "kept", "new"])

    def test_a_standby_has_both_directories(self) -> None:
        for isolation in ISOLATIONS:
            with self.subTest(isolation):
                name = f"warm-{isolation}"
                deploy(self.cluster, name, {}, isolation=isolation, image="own-1", root="writable", snapshot="memory", scaling="{idle: 300ms}", **PYTHON)

                def origin(name: str = name) -> str:
                    wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance")
                    answer = self.cluster.call_json(name)
                    self.assertEqual(json.loads(answer["output"]), expected("kept", "loaded", writable=True))
                    return str(answer["origin"])

                wait_for(lambda: origin() == "standby", f"a standby of {name}", 120)

    def test_a_server_with_a_dockerfile_gets_its_code(self) -> None:
        files: dict[str, str | bytes] = {"serve.py": SERVER, "Dockerfile": "FROM own:1\nRUN echo >/app/built\n"}
        deploy(self.cluster, "server", files, image="./Dockerfile", server="[python3, -B, serve.py]")
        self.assertEqual(self.answer("server"), expected("built", "kept", "loaded", writable=True))

    def test_a_step_with_code_can_change_app(self) -> None:
        deploy(self.cluster, "steps", {}, image="own-1", build="{steps: [{run: 'ls main.py; echo >/app/built', code: yes}]}", **PYTHON)
        self.assertEqual(self.answer("steps"), expected("built", "kept", "loaded", writable=True))


class WithoutRoot(unittest.TestCase):
    def test_a_sandbox_saves_the_code_and_not_a_volume_at_app(self) -> None:
        ordinary_test.setUpModule()
        cluster = ordinary_test.UsersCluster()
        self.addCleanup(cluster.remove)
        cluster.skep("dev", "--schedulers", 1, "--agents", 1, "--no-web", "--detach")
        deploy(cluster, "plain", LARGE, volumes="{/app: {shared: data}}", **PYTHON)
        self.assertEqual(json.loads(cluster.call("plain")), expected("loaded", large=True, writable=True))
        shell(cluster, "plain", "rm large; echo >new", "--save-as", "draft")
        self.assertEqual(shell(cluster, "plain", "ls", "--saved", "draft"), ["main.py", "new", "skep.yaml"])
        cluster.skep("dev", "stop")
