"""Layers from conda-forge, Debian and npm, and layers under gVisor, in memory snapshots and across an agent's restart."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import unittest

from architecture import CONDA_PLATFORM
from cluster import FAILED, wait_for
from projects import ProjectCase, write_files, write_wheel

OLD_LOCK = {"debian.lock": "# Written by skep deploy.\n"}  # An outdated lock file of mmdebstrap keeps a project with that tool.
ENVIRONMENT = """
name: any
channels: [conda-forge]
dependencies:
  - python=3.12
  - six
  - pip:
      - top
"""
FAILING_MMDEBSTRAP = """#!/bin/sh
for word; do case $word in --logfile=*) echo "$APT_SAYS" >"${word#*=}" ;; esac; done
exit 1
"""


def write_channel(folder):
    """The package kernels has a CPU build and two CUDA builds. A solver prefers the last build that it can install."""
    records = {}
    for number, (build, needs) in enumerate({"cpu": [], "cuda12": ["__cuda >=12"], "cuda13": ["__cuda >=13"]}.items()):
        record = {"name": "kernels", "version": "1", "build": build, "build_number": number, "depends": needs, "subdir": CONDA_PLATFORM}
        write_files(f"{folder}/{build}", {"info/index.json": json.dumps(record), "info/files": "build\n", "build": build})
        archive = pathlib.Path(shutil.make_archive(f"{folder}/{CONDA_PLATFORM}/kernels-1-{build}", "bztar", f"{folder}/{build}"))
        records[archive.name] = {**record, "size": archive.stat().st_size, "md5": hashlib.md5(archive.read_bytes()).hexdigest()}
    write_files(folder, {f"{CONDA_PLATFORM}/repodata.json": json.dumps({"packages": records}), "noarch/repodata.json": '{"packages": {}}'})


class Ecosystems(ProjectCase):
    GVISOR = True

    def rebuilds_the_same(self, folder, revision):
        self.assertEqual(self.deploy(folder, "--locked", "--rebuild")[0], revision)

    @unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
    def test_conda_sets_the_interpreter_and_pip_installs_for_it(self):
        self.cluster.environ["MAMBA_ROOT_PREFIX"] = os.path.join(self.cluster.folder, "mamba")
        folder = self.project("conda", "{conda: environment.yml}", {"environment.yml": ENVIRONMENT}, "import six, ssl, top")
        revision, _ = self.deploy(folder)
        self.assertEqual(self.value("conda", "[sys.executable, sys.version_info[:2], output('top'), output('pip', '-V')[:3], compiled]"),
                         ["/opt/conda/bin/python3", [3, 12], "1.0", "pip", []])
        self.rebuilds_the_same(folder, revision)

        self.forget_layers()
        self.assertNotIn("micromamba", self.deploy(folder, "--locked")[1])
        write_wheel(self.wheels, "later", "1.0", needs=["six"])
        write_files(folder, {"environment.yml": ENVIRONMENT + "      - later\n"})
        self.deploy(folder)
        self.assertEqual(self.value("conda", "output('later')"), "1.0", "uv needs the environment on this machine")
        self.assertNotIn("six", pathlib.Path(folder, "requirements.lock").read_text(), "conda has installed it")

    @unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
    def test_a_project_gets_the_python_that_it_requires(self):
        self.cluster.environ["MAMBA_ROOT_PREFIX"] = os.path.join(self.cluster.folder, "mamba")
        project = '[project]\nrequires-python = "~=3.12.0"\ndependencies = ["top"]\n'
        folder = self.project("newer", "{python: pyproject.toml}", {"pyproject.toml": project}, "import top")
        self.assertIn("wrote python-3.12.lock", self.deploy(folder)[1])
        self.assertEqual(self.value("newer", "[sys.prefix, sys.version_info[:2], output('top'), output('python', '-V')[:11]]"),
                         ["/opt/packages", [3, 12], "1.0", "Python 3.12"])
        write_files(folder, {".python-version": "3.12\n"})
        self.assertNotIn("packages.", self.deploy(folder, "--locked")[1])

    @unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
    def test_a_handler_and_a_command_share_one_environment(self):
        self.cluster.environ["MAMBA_ROOT_PREFIX"] = os.path.join(self.cluster.folder, "mamba")
        folder = os.path.join(self.cluster.folder, "both")
        write_files(folder, {"main.py": "def handle(): pass", "skep.yaml": """packages: {conda: [python=3.12]}
functions: {one: {command: [python3, -V]}, two: {runtime: python, handler: "main.py:handle"}}"""})
        said = self.cluster.skep("deploy", folder, "--at-once", timeout=280).stderr.decode()
        self.assertEqual(said.count("with micromamba"), 1, said)
        self.cluster.skep("deploy", folder, "--at-once", "--locked")

    @unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
    def test_the_variables_of_a_conda_environment_must_be_in_the_manifest(self) -> None:
        top = pathlib.Path(self.cluster.folder, "variables")
        manifest = "name: variables\ncommand: [printenv, MODE]\npackages: {conda: environment.yml}\n"
        write_channel(top / "channel")
        write_files(top, {"app/skep.yaml": manifest, "app/environment.yml": f"channels: ['file://{top}/channel', nodefaults]\n"
                                                                            "dependencies: [kernels]\nvariables: {MODE: exact}\n"})
        environ = {**self.cluster.environ, "MAMBA_ROOT_PREFIX": f"{top}/mamba", "MAMBA_NO_RC": "true"}
        refused = self.cluster.skep("deploy", top / "app", env=environ, check=False)
        self.assertNotEqual(refused.returncode, 0)
        self.assertRegex(refused.stderr.decode(), r"environment.yml:3: variables.MODE: .*set it in env of skep.yaml")
        write_files(top, {"app/skep.yaml": manifest + "env: {MODE: exact}\n"})
        self.cluster.skep("deploy", top / "app", env=environ)
        self.assertEqual(self.cluster.call("variables"), b"exact\n")

    @unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
    def test_conda_builds_follow_the_gpu_of_the_manifest(self):
        top = pathlib.Path(self.cluster.folder, "cuda")
        folder, lock, gpu = top / "app", top / "app/environment.lock", "{resources: {gpu: {count: 1}}}"
        write_channel(top / "channel")
        write_files(top, {"app/environment.yml": f"channels: ['file://{top}/channel', nodefaults]\ndependencies: [kernels]\n"})

        def deploy(second, *args, **variables):
            manifest = f"command: [cat, /opt/conda/build]\npackages: {{conda: environment.yml}}\nfunctions: {{first: {{}}, second: {second}}}\n"
            write_files(folder, {"skep.yaml": manifest})
            environ = {**self.cluster.environ, "MAMBA_ROOT_PREFIX": f"{top}/mamba", "MAMBA_NO_RC": "true", **variables}
            said = self.cluster.skep("deploy", folder, "--at-once", *args, env=environ).stderr.decode()
            return re.search(r"kernels-1-(\w+)", lock.read_text())[1], "pins the CPU build kernels-1-cpu" in said

        self.assertEqual(deploy("{}"), ("cpu", False))
        without_record = lock.read_text().replace("# resolved for CPUs with CONDA_OVERRIDE_CUDA=\n", "")
        self.assertEqual(deploy(gpu), ("cuda12", False))
        self.assertEqual(deploy(gpu, CONDA_OVERRIDE_CUDA="13.0"), ("cuda13", False))
        self.assertEqual(deploy(gpu, "--locked", "--rebuild"), ("cuda13", False))
        self.assertEqual(self.cluster.call("first"), b"cuda13")
        self.assertEqual(deploy("{}"), ("cpu", False))
        lock.write_text(without_record)
        self.assertEqual(deploy(gpu, "--locked"), ("cpu", True))
        self.assertEqual(lock.read_text(), without_record)

    def test_debian_packages_are_configured(self):
        folder = self.project("debian", "{debian: [python3-numpy, jq], python: [top]}", OLD_LOCK, imports="import numpy, ssl, top")
        self.deploy(folder)
        self.assertEqual(self.value("debian", "[numpy.linalg.det(numpy.eye(2)), output('jq', '-n', '1+1'), output('top'), compiled]"),
                         [1, "2", "1.0", []])
        self.deploy(folder, "--locked", "--rebuild")
        self.fails(FAILED, "deploy", self.project("unknown", "{debian: [no-such-package]}", OLD_LOCK), timeout=120,
                   says="(?s)Unable to locate package no-such-package.*packages.debian: mmdebstrap failed")

    def test_debian_is_resolved_again_only_if_a_version_is_gone(self):
        folder = self.project("pins", "{debian: [jq]}", {"bin/mmdebstrap": FAILING_MMDEBSTRAP, "debian.lock": "jq=0\n"})
        os.chmod(f"{folder}/bin/mmdebstrap", 0o755)
        for log, again in (("E: Failed to fetch", False), ("E: Version '0' for 'jq' was not found", True)):
            environ = {**self.cluster.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}", "APT_SAYS": log}
            self.assertEqual("resolving again" in self.fails(FAILED, "deploy", folder, env=environ, says="mmdebstrap failed"), again)

    def test_npm_packages_and_their_programs_are_found(self):
        self.cluster.environ["npm_config_cache"] = os.path.join(self.cluster.folder, "npm")
        files = {"package.json": json.dumps({"dependencies": {"semver": "7.6.0", "own": "file:own"}}),
                 "own/package.json": '{"name": "own", "version": "1.0.0"}', "own/index.js": "module.exports = 'own'", "own/.env": "A=1",
                 "own/.skepignore": "private/\n", "own/private/.env": "B=1"}
        folder = self.project("npm", "{npm: package.json}", files)
        revision, _ = self.deploy(folder)
        self.assertEqual(self.value("npm", """[output('semver', '-i', '1.0.0'), output('node', '-p', 'require("own")')]"""), ["1.0.1", "own"])
        listed = self.value("npm", """output('node', '-p', 'fs.readdirSync(path.dirname(require.resolve("own"))).join()')""")
        self.assertEqual(listed, ".skepignore,index.js,package.json")
        self.rebuilds_the_same(folder, revision)
        self.deploy(self.project("listed", "{npm: [semver@7.6.0]}"))
        self.assertEqual(self.value("listed", "output('semver', '-i', '2.0.0')"), "2.0.1")

    def test_requirements_may_include_files_and_name_local_wheels(self):
        files = {"deps/all.txt": "-r more.txt  # all of it\n./local/own-1.0-py3-none-any.whl\n", "deps/more.txt": "--find-links links\nnear\n"}
        folder = self.project("local", "{python: deps/all.txt}", files, "import own, near")
        write_wheel(os.path.join(folder, "local"), "own", "1.0")
        write_wheel(os.path.join(folder, "deps", "links"), "near", "1.0")
        self.deploy(folder)
        write_wheel(os.path.join(folder, "local"), "own", "1.0", files={"own/more.py": "X = 2\n"})
        self.fails(FAILED, "deploy", folder, "--locked", says="deps/all.lock is out of date")
        self.deploy(folder)
        self.assertEqual(self.value("local", "__import__('own.more').more.X"), 2)

    def test_wheels_for_another_python_are_named_in_the_log(self):
        files = {"pyproject.toml": '[project]\ndependencies = ["base"]\n', ".python-version": "3.99.1\n"}
        self.assertIn("no bytecode", self.deploy(self.project("other", "{python: pyproject.toml}", files, "import base", "python: python3\n"))[1])
        self.assertEqual(self.value("other", "base.VERSION"), "1.0")
        wait_for(lambda: b"installed for Python 3.99" in self.cluster.skep("logs", "other").stdout, "the runner's line")

    def test_the_interpreters_name_chooses_the_wheels(self):
        for minor in (98, 99):
            write_wheel(self.wheels, "tagged", f"{minor}.0")
            stem = os.path.join(self.wheels, f"tagged-{minor}.0")
            os.rename(f"{stem}-py3-none-any.whl", f"{stem}-cp3{minor}-none-any.whl")
        for python in ("python3.98", "/opt/venv/bin/python3.98"):
            folder = self.project("named", "{python: [tagged]}", {".python-version": "3.99\n"}, more=f"python: {python}\n")
            self.deploy(folder, "--at-once")
            with open(os.path.join(folder, "requirements.lock"), encoding="utf-8") as lock:
                self.assertIn("tagged==98.0", lock.read())
        self.cluster.skep("function", "delete", "named", "--yes")

    def test_a_snapshot_belongs_to_its_layers_in_both_sandboxes(self):
        write_wheel(self.wheels, "kept", "1.0")
        write_wheel(self.wheels, "kept", "2.0")
        for isolation in ("cell", "gvisor"):
            more = f"isolation: {isolation}\nsnapshot: memory\nscaling: {{idle: 300ms}}\n"
            folder = self.project(isolation, "{python: requirements.txt}", imports="import kept", more=more)
            for version in ("1.0", "2.0"):
                write_files(folder, {"requirements.txt": f"kept=={version}\n"})
                self.deploy(folder)

                def restored():
                    wait_for(lambda: not self.cluster.ps(isolation), "the instance stops")
                    answer = self.cluster.call_json(isolation, json.dumps("[kept.VERSION, output('kept')]"))
                    self.assertEqual(json.loads(answer["output"]), [version, version])
                    return answer["origin"] in ("restored", "standby")

                wait_for(restored, f"a restored instance under {isolation}", deadline=120)

    def test_a_new_agent_keeps_the_layers_of_its_instances(self):
        self.deploy(self.project("stays", "{python: [top]}", more="scaling: {min: 1}\n"))
        instance = self.value("stays", "os.environ['SKEP_INSTANCE']")
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        wait_for(lambda: self.cluster.skep("call", "stays", "--data", '"1"', check=False).returncode == 0, "the agent is back")
        self.assertEqual(self.value("stays", "[os.environ['SKEP_INSTANCE'], output('top')]"), [instance, "1.0"])
