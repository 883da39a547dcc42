"""The skep of the Python package, beside the full program and alone on a colleague's laptop."""

import ast
import json
import os
import pathlib
import pty
import re
import shlex
import subprocess
import sys
import tempfile

from cluster import COMMAND_SECONDS, FAILED, USAGE, ClusterCase, wait_for
from laptop import CLIENT, Laptop

sys.path.insert(0, str(CLIENT))
from skep._cli import cells, command_table, commands  # noqa: E402

ROOT = CLIENT.parents[1]
FORWARDED = [command for command in command_table.COMMANDS if not command.has_code]
HANDLER = """
def handle(value):
    if value == "fail":
        raise ValueError("bad \\x1b]0;title\\x07 input")
    return value
"""
APP = """
import skep.app.cluster
print("imported")
if skep.is_local():  # A base image would need a package registry.
    skep.app.cluster.offers()["writable_root"] = False
app = skep.App("{name}")

@app.function()
def add(a, b):
    return a + b + {more}

@app.function()
def double(a):
    return 2 * a
"""


def advised_commands(texts):
    """The commands that the texts name after the word skep."""
    found = set()
    for noun, verb in re.findall(r"\bskep ([a-z]+)(?: ([a-z]+))?", "\n".join(texts)):
        for name in (f"{noun} {verb}", noun):
            name = command_table.SPELLINGS.get(name, name)
            if name in commands.ALL:
                found.add(name)
                break
    return found


def messages_of_the_package():
    """All strings but the docstrings, and those of the full program's table."""
    for path in CLIENT.glob("skep/**/*.py"):
        if path.name == "command_table.py":
            continue
        nodes = list(ast.walk(ast.parse(path.read_text())))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        for node in nodes:
            if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
                yield node.value


def without_digits(*outcomes):
    return [[code, *(re.sub(r"[0-9.]+([A-Za-z]*) *", r"9\1 ", text) for text in texts)] for code, *texts in outcomes]


class PackageCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def log_in(cls, **how):
        web = cls.web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())
        cls.over_https = {**cls.cluster.environ, "SKEP_URL": web["url"], "SKEP_TOKEN": web["token"], "SKEP_CA": web["ca"]}
        cls.laptop = Laptop(tempfile.mkdtemp(dir=cls.cluster.folder), **how).log_in(web)

    def package(self, line, **options):
        return self.laptop.skep(*shlex.split(line), **options).stdout.decode()


class BothPrograms(PackageCase):
    """Both programs use the same token."""

    maxDiff = None

    @classmethod
    def prepare(cls):
        cls.log_in()
        cls.cluster.deploy_python("greet", HANDLER, retries="{max: 0}", scaling="{min: 1}")
        cls.cluster.skep("secret", "set", "db", "--file", "-", input=b"value")
        cls.done = cls.cluster.skep("spawn", "greet", "--data", '"a\\nb"').stdout.decode().strip()
        cls.dead = cls.cluster.skep("spawn", "greet", "--data", '"fail"').stdout.decode().strip()
        cls.later = cls.cluster.skep("spawn", "greet", "--delay", "1h").stdout.decode().strip()
        cls.cluster.skep("result", "-", "--wait", input=f"{cls.done}\n{cls.dead}".encode(), check=False)

    def outcomes(self, line, stdin=b""):
        """The exit code, stdout and stderr of each program."""
        words = shlex.split(line)
        full = self.cluster.skep(*words, env=self.over_https, input=stdin, check=False)
        own = subprocess.run([*self.laptop.command, *words], env=self.laptop.environ, input=stdin, capture_output=True, timeout=COMMAND_SECONDS)
        return [(done.returncode, done.stdout.decode().replace(r"\u001B", r"\u001b"), done.stderr.decode()) for done in (full, own)]

    def assert_same(self, line, stdin=b""):
        """A live value, such as a count of requests, differs between any two runs. So the digits may differ, or a later pair of runs agrees."""
        for _ in range(5):
            full, own = self.outcomes(line, stdin)
            if full == own:
                return
            if full == self.outcomes(line, stdin)[0]:
                break
        else:
            full, own = without_digits(full, own)
            if full != own:  # A countdown may have changed its unit, as from 1h to 59m.
                full, own = without_digits(*self.outcomes(line, stdin))
        with self.subTest(line):
            self.assertEqual(own, full)

    def test_each_command_without_code_of_its_own_does_the_same(self):
        self.assertGreaterEqual(len(FORWARDED), 79)
        for command in FORWARDED:
            example = command.example.replace("--watch", "").replace("--context prod", "")
            if command.confirm:
                example += " --yes"
            if command.name == "secret delete":
                example = "unknown --yes"
            self.assert_same(f"{command.name} {example}")
            if command.query:
                self.assert_same(f"{command.name} {example} -o json")

    def test_the_table_needs_nothing_that_the_package_lacks(self):
        for name in commands.AVAILABLE:
            command = commands.ALL[name]
            self.assertEqual(command.has_computed_cells, command.query in cells.BY_QUERY, name)
            self.assertNotIn("each", [option.send for option in command.options], name)

    def test_the_commands_with_code_of_their_own_do_the_same(self):
        lines = [
            "why greet", "function show greet", "function failures greet", "function changes", "stats greet --since 1h", "release status",
            "release status greet", "node show n1", "snapshot list", "snapshot why greet", "setting get audit.keep", "setting list --all",
            "invocation list", "invocation list greet --sort -created --limit 2", "invocation list --sort state --limit 1", "dead list",
            f"invocation show {self.done[:-3]}", f"invocation attempts {self.dead}", f"dead show {self.dead} --in default",
            f"why v-...{self.dead[-8:]}", f"result {self.done}", f"result {self.dead}", f"result {self.later}", f"result {self.done} --in other",
            "function scale greet --min 1 --reset", "function restart greet", "release promote greet", "function rollback greet", "lease end none",
            "function delete gret --yes", f"cancel {self.done}", "dead redrive --function nothing", "domain remove a.example.org --in shop --yes",
            "spawn greet --key same --data 1 --wait",
        ]
        for line in lines:
            self.assert_same(line)
            self.assert_same(line + " -o json")
        self.assert_same(f"invocation input {self.dead}")
        for options in ("", "-o json"):
            self.assert_same(f"result - {options}", f"{self.done}\n\n{self.dead}\n{self.later}\n".encode())
            self.assert_same(f"spawn greet --each --key lines --wait {options}", b'1\r\n"fail"\n[2]')

    def test_a_call_is_streamed_timed_or_described(self):
        self.assert_same("call greet --stream --data 7")
        full, own = (json.loads(out) for _, out, _ in self.outcomes("call greet --data 7 -o json"))
        self.assertLessEqual(full.keys() - {"origin", "start_us"}, own.keys())
        for key in ("code", "node", "output", "output_bytes"):
            self.assertEqual(own[key], full[key])
        self.assertRegex(self.outcomes("call greet --time")[1][2], r"^queue .*\nrun .*\nanswer .*\ntotal .* ms\n$")
        full, own = ((code, json.loads(out)["code"]) for code, out, _ in self.outcomes("""call greet --data '"fail"' -o json"""))
        self.assertEqual(own, full)

    def test_old_spellings_and_the_places_of_options_are_the_same(self):
        for line in ("function ls", "alerts", "function describe greet", "-o json function --namespace default list", "function list -ojson --sort=-name",
                     f"output rm {self.later}", "role put x", "function rm greet", "ps a b", "ps --sort nothing", "ps shop/a --in other", "ps -o yaml",
                     "function list --in nowhere", "function lst", "ps --wach", "ps --sort", "spawn greet --priority 10", "spawn greet --at 2027-01-31T08:30",
                     "spawn greet --at @3600", "call greet --stream -o json", "cancel", "result v-0", "volume delete a /"):
            self.assert_same(line)

    def test_a_missing_file_and_a_search_without_a_match_are_reported_alike(self):
        for line in ("spawn greet --file /nonexistent", "spawn greet --file /", "logs greet --grep nowhere"):
            self.assert_same(line)

    def test_a_duration_of_zero_is_taken_or_refused_alike(self):
        for line in ("spawn greet --delay 0 --data 1 --wait", "spawn greet --timeout 0s", "spawn greet --ttl 0", "spawn greet --deadline 0s",
                     "call greet --timeout 0"):
            self.assert_same(line)

    def test_help_is_the_same_but_for_contexts(self):
        for name in ("ps", "function scale", "alert ack", "cache delete", "spawn", "volume put", "release promote"):
            full, own = self.outcomes(f"{name} --help")
            self.assertEqual(own[1], re.sub(r" +--context NAME .*\n", "", full[1]))
        self.assertRegex(self.package("--help"), r"skep deploy \[DIR\|FILE.py\]")

    def test_what_the_package_lacks_names_the_full_program(self):
        for line in ("cluster up prod", "dev", "status", "ps --context prod", "deploy app.py --context prod"):
            self.assertIn(b"needs the full program skep", self.laptop.skep(*line.split(), code=USAGE).stderr)

    def test_no_control_sequence_of_a_function_reaches_a_terminal(self):
        for line in ("dead list", "function failures", f"result {self.dead}", f"invocation attempts {self.dead}", f"dead show {self.dead}"):
            terminal, its_end = pty.openpty()
            with open(terminal, "rb", buffering=0) as screen:
                process = self.laptop.start(*line.split(), stdout=its_end, stderr=its_end)
                process.wait(COMMAND_SECONDS)
                shown = screen.read(1 << 16)
                os.close(its_end)
            self.assertRegex(shown, rb"bad .{1,6}\]0;title", line)
            self.assertNotRegex(shown, rb"[\x1b\x07]", line)


class Colleague(PackageCase):
    """A developer of the namespace shop, with the restrictions of Windows."""

    @classmethod
    def prepare(cls):
        cls.cluster.environ["XDG_CACHE_HOME"] = os.path.join(cls.cluster.folder, "cache")
        cls.cluster.skep("namespace", "create", "shop")
        cls.log_in(like_windows=True)
        cls.operator = Laptop(tempfile.mkdtemp(dir=cls.cluster.folder)).log_in(cls.web)
        cls.owner = Laptop(tempfile.mkdtemp(dir=cls.cluster.folder))
        for laptop, name, role in ((cls.laptop, "bob", "developer"), (cls.owner, "ann", "owner")):
            laptop.skep("login", cls.cluster.rows("invite", name, "--role", role, "--in", "shop")[0]["invitation"])

    def setUp(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))

    def write_app(self, name, more=0):
        path = self.folder / f"{name}.py"
        path.write_text(APP.format(name=name, more=more))
        return path

    def test_a_job_is_spawned_canceled_and_its_function_deleted(self):
        self.cluster.deploy_python("shop/jobs", HANDLER)
        self.assertEqual(self.package("spawn jobs --in shop - --wait", input=b'"now"'), '"now"')
        job = self.package("spawn shop/jobs --delay 1h", stdin=subprocess.DEVNULL).strip()
        self.package("function delete shop/jobs --yes", code=FAILED)
        self.assertEqual(self.package(f"cancel {job[:-2]} --reason duplicate"), f"{job} canceled\n")
        self.assertIn(b"is canceled", self.laptop.skep("result", job, "--wait", code=FAILED).stderr)
        self.package("function delete shop/jobs", code=USAGE, stdin=subprocess.DEVNULL)
        self.package("function delete shop/jobs --yes")
        self.assertNotIn("shop/jobs", [row["name"] for row in self.cluster.rows("function", "list")])

    def test_a_large_payload_and_many_lines_come_back(self):
        self.cluster.deploy_python("shop/echo", HANDLER, resources="{memory: 256Mi}")
        large = b'"' + b"x" * (5 << 20) + b'"'
        job = self.package("spawn shop/echo --file -", input=large).strip()
        self.assertTrue(self.package(f"result {job} --wait").encode() == large)
        lines = "".join(f"{number}\n" for number in range(300))
        jobs = self.package("spawn shop/echo --each --key many", input=lines.encode())
        self.assertEqual(self.package("spawn shop/echo --each --key many", input=lines.encode()), jobs)
        self.assertEqual(self.package("result - --wait", input=jobs.encode()), lines)

    def test_an_owner_grants_a_role_and_creates_a_token(self):
        self.cluster.deploy_python("shop/open", HANDLER)
        granted = json.loads(self.owner.skep("access", "grant", "bob", "invoker", "--in", "shop", "--for", "1h", "-o", "json").stdout)[0]
        self.assertIn((granted["id"], "invoker"), [(row["id"], row["role"]) for row in self.cluster.rows("access", "list", "bob")])
        token = self.owner.skep("token", "create", "caller", "--in", "shop").stdout.decode().strip()
        self.assertEqual(self.cluster.call("shop/open", "7", env={**self.over_https, "SKEP_TOKEN": token}), b"7")

    def test_a_python_file_takes_the_options_of_any_deploy(self):
        def full(line, **options):
            return self.cluster.skep(*shlex.split(line), **options).stdout.decode()

        for name, skep in (("own", self.package), ("full", full)):
            path = self.write_app(name)
            rows = json.loads(skep(f"deploy {path} --in shop -o json --no-trial --locked"))
            self.assertEqual([row["name"] for row in rows], [f"shop/{name}-add", f"shop/{name}-double"])

            self.write_app(name, more=1)
            plan = json.loads(skep(f"-o json deploy --plan {path} --in shop --function add --check-index {rows[0]['index']}"))
            self.assertEqual(plan["name"], f"shop/{name}-add")
            skep(f"deploy {path} --in shop --canary 0% --hold")
            self.assertEqual(self.cluster.rows("release", "status", f"shop/{name}-add")[0]["state"], "held")
            self.package(f"release promote {name}-add --in shop")
            self.assertEqual(self.package(f"""call shop/{name}-add --data '{{"a": 1, "b": 2}}'"""), "4")

    def test_a_deploy_advises_in_the_terms_of_the_library(self):
        (self.folder / "data").mkdir()
        (self.folder / "data" / ".env").write_text("A=1\n")
        path = self.write_app("advised")
        path.write_text(path.read_text().replace('App("advised"', 'App("advised", image=skep.Image.debian_slim().add_local_dir("data", "/root/data")'))
        said = self.laptop.skep("deploy", path, "--no-trial", cwd=self.folder).stderr.decode()
        self.assertRegex(said, r'data: .env may hold credentials, and is left out; .* add "!.env" to ignore=')
        self.assertNotRegex(said, "uploaded [0-9]|skep.yaml")

    def test_too_many_functions_are_refused_in_the_terms_of_the_library(self):
        path = self.write_app("many")
        path.write_text(path.read_text() + "".join(f"@app.function()\ndef f{number}(): pass\n" for number in range(62)))
        self.package(f"deploy {path} --plan")
        path.write_text(path.read_text() + "@app.function()\ndef last(): pass\n")
        self.assertIn(b"the application many has 65 functions, and at most 64", self.laptop.skep("deploy", path, code=USAGE).stderr)

    def test_both_programs_copy_the_files_of_one_volume(self):
        source = self.folder / "tree"
        (source / "empty").mkdir(parents=True)
        (source / "run.sh").write_text("#!/bin/sh\n")
        (source / "run.sh").chmod(0o755)
        self.cluster.skep("volume", "put", "shop/my.data", "-", "/first", input=b"from the full program")
        self.assertEqual(self.package(f"volume put shop/my.data {source}"), "copied 1 file with 10 bytes to my.data/tree\n")
        self.package("volume put my.data - /tree/piped --in shop", input=bytes(range(256)))

        for line in ("volume ls shop/my.data /tree", "volume list --in shop"):
            self.assertEqual(json.loads(self.package(line + " -o json")), self.cluster.rows(*line.split()))
        self.assertEqual(self.package("volume get shop/my.data first -"), "from the full program")
        self.package(f"volume get shop/my.data /tree {self.folder}/back")
        self.assertEqual(sorted(os.listdir(self.folder / "back")), ["empty", "piped", "run.sh"])
        self.assertEqual((self.folder / "back" / "piped").read_bytes(), bytes(range(256)))
        self.assertTrue(os.access(self.folder / "back" / "run.sh", os.X_OK))

        self.assertEqual(self.laptop.skep(*"volume get shop/my.data / -".split(), code=FAILED).stderr, b"skep: /: Is a directory\n")
        self.package("volume delete shop/my.data /tree --yes")
        self.package("volume ls shop/my.data /tree", code=FAILED)
        self.package("volume delete shop/my.data --yes")
        self.package("volume ls shop/my.data", code=FAILED)

    def test_each_command_that_a_message_of_the_package_advises_runs(self):
        self.cluster.deploy_python("shop/told", HANDLER)
        job = self.package("spawn shop/told --data 1").strip()
        app = self.write_app("told2")
        arguments = {
            "deploy": f"{app} --plan", "run": f"{app}::double --a 1", "serve": f"{app} --help", "login": "--help", "shell": "shop/told",
            "exec": "shop/told true", "why": "shop/told", "logs": "shop/told", "ps": "", "function list": "", "function show": "shop/told",
            "result": f"{job} --wait", "spawn": "shop/told --data 1", "sandbox list": "", "secret set": f"shop/told --file {app}",
            "node show": "n1", "token create": "ci --in shop", "volume put": f"shop/told {app}", "volume list": "--in shop",
            "volume ls": "shop/told", "volume get": "shop/told told2.py -", "volume delete": "shop/told --yes",
            "function delete": "shop/told --yes", "app list": "",
        }
        of_operators = {"dev", "invite"}
        advised = advised_commands(messages_of_the_package())
        self.assertEqual(advised - of_operators - arguments.keys(), set(), "add the arguments with which these commands run")
        for name in filter(advised.__contains__, arguments):
            laptop = {"node show": self.operator, "token create": self.owner}.get(name, self.laptop)
            with self.subTest(name):
                laptop.skep(*name.split(), *arguments[name].split(), stdin=subprocess.DEVNULL)

    def test_the_package_has_what_a_deploy_or_the_leader_advises_a_developer(self):
        folders = ("cli/deploy", "cli/build", "cli/packages",
                   *(f"scheduler/core/{name}" for name in ("query", "scaling", "releases", "health", "holds", "invocations")))
        sources = [path.read_text() for folder in folders for path in (ROOT / folder).glob("*.c")]
        strings = [text for source in sources for text in re.findall(r'"(.*?)"', re.sub(r'"\s+"', "", source))]
        of_operators = ("ca", "cluster", "dev", "exercise", "host", "image import", "node", "pool", "volume check", "vuln")
        missing = advised_commands(strings) - commands.AVAILABLE.keys()
        self.assertEqual([name for name in missing if not name.startswith(of_operators)], [])

    def test_a_list_is_printed_again_until_an_interrupt(self):
        with self.laptop.start("function", "list", "--watch") as process:
            self.addCleanup(process.kill)
            for _ in range(2):
                wait_for(lambda: process.stdout.readline().startswith(b"name "), "a heading")
            process.terminate()
