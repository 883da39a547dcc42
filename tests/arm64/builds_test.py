"""Builds on an arm64 cluster. The steps pypi and dockerfile run these tests in the emulated machine."""

import pathlib
import shutil

from buildah import busybox_files
from cluster import BIN, ClusterCase
from debian_images import write_image
from projects import ProjectCase, write_files

DOCKERFILE = """FROM --platform=linux/arm64 base
ARG TARGETARCH
COPY greeting /result
RUN --network=none echo "$TARGETARCH $(uname -m)" >>/result
"""


class Packages(ProjectCase):
    def test_a_function_uses_a_compiled_package(self):
        shutil.copytree(pathlib.Path(BIN).with_name("pypi"), self.wheels, dirs_exist_ok=True)
        self.deploy(self.project("escapes", "{python: requirements.txt}", {"requirements.txt": "markupsafe\n"}, "import markupsafe._speedups"))
        self.assertEqual(self.value("escapes", "markupsafe.escape('<')"), "&lt;")
        self.assertRegex(self.value("escapes", "markupsafe._speedups.__file__"), r"-aarch64-linux-gnu\.so$")


class Dockerfile(ClusterCase):
    AGENTS = 1

    def test_a_step_runs_on_arm64(self):
        top = pathlib.Path(self.cluster.folder)
        self.cluster.skep("setting", "set", "builder.disk", "256Mi")
        self.cluster.skep("image", "import", "base", write_image(top / "base", None, busybox_files()))
        manifest = "name: built\nimage: ./Dockerfile\ncommand: [cat, /result]\n"
        write_files(top / "project", {"Dockerfile": DOCKERFILE, "greeting": "hello\n", "skep.yaml": manifest})
        self.cluster.skep("deploy", top / "project", timeout=280)
        self.assertEqual(self.cluster.call("built"), b"hello\narm64 aarch64\n")
