"""Credentials reach the package tools, but no command line. The servers look at the processes while a tool waits for them."""

import base64
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import unittest
from typing import BinaryIO

from architecture import CONDA_PLATFORM, LOCK_ENDING
from cluster import FAILED, USAGE
from ecosystems_test import write_channel
from lock_files_test import PROGRAMS, PROJECT, LockedCase
from projects import QuietFiles, programs_showing, publish_repository, write_files, write_library

PASSWORD = f"made-up-{os.urandom(8).hex()}"


class Private(QuietFiles):
    """The first part of a path is its user. After /t/, the path itself has the token."""

    showing: list[str] = []

    def send_head(self) -> BinaryIO | None:
        Private.showing += programs_showing(PASSWORD)
        user = self.path.split("/")[1]
        login = f"{PASSWORD}:" if user == "token" else f"{user}:{PASSWORD}"
        if user == "t" or self.headers["Authorization"] == f"Basic {base64.b64encode(login.encode()).decode()}":
            return super().send_head()
        self.send_response(401)
        self.send_header("WWW-Authenticate", 'Basic realm="test"')
        self.end_headers()
        return None


class Credentials(LockedCase):
    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        cls.served = os.path.join(cls.cluster.folder, "served")
        cls.host = cls.serve(cls.served, Private).removeprefix("http://")
        cls.cluster.environ.update(PASSWORD=PASSWORD, no_proxy="*", HOME=cls.cluster.folder, MAMBA_ROOT_PREFIX=f"{cls.cluster.folder}/mamba")

    def tearDown(self) -> None:
        showing, Private.showing = Private.showing, []
        self.assertEqual(showing, [])

    def publish(self, name: str, files: dict[str, str] | None = None) -> None:
        """Serves a repository with the files, or with a Python package."""
        source = f"{self.cluster.folder}/sources/{name}"
        if files:
            write_files(source, files)
        else:
            write_library(source, f"of{name}", name)
        publish_repository(source, f"{self.served}/{name}/code.git")

    def test_git_repositories(self) -> None:
        logins = {"ann": "ann:${PASSWORD}", "bob": f"bob:{PASSWORD}", "token": "${PASSWORD}"}
        for name in logins:
            self.publish(name)
        wanted = "".join(f"of{name} @ git+http://{login}@{self.host}/{name}/code.git@main\n" for name, login in logins.items())
        folder = self.project("git", "{python: requirements.txt}", {"requirements.txt": wanted}, "import ofann, ofbob, oftoken")
        self.assertNotIn("has a login", self.deploy(folder)[1])
        self.deploy(folder, "--locked", "--rebuild", "--build-env=UV_NO_CACHE=1")
        self.assertEqual(self.value("git", "[ofann.VERSION, ofbob.VERSION, oftoken.VERSION]"), list(logins))
        self.assertNotIn(PASSWORD, pathlib.Path(folder, "requirements.lock").read_text())

    def deploy_requirement(self, name: str, login: str, settings: str = "") -> str:
        self.publish(name)
        files = {"requirements.txt": f"of{name} @ git+http://{login and login + '@'}{self.host}/{name}/code.git@main\n", "gitconfig": settings}
        folder = self.project(name, "{python: requirements.txt}", files, f"import of{name}")
        _, said = self.deploy(folder, f"--build-env=GIT_CONFIG_GLOBAL={folder}/gitconfig")
        self.assertEqual(self.value(name, f"of{name}.VERSION"), name)
        return said

    def test_insteadof_applies_to_the_url_with_its_login(self) -> None:
        self.deploy_requirement("direct", "direct:${PASSWORD}", f'[url "{self.served}/missing/"]\ninsteadOf = http://{self.host}/\n')
        self.deploy_requirement("moved", "git", f'[url "{self.served}/"]\ninsteadOf = http://git@{self.host}/\n')

    def test_a_login_that_insteadof_adds(self) -> None:
        said = self.deploy_requirement("added", "", f'[url "http://added:{PASSWORD}@{self.host}/"]\ninsteadOf = http://{self.host}/\n')
        self.assertNotIn("has a login", said)

    def test_a_login_of_a_submodule(self) -> None:
        self.publish("part", {"README": "a submodule"})
        source = f"{self.cluster.folder}/sources/parent"
        subprocess.run(["git", "clone", "-q", f"{self.served}/part/code.git", f"{source}/part"], check=True)
        write_files(source, {".gitmodules": f'[submodule "part"]\npath = part\nurl = http://part:{PASSWORD}@{self.host}/part/code.git\n'})
        self.warns(self.deploy_requirement("parent", "parent:${PASSWORD}"), ".gitmodules or Git's configuration", "part")

    def test_a_password_without_a_user_is_refused(self) -> None:
        wanted = f"ofnameless @ git+http://:${{PASSWORD}}@{self.host}/nameless/code.git@main\n"
        self.fails(FAILED, "deploy", self.project("nameless", "{python: requirements.txt}", {"requirements.txt": wanted}), says="has no user name")

    @unittest.skipUnless(os.geteuid() == 0, "only root mounts file systems")
    def test_a_noexec_cache_refuses_a_login(self) -> None:
        folder, cache = self.node_project("noexec", f"noexec:{PASSWORD}@"), tempfile.mkdtemp(dir=self.cluster.folder)
        script = 'mount -t tmpfs -o noexec cache "$0"; XDG_CACHE_HOME=$0 exec "$@"'
        done = subprocess.run(["unshare", "--mount", "sh", "-ec", script, cache, f"{self.cluster.programs}/skep", "deploy", "--no-trial", folder],
                              env=self.cluster.environ, capture_output=True, text=True, timeout=280)
        self.assertEqual(done.returncode, USAGE, done.stderr)
        self.assertIn("a login in a Git URL needs", done.stderr)

    def warns(self, said: str, source: str, name: str) -> None:
        """The warning is about the moment before Skep's wrapper, a shell script, has removed the login."""
        Private.showing = [program for program in Private.showing if program != "/bin/sh"]
        self.assertEqual(said.count(f"warning: {source} has a login for http://{self.host}/{name}/code.git,"), 1, said)

    def node_project(self, name: str, login: str) -> str:
        """Its package needs a second package, with another login."""
        inner = {"inner": f"git+http://{name}inner:{PASSWORD}@{self.host}/{name}inner/code.git"} if login else {}
        self.publish(f"{name}inner", {"package.json": json.dumps({"name": "inner", "version": "1.0.0"})})
        self.publish(name, {"package.json": json.dumps({"name": "outer", "version": "1.0.0", "dependencies": inner}), "index.js": f"// from {name}"})
        manifest = {"name": "app", "version": "1.0.0", "dependencies": {"outer": f"git+http://{login}{self.host}/{name}/code.git"}}
        return self.project(name, "{npm: package.json}", {"package.json": json.dumps(manifest)})

    def deploy_locked_by(self, folder: str, *command: str) -> str:
        """The deploy does not get the tool's cache."""
        home = tempfile.mkdtemp(dir=self.cluster.folder)
        self.tool(folder, "env", f"HOME={home}", f"XDG_CACHE_HOME={home}", *command)
        Private.showing.clear()
        for installed in ("node_modules", ".venv"):
            shutil.rmtree(f"{folder}/{installed}", ignore_errors=True)
        return self.deploy(folder, "--locked")[1]

    def test_package_json_and_its_dependencies(self) -> None:
        _, said = self.deploy(self.node_project("npm", f"npm:{PASSWORD}@"))
        self.assertNotIn("warning: package.json has a login", said)
        self.warns(said, "a dependency of package.json", "npminner")
        self.assertIn(b"// from npm", self.layer_bytes())

    def test_a_credential_helper_needs_no_warning(self) -> None:
        helper = "!f() { echo username=helped; echo password=$PASSWORD; }; f"
        _, said = self.deploy(self.node_project("helped", ""), "--build-env=GIT_CONFIG_COUNT=1",
                              f"--build-env=GIT_CONFIG_KEY_0=credential.http://{self.host}.helper", f"--build-env=GIT_CONFIG_VALUE_0={helper}")
        self.assertNotIn("has a login", said)
        self.assertIn(b"// from helped", self.layer_bytes())

    @unittest.skipUnless(all(map(os.path.exists, PROGRAMS)), "the tools are not installed")
    def test_lock_files_of_node_tools(self) -> None:
        for tool in ("pnpm", "yarn"):
            with self.subTest(tool):
                self.assertNotIn("has a login", self.deploy_locked_by(self.node_project(tool, f"{tool}:{PASSWORD}@"), tool, "install"))
                self.assertEqual(Private.showing, [])

    @unittest.skipUnless(all(map(os.path.exists, PROGRAMS)), "the tools are not installed")
    def test_lock_files_of_python_tools(self) -> None:
        self.cluster.environ["POETRY_SYSTEM_GIT_CLIENT"] = "true"
        for tool in ("uv", "poetry"):
            with self.subTest(tool):
                self.publish(tool)
                text = PROJECT.replace("NEEDS", f'"of{tool} @ git+http://{tool}:{PASSWORD}@{self.host}/{tool}/code.git@main"')
                folder = self.project(tool, "{python: pyproject.toml}", {"pyproject.toml": text}, f"import of{tool}")
                said = self.deploy_locked_by(folder, tool, "lock")
                if tool == "poetry":  # Only its optional client runs git.
                    self.warns(said, "pyproject.toml", tool)
                else:
                    self.assertNotIn("has a login", said)
                self.assertEqual((self.value(tool, f"of{tool}.VERSION"), Private.showing), (tool, []))
        folder = self.project("pdm", "{python: pyproject.toml}", {"pyproject.toml": text, "pdm.lock": ""})
        self.fails(USAGE, "deploy", folder, says="pdm would show the login")

    def conda_project(self, channel: str) -> str:
        return self.project("conda", "{}", {"skep.yaml": "name: conda\ncommand: [cat]\npackages: {conda: environment.yml}\n",
                                            "environment.yml": f"channels: ['{channel}', nodefaults]\ndependencies: [kernels]\n"})

    @unittest.skipUnless(shutil.which("micromamba"), "no micromamba")
    def test_a_conda_token_returns_to_a_locked_url(self) -> None:
        """The lock file is given, since micromamba 2.9 cannot install from such a channel after it resolves."""
        write_channel(f"{self.served}/t/{PASSWORD}/own")
        folder = self.conda_project(f"http://{self.host}/t/${{TOKEN}}/own")
        write_files(folder, {f"environment{LOCK_ENDING}": f"@EXPLICIT\nhttp://{self.host}/own/{CONDA_PLATFORM}/kernels-1-cuda12.tar.bz2\n"})
        self.fails(FAILED, "deploy", folder, says=r"environment.yml: a channel has \$\{TOKEN\}, which is not set")
        self.cluster.environ["TOKEN"] = PASSWORD
        self.assertNotIn(PASSWORD, self.deploy(folder, "--locked")[1])

    @unittest.skipUnless(shutil.which("micromamba"), "no micromamba")
    def test_a_conda_channel(self) -> None:
        self.cluster.environ["CHANNEL"] = f"http://whole:{PASSWORD}@{self.host}/whole"
        for path, channel, locked in (("conda", f"http://conda:{PASSWORD}@{self.host}/conda", f"http://{self.host}/conda"),
                                      ("named", f"http://named:${{PASSWORD}}@{self.host}/named/", f"http://{self.host}/named"),
                                      ("whole", "${CHANNEL}", "${CHANNEL}")):
            with self.subTest(locked):
                write_channel(f"{self.served}/{path}")
                folder = self.conda_project(channel)
                caches = [f"--build-env=CONDA_PKGS_DIRS={tempfile.mkdtemp(dir=self.cluster.folder)}" for _ in range(2)]
                revision, _ = self.deploy(folder, caches[0])
                self.assertIn(f"\n{locked}/{CONDA_PLATFORM}/", pathlib.Path(folder, f"environment{LOCK_ENDING}").read_text())
                again, said = self.deploy(folder, "--locked", "--rebuild", caches[1])
                self.assertEqual((again, PASSWORD in said), (revision, False))

    def test_the_output_of_a_tool_is_masked_with_and_without_verbose(self) -> None:
        folder = pathlib.Path(self.project("said", "{debian: [jq]}", {"mmdebstrap": '#!/bin/sh\necho "said $TOKEN." >&2\nexit 1\n'}))
        (folder / "debian.lock").write_text("# Written by skep deploy.\n")
        (folder / "mmdebstrap").chmod(0o755)
        for args in [], ["--verbose"]:
            self.fails(FAILED, "deploy", folder, f"--build-env=PATH={folder}:/usr/bin", "--build-env=TOKEN=private-value", *args, says=r"said \*\*\*\.")

    def test_the_proxy_of_apt(self) -> None:
        recorder = '#!/bin/sh\necho "$@" >"$0.words"\nfor word; do case $word in --aptopt=*) cat "${word#*=}" ;; esac; done >"$0.options"\nexit 1\n'
        proxy = f'Acquire::http::Proxy "http://ann:{PASSWORD}@{self.host}";\n'
        folder = pathlib.Path(self.project("apt", "{debian: [jq]}", {"mmdebstrap": recorder, "proxy.conf": proxy + 'Dir::Etc::parts "/dev/null";\n'}))
        (folder / "debian.lock").write_text("# Written by skep deploy.\n")
        (folder / "mmdebstrap").chmod(0o755)
        self.fails(FAILED, "deploy", folder, f"--build-env=PATH={folder}:/usr/bin", f"--build-env=APT_CONFIG={folder}/proxy.conf", says="mmdebstrap failed")
        self.assertIn(proxy, (folder / "mmdebstrap.options").read_text())
        self.assertNotIn("://", (folder / "mmdebstrap.words").read_text())
