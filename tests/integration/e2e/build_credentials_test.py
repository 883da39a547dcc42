"""Credentials reach the package tools, but no command line. The servers look at the processes while a tool waits for them."""

import base64
import os
import pathlib
import shutil
import subprocess
from typing import BinaryIO

from cluster import FAILED
from ecosystems_test import write_channel
from projects import ProjectCase, QuietFiles, programs_showing, write_library

PASSWORD = f"made-up-{os.urandom(8).hex()}"


class Private(QuietFiles):
    """The first part of a path is its user."""

    showing: list[str] = []

    def send_head(self) -> BinaryIO | None:
        Private.showing += programs_showing(PASSWORD)
        user = self.path.split("/")[1]
        login = f"{PASSWORD}:" if user == "token" else f"{user}:{PASSWORD}"
        if self.headers["Authorization"] == f"Basic {base64.b64encode(login.encode()).decode()}":
            return super().send_head()
        self.send_response(401)
        self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.end_headers()
        return None


class Credentials(ProjectCase):
    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        cls.served = os.path.join(cls.cluster.folder, "served")
        cls.host = cls.serve(cls.served, Private).removeprefix("http://")
        cls.cluster.environ.update(PASSWORD=PASSWORD, no_proxy="*", HOME=cls.cluster.folder, MAMBA_ROOT_PREFIX=f"{cls.cluster.folder}/mamba")

    def tearDown(self) -> None:
        showing, Private.showing = Private.showing, []
        self.assertEqual(showing, [])

    def test_git_repositories(self) -> None:
        logins = {"ann": "ann:${PASSWORD}", "bob": f"bob:{PASSWORD}", "token": "${PASSWORD}"}
        for name in logins:
            source = f"{self.cluster.folder}/{name}"
            write_library(source, f"of{name}", name)
            for words in (["init", "-b", "main"], ["add", "."], ["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-m", "first"],
                          ["update-server-info"]):
                subprocess.run(["git", "-C", source, *words], check=True, capture_output=True)
            shutil.copytree(f"{source}/.git", f"{self.served}/{name}/code.git")
        wanted = "".join(f"of{name} @ git+http://{login}@{self.host}/{name}/code.git@main\n" for name, login in logins.items())
        folder = self.project("git", "{python: requirements.txt}", {"requirements.txt": wanted}, "import ofann, ofbob, oftoken")
        self.deploy(folder)
        self.deploy(folder, "--locked", "--rebuild", "--build-env=UV_NO_CACHE=1")
        self.assertEqual(self.value("git", "[ofann.VERSION, ofbob.VERSION, oftoken.VERSION]"), list(logins))
        self.assertNotIn(PASSWORD, pathlib.Path(folder, "requirements.lock").read_text())

    def test_a_conda_channel(self) -> None:
        if not shutil.which("micromamba"):
            self.skipTest("no micromamba")
        write_channel(f"{self.served}/conda")
        environment = f"channels: ['http://conda:{PASSWORD}@{self.host}/conda', nodefaults]\ndependencies: [kernels]\n"
        folder = self.project("conda", "{}", {"skep.yaml": "name: conda\ncommand: [cat]\npackages: {conda: environment.yml}\n", "environment.yml": environment})
        revision, _ = self.deploy(folder)
        self.assertIn(f"http://{self.host}/conda/", pathlib.Path(folder, "environment.lock").read_text())
        again, said = self.deploy(folder, "--locked", "--rebuild", f"--build-env=CONDA_PKGS_DIRS={self.cluster.folder}/empty")
        self.assertEqual((again, PASSWORD in said), (revision, False))

    def test_the_proxy_of_apt(self) -> None:
        recorder = '#!/bin/sh\necho "$@" >"$0.words"\nfor word; do case $word in --aptopt=*) cat "${word#*=}" ;; esac; done >"$0.options"\nexit 1\n'
        proxy = f'Acquire::http::Proxy "http://ann:{PASSWORD}@{self.host}";\n'
        folder = pathlib.Path(self.project("apt", "{debian: [jq]}", {"mmdebstrap": recorder, "proxy.conf": proxy + 'Dir::Etc::parts "/dev/null";\n'}))
        (folder / "mmdebstrap").chmod(0o755)
        self.fails(FAILED, "deploy", folder, f"--build-env=PATH={folder}:/usr/bin", f"--build-env=APT_CONFIG={folder}/proxy.conf", says="mmdebstrap failed")
        self.assertIn(proxy, (folder / "mmdebstrap.options").read_text())
        self.assertNotIn("://", (folder / "mmdebstrap.words").read_text())
