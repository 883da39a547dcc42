"""A cluster that builds packages from the tests' mirrors, and a laptop that deploys to it."""

import json
import os
import pathlib
import shutil
import tempfile
import unittest

from cluster import wait_for
from laptop import Laptop
from mirrors import PRIVATE, PUBLIC, Mirrors
from projects import ProjectCase

BUILD_SECONDS = 280
SMALL = "resources: {cpu: 100m, memory: 128Mi}\n"
PIP = {"PIP_INDEX_URL": f"http://{PUBLIC}/simple", "PIP_TRUSTED_HOST": f"{PUBLIC} {PRIVATE}"}


class BuilderCase(ProjectCase):
    mirrors = None

    @classmethod
    def setUpClass(cls):
        if BuilderCase.mirrors is None:  # The clusters of a module share the network namespace that this makes.
            folder = tempfile.mkdtemp(prefix="skep-mirrors.")
            unittest.addModuleCleanup(shutil.rmtree, folder)
            BuilderCase.mirrors = Mirrors(folder)
            unittest.addModuleCleanup(cls.mirrors.close)
            cls.mirrors.add_wheel("base", "1.0")
            cls.mirrors.add_wheel("top", "1.0", needs=["base"])
        super().setUpClass()

    @classmethod
    def prepare(cls):
        cls.cache = os.path.join(cls.cluster.folder, "cache")
        cls.cluster.environ.update(PIP, XDG_CACHE_HOME=cls.cache, no_proxy="*", PIP_CONFIG_FILE=os.devnull)
        cls.web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())
        cls.mac = cls.laptop().log_in(cls.web)
        for name, value in {"builder.disk": "256Mi", **{f"builder.env.{name}": value for name, value in PIP.items()}}.items():
            cls.cluster.skep("setting", "set", name, value)

    @classmethod
    def laptop(cls, **how):
        return Laptop(tempfile.mkdtemp(dir=cls.cluster.folder), **how)

    def project(self, name, packages, files=None, imports="", more=""):
        return pathlib.Path(super().project(name, packages, files, imports, SMALL + more))

    def remote(self, folder, *args, laptop=None):
        """Returns the revision, and what the command and its tools said."""
        done = (laptop or self.mac).skep("deploy", folder, "--no-trial", "--verbose", "-o", "json", *args, timeout=BUILD_SECONDS)
        return json.loads(done.stdout)["revision"], done.stderr.decode(errors="replace")

    def refused(self, code, folder, *args, says, laptop=None):
        self.assertRegex((laptop or self.mac).skep("deploy", folder, *args, code=code, timeout=BUILD_SECONDS).stderr.decode(), says)

    def token(self, name, role, scope):
        return self.cluster.skep("token", "create", name, "--role", role, "--in", scope).stdout.decode().strip()

    def build_waits(self, laptop, folder):
        """Starts a deploy, and returns once its installer waits for the mirror."""
        self.mirrors.requests.clear()
        self.mirrors.gate.clear()
        self.addCleanup(self.mirrors.gate.set)
        process = self.enterContext(laptop.start("deploy", folder, "--rebuild", "--build-env", "PIP_TIMEOUT=200"))
        self.addCleanup(process.kill)
        wait_for(lambda: self.mirrors.requests, "uv asks the mirror", BUILD_SECONDS)
        return process

    def tearDown(self):
        wait_for(lambda: not [row for row in self.cluster.ps() if row.get("sandbox")], "no builder is left")
