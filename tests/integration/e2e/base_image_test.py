"""The default base image, packages.debian as a step, the manifest's steps, and the builders' pnpm and Yarn. These use the real registries."""

import json
import os
import re
import tempfile
from pathlib import Path

from cluster import FAILED, USAGE
from projects import ProjectCase, write_files
from transcripts import PageCase

BUILD_SECONDS = 800
STEPS = r"""build:
  steps:
    - {run: "! command -v top", before_packages: yes}
    - {env: {PATH: "/opt/bin:$PATH", TEXT: 'a "b" \$c\d'}, workdir: /srv/my files}
    - {copy: my tools, to: /opt/bin, exclude: ["*.md"], mode: 750, user: nobody}
    - top >made && tool >>made && python -c 'import top; print(top.VERSION)' >>made
    - run: echo $(id -un) $ONCE ${#TOKEN} $(wc -c </run/secrets/token) $(ls main.py) | tee /var/cache/kept/file >/var/tmp/seen
      user: nobody
      env: {ONCE: once}
      code: yes
      secrets: [token, {name: token, env: TOKEN}]
      cache: [/var/cache/kept]
    - dockerfile: RUN id -un >>made
"""


class BaseImage(ProjectCase, PageCase):
    EVERY_STEP, RETURN_SECONDS = False, BUILD_SECONDS

    @classmethod
    def prepare(cls) -> None:
        """A remote deploy makes the base, which all tests share."""
        super().prepare()
        folder = tempfile.mkdtemp(dir=cls.cluster.folder)
        write_files(folder, {"skep.yaml": "name: box\nimage: skep:debian\ncommand: [sh, -e]\nisolation: cell\nsandbox: {}\n"})
        cls.cluster.skep("deploy", "--remote", folder, timeout=BUILD_SECONDS)

    def test_the_base_is_a_configured_debian(self) -> None:
        script = "dpkg --audit; python -c 'import ctypes, pip; ctypes.CDLL(\"libstdc++.so.6\")'; stat -c %U /usr /etc/ssl/certs/ca-certificates.crt; : >/new"
        self.assertEqual(self.cluster.call("box", script), b"root\nroot\n")

    def test_the_guide(self) -> None:
        self.open_shell(tempfile.mkdtemp(dir=self.cluster.folder))
        self.follow("docs/guides/builds.md")

    def test_steps_use_packages_files_and_secrets(self) -> None:
        folder = self.project("steps", "{python: [top]}", {"my tools/tool": "echo tool", "my tools/notes.md": "", "token": "12345"}, "import ssl, top", STEPS)
        self.cluster.skep("secret", "set", "token", "--file", f"{folder}/token")
        revision, said = self.deploy(folder)
        self.assertNotIn("downloading Debian", said)
        self.assertEqual(self.value("steps", "[output('cat', '/srv/my files/made', '/var/tmp/seen'), output('sh', '-c', 'stat -c %n:%U:%a /opt/bin/*'), "
                                             "os.environ['TEXT'], os.getenv('ONCE'), os.getuid(), os.path.exists('/var/cache/kept/file'), compiled]"),
                         ["1.0\ntool\n1.0\nroot\nnobody once 5 5 main.py", "/opt/bin/tool:nobody:750", r'a "b" $c\d', None, 0, False, []])
        self.assertEqual(self.deploy(folder, "--locked")[0], revision)
        manifest = Path(folder, "skep.yaml")
        text = manifest.read_text()
        manifest.write_text(text + "    - {run: 'true', force: yes}\n")
        for _ in range(2):
            self.assertEqual(re.findall(r"(\S+): done in", self.deploy(folder)[1]), ["skep.yaml:18"])
        manifest.write_text(text + "    - false; true\n")
        self.fails(FAILED, "deploy", folder, says="skep: .*skep.yaml:18: RUN false")
        manifest.write_text(text + "    - {copy: absent, to: /}\n")
        self.assertNotIn("RUN", self.fails(USAGE, "deploy", folder, says="skep.yaml:18: copy: .* has no absent"))

    def test_debian_packages_follow_their_lock_file(self) -> None:
        folder = self.project("locked", "{debian: [jq]}")
        revision, _ = self.deploy(folder, "--remote")
        self.assertEqual(self.value("locked", "[output('jq', '-n', '1+1'), output('id', '-un'), os.access('/etc', os.W_OK)]"), ["2", "cell", False])
        self.assertEqual(self.deploy(folder, "--locked")[0], revision)
        lock = Path(folder, "debian.lock")
        lock.write_text(re.sub(r"\njq=.*", "\njq=0", lock.read_text()))
        self.fails(FAILED, "deploy", folder, "--locked", says="Version '0' for 'jq'", timeout=BUILD_SECONDS)
        self.assertEqual(self.deploy(folder)[0], revision)

    def test_packages_are_installed_for_the_python_of_a_dockerfile(self) -> None:
        files = {"Dockerfile": "FROM skep:debian\nARG VERSION\nRUN printf '#!/bin/sh\\necho %s\\n' $VERSION | install /dev/stdin /usr/local/bin/python3\n"}
        folder = self.project("other", "{python: [top]}", files, more="image: ./Dockerfile\nbuild: {args: {VERSION: 3.12.1}}\n")
        self.assertIn("Python 3.12,", self.deploy(folder)[1])

    def test_builders_fetch_pnpm_and_yarn(self) -> None:
        trust = ["--build-env=NODE_EXTRA_CA_CERTS"] if "NODE_EXTRA_CA_CERTS" in os.environ else []
        locks = {"pnpm@9.15.4": {"pnpm-lock.yaml": "lockfileVersion: '9.0'\nimporters:\n  .: {}\n"}, "yarn@1.22.21": {"yarn.lock": "# yarn lockfile v1\n"}}
        for tool, lock in locks.items():
            folder = self.project("node", "{npm: package.json}", {"package.json": json.dumps({"packageManager": tool + "+sha512.00"}), **lock})
            self.assertIn(f"fetching {tool}\n", self.deploy(folder, "--remote", *trust)[1])
