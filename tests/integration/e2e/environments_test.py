"""The layer of Python packages as a virtual environment, pip's settings, and the project's Python."""

import hashlib
import os
import pathlib

from cluster import FAILED, USAGE, free_ports
from projects import ProjectCase, node_python_version, write_files, write_wheel

RUNNING = node_python_version()
HELPER = "output(sys.executable, *subprocess._args_from_interpreter_flags(), '-c', 'import base; print(base.VERSION)')"


class Environments(ProjectCase):
    def test_the_layer_is_a_virtual_environment_after_the_standard_library(self) -> None:
        write_wheel(self.wheels, "backport", "1.0", files={"colorsys.py": "raise SystemExit(1)", "PIL.py": "OWN = 1", "backport-1.0.data/data/share/x": "data"})
        order = "import colorsys, PIL; print(PIL.OWN)"
        self.deploy(self.project("venv", "{python: [backport, base]}", imports=order))
        self.assertEqual(self.value("venv", f"[open(sys.prefix + '/share/x').read(), {HELPER}]"), ["data", "1.0"])
        self.assertEqual(self.value("venv", f"[output(name, '-c', '{order}') for name in ('python', '/usr/bin/python3')]"), ["1", "1"])

        self.deploy(self.project("given", "{python: [backport, base]}", imports=order, more="python: /usr/bin/python3\n"))
        self.assertEqual(self.value("given", f"[sys.prefix, {HELPER}, output('python', '-c', '{order}')]"), ["/usr", "1.0", "1"])

    def test_a_deploy_names_the_nodes_modules_and_a_key_hides_them(self) -> None:
        said = self.cluster.skep("deploy", self.project("borrows", "{python: [base]}", imports="import base, PIL")).stderr
        self.assertIn(b"borrows: imports PIL from the node's Python packages", said)
        self.fails(FAILED, "call", "borrows", "--data", '"exec(\'from PIL import newer\')"', says="set packages.isolated: true")
        search = '__import__("importlib.util").util.find_spec("PIL")'
        for name, packages in ("layered", "{python: [base], isolated: true}"), ("bare", "{isolated: true}"):
            self.deploy(self.project(name, packages))
            self.assertEqual(self.value(name, f"[{search}, output('python', '-c', 'print({search})')]"), [None, "None"])

    def test_a_command_named_python_needs_no_packages(self) -> None:
        self.deploy(self.project("plain", "", {"skep.yaml": "name: plain\ncommand: [python, -c, 'print(7)']\n"}))
        self.assertEqual(self.cluster.call("plain"), b"7\n")

    def test_pips_settings_choose_the_index(self) -> None:
        top = pathlib.Path(self.cluster.folder, "indexes")
        for version in "123":
            write_wheel(top / version / "private", "private", version)
        url = self.serve(top)
        write_files(top, {"pip.conf": f"[global]\nindex-url = {url}/3\n[install]\nindex_url = {url}/1\nfind-links =\n  {top}/links\n", "bad.conf": "x"})
        environ = {name: value for name, value in self.cluster.environ.items() if not name.startswith(("PIP_", "UV_"))}
        environ.update(PIP_CONFIG_FILE=f"{top}/pip.conf", no_proxy="*")
        folder = self.project("index", "{python: [private]}")
        self.fails(FAILED, "deploy", folder, env=environ, says="links does not exist")
        self.fails(FAILED, "deploy", folder, env=environ | {"PIP_CONFIG_FILE": f"{top}/absent.conf"}, says="PIP_CONFIG_FILE names .*absent.conf")
        (top / "links").mkdir()
        for variables, options, version in (({}, "", 1), ({"PIP_INDEX_URL": f"{url}/2"}, "", 2), ({"PIP_EXTRA_INDEX_URL": f"{url}/3"}, f"-i {url}/2", 2),
                                            ({}, f"-i {url}/3 --extra-index-url={url}/2", 3)):
            folder = self.project("index", "{python: requirements.txt}", {"requirements.txt": f"{options}\nprivate\n"})
            self.cluster.skep("deploy", folder, "--no-trial", env=environ | variables)
            self.assertIn(f"private=={version} ", pathlib.Path(folder, "requirements.lock").read_text())
        self.fails(FAILED, "deploy", folder, "--rebuild", env=environ | {"PIP_CONFIG_FILE": f"{top}/bad.conf"}, says="bad.conf: is not a valid configuration")

        folder = self.project("offline", "{python: [private]}")
        write_wheel(f"{folder}/wheels", "private", "4")
        environ.update(PIP_INDEX_URL=f"http://127.0.0.1:{free_ports(1)[0]}", PIP_RETRIES="0")
        self.fails(FAILED, "deploy", folder, env=environ, says="an index cannot be reached")
        environ.update(PIP_NO_INDEX="1")
        self.assertIn(b"+ private==4", self.cluster.skep("deploy", folder, "--no-trial", "--verbose", env=environ).stderr)

    def test_what_pip_accepts_and_uv_alone_refuses(self) -> None:
        top = pathlib.Path(self.cluster.folder, "lenient")
        url = self.serve(top)
        write_wheel(top, "linked", "1")
        write_wheel(top / "own/first", "first", "1", needs=[f"linked @ {url}/linked-1-py3-none-any.whl"])
        write_wheel(top / "own/second", "second", "1")
        write_wheel(top / "public/second", "second", "9")
        write_files(top, {"uv.toml": f'[[index]]\nurl = "{url}/public"\n'})
        environ = {name: value for name, value in self.cluster.environ.items() if not name.startswith(("PIP_", "UV_"))}
        environ.update(PIP_CONFIG_FILE=os.devnull, UV_CONFIG_FILE=f"{top}/uv.toml", UV_INDEX=f"{url}/public", no_proxy="*", FIRST="1")
        wanted = f"-i {url}/own\n-f {url}/gone.html\nfirst==${{FIRST}}\nsecond>=1.* --index-url {url}/public\n"
        folder = self.project("lenient", "{python: requirements.txt}", {"requirements.txt": wanted}, "import linked, second")
        self.fails(FAILED, "deploy", folder, env=environ, says="a --find-links URL cannot be read")
        write_files(folder, {"requirements.txt": wanted.replace(f"-f {url}/gone.html\n", "")})
        self.cluster.skep("deploy", folder, "--no-trial", env=environ)
        self.assertEqual(self.value("lenient", "second.VERSION"), "1")

        write_wheel(f"{folder}/wheels", "second", "1", files={"second/__init__.py": "VERSION = 'not locked'"})
        first, second = (f"{name}==1 --hash=sha256:{hashlib.sha256((top / f'own/{name}/{name}-1-py3-none-any.whl').read_bytes()).hexdigest()}"
                         for name in ("first", "second"))
        write_files(folder, {"requirements.txt": wanted})  # With hashes, the missing page does no harm.
        write_files(folder, {"requirements.lock": f"{first}\nlinked @ {url}/linked-1-py3-none-any.whl\n{second}\n"})
        self.cluster.skep("deploy", folder, "--no-trial", "--locked", env=environ)
        self.assertEqual(self.value("lenient", "second.VERSION"), "1")

    def test_the_hashes_of_the_requirements_are_checked(self) -> None:
        for name, says in ("base", "Hash mismatch for `base"), ("top", "have none for base==1.0"):
            wanted = f"{name}==1.0 --hash=sha256:{'0' * 64}\n"
            self.fails(FAILED, "deploy", self.project("hashed", "{python: requirements.txt}", {"requirements.txt": wanted}), says=says)

    def test_without_micromamba_code_for_another_python_does_not_replace_a_revision(self) -> None:
        self.assertEqual(self.cluster.rows("node", "show", "n1")[0]["python"], RUNNING)
        environ = {**self.cluster.environ, "PATH": "/usr/bin:/bin"}
        write_wheel(self.wheels, "native", "1.0", files={"fast.cpython-399-x86_64-linux-gnu.so": ""})
        folder = self.project("other", "{python: pyproject.toml}", {"pyproject.toml": '[project]\nrequires-python = ">=3.99"\ndependencies = ["base"]\n'})
        advice = f"needs Python 3.99, but the nodes have {RUNNING}. .*micromamba"
        self.fails(USAGE, "deploy", folder, env=environ, says=advice)
        self.assertFalse(os.path.exists(f"{folder}/pyproject.lock"))
        write_files(folder, {".python-version": "3.99\n"})
        self.fails(USAGE, "deploy", folder, env=environ, says=advice)
        write_files(folder, {"skep.yaml": pathlib.Path(folder, "skep.yaml").read_text() + "python: python3\n"})
        self.assertIn(b"installed for Python 3.99", self.cluster.skep("deploy", folder, env=environ).stderr)
        write_files(folder, {"pyproject.toml": '[project]\ndependencies = ["native"]\n'})
        self.fails(FAILED, "deploy", folder, env=environ, says="fast: the packages were installed for Python 3.99")
        self.assertEqual(self.value("other", "output('base')"), "1.0")
