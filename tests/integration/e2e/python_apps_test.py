"""skep run, serve and deploy of applications in one Python file. python_images_test.py has their images."""

import http.client
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import urllib.parse

from cluster import COMMAND_SECONDS, ClusterCase, run, wait_for

PROGRAMS = pathlib.Path(__file__).with_name("python_apps")
LIBRARY = pathlib.Path(__file__).resolve().parents[3] / "clients/python"


class AppCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def setUp(self):
        self.folder = pathlib.Path(self.cluster.folder, self._testMethodName)
        shutil.copytree(PROGRAMS, self.folder)
        self.cluster.environ["XDG_CACHE_HOME"] = os.path.join(self.cluster.folder, "cache")

    def skep(self, *words, **options):
        return self.cluster.skep(*words, cwd=self.folder, text=True, **options)

    def python(self, *words, **variables):
        environ = {**self.cluster.environ, "PYTHONPATH": str(LIBRARY), **variables}
        return run([sys.executable, "-B", *words], cwd=self.folder, env=environ, text=True)

    def started(self, *words):
        process = self.cluster.start_skep(*words, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.addCleanup(lambda: (process.kill(), process.communicate()))
        return process

    def names(self, kind, prefix):
        return sorted(row["name"] for row in self.cluster.rows(kind, "list") if row["name"].startswith(prefix))

    def url(self, name):
        return self.cluster.rows("function", "show", name)[0]["url"].partition("?")[0].rstrip("/")

    def browser_url(self, name):
        [url] = re.findall(r"http://\S+\?skep_key=\w+", self.skep("function", "show", name).stdout)
        return url

    def get(self, name, path="/"):
        url = urllib.parse.urlsplit(self.url(name))
        connection = http.client.HTTPConnection("127.0.0.1", url.port, timeout=COMMAND_SECONDS)
        self.addCleanup(connection.close)
        connection.request("GET", path, headers={"Host": url.netloc})
        response = connection.getresponse()
        return response.status, response.read().decode()


class Apps(AppCase):
    def test_a_run_calls_in_every_way_and_leaves_nothing(self):
        out = self.skep("run", "calls.py::main", "--grams", "7", "--loud").stdout
        for line in ("PASS\n", "remote line ***\n", "left at 2\n", "left at 42\n"):
            self.assertIn(line, out)
        self.assertEqual(self.names("function", "calls-") + self.names("secret", "calls-"), [])

    def test_a_slow_reader_gets_a_whole_burst_of_lines_after_the_run_has_ended(self) -> None:
        for lines, width in ((100_000, 9), (80_000, 1)):
            with self.subTest(width=width):
                process = self.started("run", "burst.py", "--lines", str(lines), "--width", str(width))
                next(line for line in process.stdout if line[:1].isdigit())
                wait_for(lambda: not self.names("function", "burst-"), "the run has ended")
                self.assertEqual([int(line) for line in process.stdout if line[:1].isdigit()], list(range(1, lines)))

    def test_a_run_counts_what_the_log_has_overwritten(self) -> None:
        done = self.skep("run", "burst.py", "--lines", "5000", "--width", "3999")
        gaps = [int(size) for size in re.findall(r"skep: (\d+) bytes of the output of burst-", done.stderr)]
        newlines_at_gaps = sum(gaps) + len(done.stdout) - 5000 * 4000
        self.assertIn(newlines_at_gaps, range(len(gaps) + 1), done.stderr)

    def test_the_alias_wins_over_another_modal_but_only_on_request(self):
        (self.folder / "installed").mkdir()
        (self.folder / "installed/modal.py").write_text("raise SystemExit('another modal')")
        installed = f"{self.folder}/installed:{LIBRARY}"
        self.assertEqual(self.python("-m", "skep", "run", "for_modal.py", PYTHONPATH=installed).stderr.splitlines()[-1], "another modal")
        self.assertIn("PASS\n", self.python("-m", "skep", "run", "--as-modal", "for_modal.py", PYTHONPATH=installed).stdout)
        self.assertIn("PASS\n", self.skep("as-modal", sys.executable, "for_modal.py", "--in", "unread").stdout)
        self.assertRegex(self.skep("run", "for_modal.py", check=False).stderr, "with --as-modal")

    def test_the_directory_of_the_alias_serves_a_deploy(self):
        done = self.python("-m", "modal", "deploy", "for_modal.py", PYTHONPATH=self.skep("as-modal").stdout.strip())
        self.assertEqual(done.returncode, 0, done.stderr)
        self.addCleanup(self.skep, "function", "delete", "for-modal-look", "--yes")
        call = "import modal; print(*modal.Function.from_name('for_modal', 'look', client=modal.Client.from_env()).remote())"
        self.assertEqual(self.python("-m", "skep", "as-modal", sys.executable, "-c", call).stdout, "skep skep skep\n")

    def test_an_interrupt_ends_the_run(self):
        process = self.started("run", "calls.py::wait")
        self.assertIn("waiting\n", process.stdout)
        self.assertEqual({bool(row["lease"]) for row in self.cluster.rows("function", "list") if row["name"].startswith("calls-")}, {True})
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(COMMAND_SECONDS), 130)
        self.assertEqual(self.names("function", "calls-") + self.names("secret", "calls-"), [])

    def test_a_developer_with_only_python_runs_in_the_own_namespace(self):
        self.cluster.skep("namespace", "create", "shop")
        token = self.cluster.skep("token", "create", "ann", "--role", "developer", "--in", "shop").stdout.decode().strip()
        done = self.python("-m", "skep", "run", "calls.py::work", "--what", "look", SKEP_TOKEN=token)
        self.assertEqual((done.returncode, done.stdout), (0, "(False, 'from the app', 14)\n"), done.stderr)
        self.assertIn("namespace shop", done.stderr)

    def test_a_run_ends_with_the_cause(self):
        head = "import skep\napp = skep.App()\n"
        tail = "@app.function(%s)\ndef f(x): pass\n@app.local_entrypoint()\ndef main(): list(f.map([1]))\n"
        for text, code, says in (
            (head + "if not skep.is_local(): import nope\n" + tail % "", 1, "No module named 'nope'"),
            (head + tail % "gpu='H100'", 1, "gpu.names"),
            (head + tail % "cloud='aws'", 2, "bad.py:3: Skep does not support cloud="),
            (head + tail % "secrets=[skep.Secret.from_name('none')]", 2, "skep secret set none --file"),
        ):
            with self.subTest(says):
                (self.folder / "bad.py").write_text(text)
                self.fails(code, "run", "bad.py", says=says, cwd=self.folder)
        self.assertEqual(self.names("function", "bad-"), [])

    def test_a_run_says_why_it_waits(self):
        self.cluster.skep("namespace", "create", "small")
        self.cluster.skep("setting", "set", "namespace.small.cpu", "1")
        (self.folder / "full.py").write_text("import skep, time\napp = skep.App()\n@app.function(cpu=1)\ndef first(): time.sleep(600)\n"
                                             "@app.function(cpu=1)\ndef second(): time.sleep(600)\n"
                                             "@app.local_entrypoint()\ndef main(): first.spawn(); second.remote()\n")
        process = self.started("run", "--in", "small", "full.py")
        self.assertTrue(any(" waits for an instance: " in line for line in process.stdout))
        process.terminate()
        process.wait(COMMAND_SECONDS)

    def test_a_deploy_serves_and_deletes_what_has_left(self):
        self.cluster.skep("secret", "set", "service-keys", "--file", "-", input=b"COLOR=blue\n")
        deployed = self.skep("deploy", "service.py")
        self.assertIn(f"url: {self.browser_url('service-front')}\n", deployed.stdout)
        self.assertIn("skep: front: the URL needs a token", deployed.stderr)
        self.assertIn("skep: server: the URL is public", deployed.stderr)
        self.assertNotIn("http://", deployed.stderr)
        self.assertEqual(self.get("service-front")[0], 401)
        self.assertEqual(self.get("plain-server"), (200, "server"))
        self.assertEqual(self.get("plain-server", "/large"), (200, str(9 << 20)))
        self.assertEqual(json.loads(self.cluster.call("service-model", '{"word": "json"}'))[:2], ["load", "blue"])
        done = self.python("-c", "import skep; print(skep.Cls.from_name('service', 'Model')().note.remote('last')[-2:])")
        self.assertEqual(done.stdout, "['json', 'last']\n", done.stderr)
        self.assertEqual(sorted(self.get("service-model")[1].split()), ["blue", "json", "last", "lifespan", "load", "server"])
        program = self.folder / "service.py"
        program.write_text(program.read_text().replace("def yearly", "def annual"))
        self.skep("deploy", "service.py", "--public", "--no-trial")
        self.assertEqual(self.get("service-front"), (200, "hello " + self.url("service-model")))
        self.assertEqual(self.names("function", "service-"), ["service-annual", "service-front", "service-model"])

    def test_a_deploy_replaces_only_its_own_functions_and_secrets(self):
        program = self.folder / "own.py"
        text = "import skep\napp = skep.App(%r)\n@app.function(name=%r, secrets=[skep.Secret.from_dict({%r: 'v'})])\ndef f(): pass\n"
        program.write_text(text % ("own-a", "b", "FIRST"))
        self.skep("deploy", "own.py", "--no-trial")
        [first] = self.names("secret", "own-")
        program.write_text(text % ("own", "a-b", "FIRST"))
        self.fails(2, "deploy", "own.py", says="not of this application", cwd=self.folder)
        program.write_text(text % ("own-a", "c", "SECOND"))
        self.skep("deploy", "own.py", "--no-trial")
        wait_for(lambda: first not in self.names("secret", "own-"), "the secret goes with its function")
        self.assertEqual(len(self.names("secret", "own-")), 1)

    def test_a_revision_keeps_the_values_of_its_own_secrets(self) -> None:
        def deploy(database: str, *words: str, more: str = "", check: bool = True) -> subprocess.CompletedProcess[str]:
            (self.folder / ".env").write_text(f"DATABASE={database}\n")
            (self.folder / "kept.py").write_text(
                "import os, skep\napp = skep.App()\n@app.function(cpu=0.1, secrets=[skep.Secret.from_dotenv()])\n"
                f"def f(): return os.environ['DATABASE']\n{more}")
            return self.skep("deploy", "kept.py", *words, check=check)

        def serves(database: str) -> bool:
            return json.loads(self.cluster.call("kept-f")) == database

        def revision() -> str:
            return self.cluster.rows("function", "show", "kept-f")[0]["revision"]

        deploy("first")
        first = revision()
        deploy("first")
        self.assertEqual((revision(), len(self.names("secret", "kept-"))), (first, 1))
        self.assertNotEqual(deploy("refused", "--check-index", "1", check=False).returncode, 0)
        wait_for(lambda: len(self.names("secret", "kept-")) == 1, "the secret without a revision goes")
        deploy("canary", "--canary", "0%", "--hold")
        self.skep("release", "abort", "kept-f")
        (self.folder / ".env").unlink()
        self.fails(2, "deploy", "kept.py", says="kept.py:3: there is no file .env", cwd=self.folder)
        self.assertEqual(revision(), first)
        self.assertTrue(serves("first"))

        deploy("second")
        wait_for(lambda: serves("second"), "the new value serves")
        self.skep("function", "rollback", "kept-f")
        wait_for(lambda: serves("first"), "the rollback has the old value")
        self.assertNotEqual(deploy("broken", more="assert skep.is_local()\n", check=False).returncode, 0)
        self.assertTrue(serves("first"))

    def test_a_plan_misses_only_the_secrets_that_the_deploy_does_not_store(self):
        secrets = "[skep.Secret.from_dict({'A': 'b'}), skep.Secret.from_name('absent')]"
        (self.folder / "planned.py").write_text(f"import skep\napp = skep.App()\n@app.function(secrets={secrets})\ndef f(): pass\n")
        for where in [], ["--remote"]:
            warnings = [line for line in self.skep("deploy", "planned.py", "--plan", *where).stderr.splitlines() if "would fail" in line]
            self.assertEqual(len(warnings), 1, warnings)
            self.assertIn("no secret absent", warnings[0])

    def test_a_refused_snapshot_is_explained_with_the_decorators(self):
        (self.folder / "early.py").write_text(
            "import os, skep\napp = skep.App()\n@app.cls(cpu=0.1, enable_memory_snapshot=True, secrets=[skep.Secret.from_dict({'KEY': 'v'})])\n"
            "class Early:\n    @skep.enter(snap=True)\n    def load(self): os.environ.get('KEY')\n    @skep.method()\n    def f(self): pass\n")
        self.assertRegex(self.skep("deploy", "early.py").stderr, r"(?s)reads the variable KEY.*after_restore means a method with @enter\(\)")

    def test_an_instance_has_many_open_files_and_the_variables_that_programs_log(self):
        (self.folder / "limits.py").write_text(
            "import os, skep\napp = skep.App()\n@app.function()\n"
            "def f(): return len([os.dup(1) for _ in range(2000)]), os.environ['MODAL_REGION']\n")
        self.assertEqual(self.skep("run", "limits.py").stdout, "(2000, 'unspecified')\n")

    def test_a_context_with_only_a_certificate_runs(self):
        user = shutil.copytree(os.path.join(self.cluster.data, "user"), self.folder / "certificate")
        done = self.skep("run", "calls.py::work", "--what", "echo", "--value", "far", env=self.cluster.context("far", user))
        self.assertEqual(done.stdout, "far\n")
        self.assertIn("using the context far", done.stderr)

    def test_the_value_of_an_option_is_not_the_program(self):
        (self.folder / "skep.yaml").write_text("name: named.py\ncommand: [cat]\n")
        self.assertIn("named.py is deployed", self.skep("deploy", "--function", "named.py", ".", "--no-trial").stdout)

    def test_a_run_prints_the_url_with_its_key_and_gives_the_program_the_plain_url(self):
        (self.folder / "keyed.py").write_text(
            "import skep\napp = skep.App()\n@app.function()\n@skep.wsgi_app()\ndef web(): return print\n"
            "@app.local_entrypoint()\ndef main(): print(web.get_web_url())\n")
        done = self.skep("run", "keyed.py")
        self.assertRegex(done.stdout, r"^http://[\w.-]+:\d+\n$")
        self.assertRegex(done.stderr, rf"skep: web: {re.escape(done.stdout.strip())}/\?skep_key=[0-9a-f]{{32}} \(needs a token")

    def test_serve_deploys_each_edit(self):
        page = self.folder / "page.py"
        page.write_text("import skep\napp = skep.App()\n@app.function()\n@skep.wsgi_app()\ndef web():\n"
                        "    return lambda environ, start: start('200 OK', []) and None or [b'first']\n")
        process = self.started("serve", "page.py", "--public")
        self.assertIn("skep: serving until Ctrl-C\n", process.stdout)
        [name] = self.names("function", "page-")
        self.assertEqual(self.get(name), (200, "first"))
        good = page.read_text()
        page.write_text(good + "def\n")
        self.assertIn("skep: the previous version still serves\n", process.stdout)
        page.write_text(good.replace("first", "second"))
        wait_for(lambda: self.get(name) == (200, "second"), "the edit served")
        process.terminate()
        process.wait(COMMAND_SECONDS)
        self.assertEqual(self.names("function", "page-"), [])
