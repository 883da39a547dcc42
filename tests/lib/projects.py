"""Function directories with packages, and wheels for them, so that pip needs no index."""

import functools
import http.server
import io
import json
import os
import pathlib
import shutil
import subprocess
import tarfile
import tempfile
import threading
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

# Builds a wheel whose module has the text of source.txt, without any other package.
BACKEND = """
import tomllib, zipfile
def build_wheel(to, *_, **__):
    name = tomllib.load(open("pyproject.toml", "rb"))["project"]["name"]
    info, file = f"{name}-0.1.dist-info", f"{name}-0.1-py3-none-any.whl"
    files = {f"{name}.py": open("source.txt").read(), f"{info}/METADATA": f"Metadata-Version: 2.1\\nName: {name}\\nVersion: 0.1\\n",
             f"{info}/WHEEL": "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n"}
    with zipfile.ZipFile(f"{to}/{file}", "w") as wheel:
        for path, text in {**files, f"{info}/RECORD": "".join(f"{path},,\\n" for path in [*files, f"{info}/RECORD"])}.items():
            wheel.writestr(zipfile.ZipInfo(path), text)
    return file
build_editable = build_wheel
"""
BUILD_SYSTEM = '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]\n'
ENCODINGS = {"CRLF": "utf-8", "a byte order mark": "utf-8-sig", "UTF-16": "utf-16"}


def node_python_version() -> str:
    """The nodes run Debian's Python, which need not be that of the tests."""
    program = "import sys; print('%d.%d' % sys.version_info[:2])"
    return subprocess.check_output(["/usr/bin/python3", "-c", program], text=True).strip()


def write_library(folder, name, version):
    """A package in a directory. Its module has VERSION."""
    write_files(folder, {"backend.py": BACKEND, "source.txt": f"VERSION = '{version}'\n",
                         "pyproject.toml": f'[project]\nname = "{name}"\nversion = "0.1"\n{BUILD_SYSTEM}'})


def publish_repository(source: str, served: str) -> None:
    """Commits a directory to the branch main of a repository that any HTTP server can serve."""
    for words in (["init", "-b", "main"], ["add", "."], ["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-m", "first"],
                  ["update-server-info"]):
        subprocess.run(["git", "-C", source, *words], check=True, capture_output=True)
    shutil.copytree(f"{source}/.git", served)


def npm_archive(name, version, more=None, **manifest):
    """The package exports its version, unless it has an install script."""
    files = {"package.json": json.dumps({"name": name, "version": version, **manifest}), **(more or {})}
    files.update({} if "scripts" in manifest else {"index.js": f"module.exports = '{version}'"})
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w:gz") as tar:
        for path, text in files.items():
            entry = tarfile.TarInfo(f"package/{path}")
            entry.size = len(text)
            tar.addfile(entry, io.BytesIO(text.encode()))
    return out.getvalue()


def encodings(folder, *names):
    """Saves the files with CRLF in each encoding in turn, and yields its description."""
    texts = {pathlib.Path(folder, name): pathlib.Path(folder, name).read_text(encoding="utf-8") for name in names}
    for description, encoding in ENCODINGS.items():
        for path, text in texts.items():
            path.write_text(text, encoding=encoding, newline="\r\n")
        yield description
    for path, text in texts.items():
        path.write_text(text, encoding="utf-8")


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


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


def programs_showing(text: str) -> list[str]:
    """The programs whose command lines have a text that the test has made up."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            words = (path / "cmdline").read_text(errors="replace")
        except OSError:  # It has exited.
            continue
        found += [words.partition("\0")[0]] * (text in words)
    return found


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
        """Returns the revision, and what the command and its tools said."""
        done = self.cluster.skep("deploy", "--no-trial", "--verbose", folder, "-o", "json", *args, timeout=280)
        return json.loads(done.stdout)["revision"], done.stderr.decode()

    def value(self, name, expression):
        return json.loads(self.cluster.call(name, json.dumps(expression)))

    def forget_layers(self):
        """The next deploy is as from another machine."""
        shutil.rmtree(os.path.join(self.cache, "skep", "layers"), ignore_errors=True)

    @classmethod
    def serve(cls, folder, handler=QuietFiles):
        """Returns the URL of a server for the directory's files."""
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(handler, directory=folder))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cls.addClassCleanup(server.server_close)
        cls.addClassCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def layer_bytes(self):
        """Layers are not compressed, and those of weights keep their files beside the image."""
        layers = pathlib.Path(self.cache, "skep", "layers")
        return b"".join(path.read_bytes() for path in [*layers.glob("*/image"), *layers.glob("*/files/**/*")] if path.is_file())
