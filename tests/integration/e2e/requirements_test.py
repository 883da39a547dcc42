"""Requirements that Skep resolves itself: pins, paths, credentials, the target Python, and layers that the namespace has."""

import json
import os
import pathlib
import shutil
import subprocess

from cluster import FAILED, USAGE
from projects import BUILD_SYSTEM, ProjectCase, encodings, write_files, write_library, write_wheel


class Requirements(ProjectCase):
    def lock(self, folder, name="requirements.lock"):
        return pathlib.Path(folder, name).read_text(encoding="utf-8")

    def test_pins_stay_while_they_satisfy_the_requirements(self):
        for name in ("stays", "moves"):
            write_wheel(self.wheels, name, "1.0")
        folder = self.project("pins", "{python: requirements.txt}", {"requirements.txt": "stays\nmoves\n"}, "import stays, moves")
        self.deploy(folder)
        for name in ("stays", "moves"):
            write_wheel(self.wheels, name, "2.0")
        write_wheel(self.wheels, "pushes", "1.0", needs=["moves>=2"])
        write_files(folder, {"requirements.txt": "stays\nmoves\npushes\n"})
        self.assertIn("+ moves==2.0", self.deploy(folder)[1])
        self.assertEqual(self.value("pins", "[stays.VERSION, moves.VERSION]"), ["1.0", "2.0"])

        revision = self.deploy(folder)[0]
        for description in encodings(folder, "requirements.txt", "requirements.lock"):
            self.assertNotIn("with uv", self.deploy(folder, "--locked")[1], description)
        self.assertEqual(self.deploy(folder)[0], revision)

        write_files(folder, {"requirements.txt": "stays>=2\n", "requirements.lock": "stays==1.0\n"})
        self.fails(FAILED, "deploy", folder, says="requirements.lock has stays 1.0, but the requirements ask for stays>=2")

    def test_lines_may_end_with_cr_alone(self) -> None:
        for version in "1.0", "2.0":
            write_wheel(self.wheels, "held", version)
        files = {"requirements.txt": "# first\r-r more.txt\r-c limits.txt\r", "more.txt": "# first\rtop \\\r  ==1.0\rheld\r",
                 "limits.txt": "# first\rheld<2\r"}
        self.deploy(self.project("returns", "{python: requirements.txt}", files, "import held, top"))
        self.assertEqual(self.value("returns", "[held.VERSION, top.VERSION]"), ["1.0", "1.0"])

    def test_no_path_or_credential_enters_a_lock_file_a_layer_or_the_output(self):
        files = os.path.join(self.cluster.folder, "files")
        for name in ("query", "password", "literal"):
            write_wheel(files, name, "1.0")
        host = self.serve(files).removeprefix("http://")
        wanted = (f"query @ http://{host}/query-1.0-py3-none-any.whl?token=${{TOKEN}}\n../library\n"
                  f"password @ http://me:${{TOKEN}}@{host}/password-1.0-py3-none-any.whl\n"
                  f"literal @ http://me:made-up-literal@{host}/literal-1.0-py3-none-any.whl?key=made-up-key\n")
        first = os.path.join(self.cluster.folder, "first")
        shutil.move(self.project("urls", "{python: requirements.txt}", {"requirements.txt": wanted}, "import library, query"), f"{first}/app")
        write_library(f"{first}/library", "library", "first")
        self.cluster.environ["TOKEN"] = "made-up-token"
        said = self.deploy(f"{first}/app")[1]
        self.assertRegex(self.lock(f"{first}/app"), r"(?s)\n\.\./library\n.*me:\$\{TOKEN\}@.*\?token=\$\{TOKEN\}")
        self.assertNotIn("made-up", said + self.lock(f"{first}/app"))
        for text in (b"made-up", first.encode()):
            self.assertFalse(text in self.layer_bytes(), text)

        second = shutil.move(first, os.path.join(self.cluster.folder, "second"))
        write_library(f"{second}/library", "library", "second")
        self.deploy(f"{second}/app", "--locked")
        self.assertEqual(self.value("urls", "library.VERSION"), "second")

    def test_a_directory_a_commit_and_a_url_in_a_variable_stay_what_they_are(self):
        files, repository = (os.path.join(self.cluster.folder, name) for name in ("served", "repository"))
        write_wheel(files, "signed", "1.0")
        write_wheel(self.wheels, "namesake", "9.0")
        self.cluster.environ["SIGNED"] = f"{self.serve(files)}/signed-1.0-py3-none-any.whl?sig=made-up-signature"

        def commit(version):
            write_library(repository, "tracked", version)
            for words in (["init", "-b", "main"], ["add", "."], ["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-m", version]):
                subprocess.run(["git", "-C", repository, *words], check=True, capture_output=True)

        commit("first")
        wanted = f"-e namesake\nsigned @ ${{SIGNED}}\ntracked @ git+file://localhost{repository}@main\n"
        folder = self.project("direct", "{python: requirements.txt}", {"requirements.txt": wanted}, "import tracked")
        write_library(f"{folder}/namesake", "namesake", "own")
        said = self.deploy(folder)[1]
        commit("second")
        write_files(folder, {"requirements.txt": wanted + "base\n"})
        said += self.deploy(folder)[1]
        self.assertEqual(self.value("direct", "tracked.VERSION"), "first")
        self.assertRegex(self.lock(folder), r"(?s)\n\./namesake\n.*signed @ \$\{SIGNED\}")
        self.assertNotIn("made-up", said + self.lock(folder))

    def test_the_target_python_decides(self):
        write_wheel(self.wheels, "marked", "1.0", needs=['base; python_version >= "3.99"', 'missing; python_version < "3.99"'])
        project = '[project]\nname = "app"\nrequires-python = ">=3.99"\ndependencies = ["marked"]\n'
        folder = self.project("target", "{python: pyproject.toml}", {"pyproject.toml": project, ".python-version": ">= 3.9\n"}, more="python: python3\n")
        self.fails(USAGE, "deploy", folder, says=r"requires-python is >=3.99, but the packages would be installed for Python 3.1\d")
        write_files(folder, {".python-version": "3.99\n"})
        self.deploy(folder, "--at-once")
        self.assertIn("base==1.0", self.lock(folder, "pyproject.lock"))

    def test_what_only_the_projects_tool_can_install_is_refused(self):
        project = '[project]\nname = "app"\ndependencies = ["base"]\n'
        environ = {**self.cluster.environ, "PATH": "/usr/bin:/bin"}
        folder = self.project("tools", "{python: pyproject.toml}")
        for text, says in ((project + '[tool.uv.sources]\nBase = {path = "lib"}\n', "Base has a source in tool.uv.*run `uv lock`"),
                           (project + '[[tool.uv.index]]\nurl = "https://index.example"\n', "tool.uv.index applies only with a lock file"),
                           ('[tool.poetry.dependencies]\nbase = "*"\n', "run `poetry lock`"), ("[project", "is not valid TOML: Expected")):
            write_files(folder, {"pyproject.toml": text})
            self.fails(USAGE, "deploy", folder, says=says, env=environ)

        write_files(folder, {"pyproject.toml": project})
        self.deploy(folder)
        write_files(folder, {"pdm.lock": ""})
        self.assertIn(b"pyproject.lock is installed instead of pdm.lock", self.cluster.skep("deploy", folder, "--at-once", env=environ).stderr)
        os.remove(f"{folder}/pyproject.lock")
        self.fails(USAGE, "deploy", folder, says="cannot install pdm.lock; install pdm, or elsewhere run `pdm export", env=environ)

    def test_every_python_process_has_the_project_and_the_pth_files(self):
        write_wheel(self.wheels, "custom", "1.0", files={"sitecustomize.py": "import sys; sys.customized = True\n"})
        project = f'[project]\nname = "My.App"\nversion = "2"\ndependencies = ["base", "custom"]\nscripts = {{hello = "my_app:main"}}\n{BUILD_SYSTEM}'
        code = "import importlib.metadata as m, sys\ndef main(): print(sys.base_was_here, sys.customized, m.version('my-app'))\n"
        self.deploy(self.project("layout", "{python: pyproject.toml}", {"pyproject.toml": project, "src/my_app/__init__.py": code}, "import my_app"))
        self.assertEqual(self.value("layout", "output('hello')"), "True True 2")
        self.assertEqual(self.cluster.skep("exec", "layout", "--", "sh", "-c", "python3 -c 'import base, my_app' && hello").stdout, b"True True 2\n")

    def test_only_deployers_of_the_namespace_record_a_layer_for_other_machines(self):
        self.cluster.skep("namespace", "create", "shop")
        for user, scope in (("dana", "shop"), ("finn", "shop/f")):
            token = self.cluster.skep("ca", "token", "--role", "user", "--name", user, "--grant", f"developer@{scope}").stdout
            self.cluster.skep("join", "--token-file", "-", "--name", user, "--context", user, input=token)
            self.cluster.skep("context", "use", "dev")
        folder = self.project("shop/f", "{python: [base]}", imports="import base")
        for user, builds in (("finn", True), ("dana", True), ("dana", False), ("finn", False)):
            self.assertEqual("with uv" in self.deploy(folder, "--context", user)[1], builds, user)
            self.forget_layers()
        self.assertEqual(self.value("shop/f", "base.VERSION"), "1.0")
        plan = json.loads(self.cluster.skep("deploy", folder, "--plan", "-o", "json", check=False).stdout)
        self.assertEqual(plan["layers"][0]["action"], "reuse")
        self.assertIn("with uv", self.deploy(self.project("elsewhere", "{python: [base]}"))[1])
