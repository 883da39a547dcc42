"""Function directories with packages, and wheels for them, so that pip needs no index."""

import json
import os
import shutil
import tempfile
import zipfile

from cluster import ClusterCase

# Runs the Python expression that it is called with.
EVALUATES = """
import json, os, subprocess, sys
compiled = []
sys.addaudithook(lambda event, args: event == "compile" and str(args[1]).startswith(("/opt/packages", "/opt/conda", "/usr/")) and compiled.append(args[1]))
def output(*words):
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
%s
def handle(expression):
    return eval(expression)
"""


def write_files(folder, files):
    for path, text in files.items():
        os.makedirs(os.path.dirname(os.path.join(folder, path)), exist_ok=True)
        with open(os.path.join(folder, path), "w", encoding="utf-8") as f:
            f.write(text)


def write_wheel(folder, name, version, needs=(), files=None):
    """The module NAME has VERSION, and the program NAME prints it."""
    info = f"{name}-{version}.dist-info"
    files = {
        f"{name}/__init__.py": f"VERSION = '{version}'\ndef main():\n    print(VERSION)\n",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n" + "".join(f"Requires-Dist: {n}\n" for n in needs),
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/entry_points.txt": f"[console_scripts]\n{name} = {name}:main\n",
        **(files or {}),
    }
    files[f"{info}/RECORD"] = "".join(f"{path},,\n" for path in [*files, f"{info}/RECORD"])
    os.makedirs(folder, exist_ok=True)
    with zipfile.ZipFile(os.path.join(folder, f"{name}-{version}-py3-none-any.whl"), "w") as wheel:
        for path, text in files.items():
            wheel.writestr(zipfile.ZipInfo(path), text)


class ProjectCase(ClusterCase):
    """A cluster with a layer cache of its own, and a directory of wheels as pip's only source."""

    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.wheels = os.path.join(cls.cluster.folder, "wheels")
        cls.cache = os.path.join(cls.cluster.folder, "cache")
        cls.cluster.environ.update(XDG_CACHE_HOME=cls.cache, PIP_NO_INDEX="1", PIP_FIND_LINKS=cls.wheels)
        write_wheel(cls.wheels, "base", "1.0", files={"base.pth": "import sys; sys.base_was_here = True\n"})
        write_wheel(cls.wheels, "top", "1.0", needs=["base"])

    def project(self, name, packages, files=None, imports="", more=""):
        folder = tempfile.mkdtemp(prefix="a project ", dir=self.cluster.folder)
        manifest = f"name: {name}\nruntime: python\nhandler: main.py:handle\npackages: {packages}\n{more}"
        write_files(folder, {"skep.yaml": manifest, "main.py": EVALUATES % imports, **(files or {})})
        return folder

    def deploy(self, folder, *args):
        """Returns the revision, and what the command said."""
        done = self.cluster.skep("deploy", "--no-trial", folder, "-o", "json", *args, timeout=280)
        return json.loads(done.stdout)["revision"], done.stderr.decode()

    def value(self, name, expression):
        return json.loads(self.cluster.call(name, json.dumps(expression)))

    def forget_layers(self):
        shutil.rmtree(os.path.join(self.cache, "skep", "layers"))
