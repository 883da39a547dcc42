"""What ML stacks need of a sandbox: network interfaces, libraries in /tmp, and an image's own Python."""

import json
import os
import shutil

from cluster import FAILED, run, wait_for
from projects import ProjectCase, write_files

BUILD_IMAGE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../deploy/build-python-image.sh")
HELPERS = """
import ctypes, shutil, socket
def runs_in(folder):
    return subprocess.run(shutil.copy('/bin/true', folder), shell=True).returncode == 0
def interfaces():
    first = ctypes.c_void_p()
    return ctypes.CDLL(None).getifaddrs(ctypes.byref(first)) == 0 and [name for _, name in socket.if_nameindex()]
def compile_and_load(name):
    subprocess.run(["/usr/bin/gcc", "-shared", "-fPIC", "-x", "c", "-o", name, "-"], input=b"int answer(void) { return 42; }", check=True)
    try:
        return ctypes.CDLL(name)
    except OSError:
        return None
"""
AT_LOAD = """
kept, removed = compile_and_load("/tmp/kept.so"), compile_and_load("/tmp/removed.so")
os.remove("/tmp/removed.so")
"""
BOTH = "resources: {tmp_exec: yes, tmp: 32Mi}\nnetwork: {interfaces: yes}\n"


class Sandboxes(ProjectCase):
    GVISOR = True

    def test_each_refusal_names_its_key(self):
        self.deploy(self.project("plain", "{}", imports=HELPERS, more="resources: {tmp_exec: no}\n"))
        self.assertEqual(self.value("plain", "[interfaces(), compile_and_load('/tmp/k.so'), runs_in('/tmp')]"), [False, None, False])
        self.fails(FAILED, "call", "plain", "--data", json.dumps("ctypes.CDLL('/tmp/k.so')"), says="set resources.tmp_exec: yes")
        self.fails(FAILED, "call", "plain", "--data", json.dumps("__import__('socket').if_nameindex()"), says="set network.interfaces: yes")
        self.assertNotIn(b"family 16", self.cluster.skep("logs", "plain").stdout)

    def test_cold_and_restored_instances_have_both_in_both_sandboxes(self):
        expression = json.dumps("""[interfaces(), kept.answer(), removed.answer(), compile_and_load('/tmp/new.so').answer(),
            runs_in('/tmp'), runs_in('/dev/shm')]""")
        for isolation in ("cell", "gvisor"):
            more = BOTH + f"isolation: {isolation}\nsnapshot: memory\nscaling: {{idle: 300ms}}\n"
            self.deploy(self.project(isolation, "{}", imports=HELPERS + AT_LOAD, more=more))

            def restored():
                answer = self.cluster.call_json(isolation, expression)
                self.assertEqual(json.loads(answer["output"]), [["lo"], 42, 42, 42, True, False])
                wait_for(lambda: not self.cluster.ps(isolation), "the instance stops")
                return answer.get("origin") in ("restored", "standby")

            wait_for(restored, "an instance is restored", 120)

    def test_python_is_the_first_on_the_path_of_the_image(self):
        root = os.path.join(self.cluster.folder, "root")
        self.assertEqual(run([BUILD_IMAGE, "--installed", root], timeout=200).returncode, 0)
        os.makedirs(f"{root}/opt/venv/bin")
        os.symlink(os.path.realpath("/usr/bin/python3"), f"{root}/opt/venv/bin/python3")
        write_files(root, {"opt/venv/pyvenv.cfg": "home = /usr/bin\n"})
        os.remove(f"{root}/usr/bin/python3")
        self.cluster.skep("image", "import", "venv", root, timeout=200)
        shutil.rmtree(root)
        for isolation in ("cell", "gvisor"):
            name, more = f"venv-{isolation}", f"image: venv\nisolation: {isolation}\nscaling: {{min: 1}}\n"
            self.fails(FAILED, "deploy", self.project(name, "{}", more=more), says="did not start: .*python3 is not on PATH; .* set python:")
            for key in ("env: {PATH: '/nowhere:bin:/opt/venv/bin'}", "python: /opt/venv/bin/python3"):
                self.deploy(self.project(name, "{}", more=more + key))
                self.assertEqual(self.value(name, "[sys.executable, sys.prefix]"), ["/opt/venv/bin/python3", "/opt/venv"])
