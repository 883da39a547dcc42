"""The shipped examples on a cluster."""

import concurrent.futures
import fcntl
import glob
import json
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import tempfile
import unittest

from cluster import BIN, EXAMPLES, FAILED, USAGE, ClusterCase, run, spawn, wait_for


class Examples(ClusterCase):
    @classmethod
    def prepare(cls):
        for name in ("hello", "thumbnail", "wordcount"):
            cls.cluster.deploy_example(name)

    def test_hello_answers_its_payload(self):
        self.assertEqual(self.cluster.call("hello", "bee"), b"hello, bee\n")

    def test_thumbnail_makes_a_png_of_160_pixels(self):
        picture = os.path.join(EXAMPLES, "thumbnail", "skep.jpg")
        png = self.cluster.skep("call", "thumbnail", "--file", picture).stdout
        self.assertEqual(png[:8], b"\x89PNG\r\n\x1a\n")
        self.assertEqual(max(struct.unpack(">II", png[16:24])), 160)

    def test_wordcount_counts_its_standard_input(self):
        answer = self.cluster.skep("call", "wordcount", "-", input=b"the bee, the hive\nand The queen\n").stdout
        self.assertEqual(answer.decode().splitlines()[0], "3 the")
        self.assertIn(b"words 7\n", answer)

    def test_a_change_makes_a_revision_and_rollback_returns(self):
        cluster = self.cluster
        cluster.deploy_python("turn", "def handle(p):\n    return 'one'\n")
        cluster.deploy_python("turn", "def handle(p):\n    return 'two'\n")
        self.assertEqual(cluster.call("turn"), b'"two"')
        self.assertEqual(len(cluster.rows("function", "history", "turn")), 2)
        cluster.skep("function", "rollback", "turn", "--yes")
        self.assertEqual(cluster.call("turn"), b'"one"')
        cluster.skep("function", "delete", "turn", "--yes")
        self.fails(1, "call", "turn", says="no function is named turn")


class AnyAddress(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")

    def test_every_scheduler_serves_as_the_only_address(self):
        with open(self.cluster.contexts, encoding="utf-8") as f:
            text = f.read()
        addresses = {name: self.cluster.address(name) for name in ("s1", "s2", "s3")}
        for name, address in addresses.items():
            path = os.path.join(self.cluster.folder, f"only-{name}.yaml")
            lines = [line for line in text.splitlines(True)
                     if not any(other in line for other in addresses.values() if other != address)]
            with open(path, "w", encoding="utf-8") as f:
                f.writelines(lines)
            environ = {**self.cluster.environ, "SKEP_CONTEXTS": path}
            with self.subTest(name):
                self.assertIn(address, "".join(lines))
                self.assertEqual(self.cluster.call("hello", name, env=environ), f"hello, {name}\n".encode())


class TriedOut(unittest.TestCase):
    """skep run, where no cluster is, and none is left afterwards."""

    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="skep-run.")
        self.addCleanup(shutil.rmtree, self.folder)
        os.chmod(self.folder, 0o755)
        self.code = os.path.join(self.folder, "greet")
        os.mkdir(self.code)
        self.write("skep.yaml", "name: greet\nruntime: python\nhandler: greet.py:handle\n")
        self.write("greet.py", "def handle(name):\n    return b'hello, ' + name\n")
        self.environ = {**os.environ, "XDG_STATE_HOME": self.folder, "HOME": self.folder}
        self.environ.pop("SKEP_CONTEXTS", None)
        # Also where a test has failed, nothing runs on.
        self.addCleanup(wait_for, lambda: not glob.glob(f"{self.folder}/skep/run/*"), "the cluster has gone by itself", 60)

    def write(self, name, text):
        with open(os.path.join(self.code, name), "w", encoding="ascii") as f:
            f.write(text)

    def skep_run(self, *args):
        return run([os.path.join(BIN, "skep"), "run", *args, "--idle", "1s"], env=self.environ, timeout=120)

    def test_a_folder_runs_and_nothing_else_is_touched(self):
        answer = self.skep_run(self.code, "--data", "bee")
        self.assertEqual((answer.returncode, answer.stdout), (0, b"hello, bee"), answer.stderr)
        self.assertFalse(os.path.exists(f"{self.folder}/.config"))
        self.write("greet.py", "def handle(name):\n    raise ValueError('no bees')\n")
        answer = self.skep_run(self.code, "--data", "bee")
        self.assertEqual((answer.returncode, answer.stdout), (FAILED, b""))
        self.assertIn(b"no bees", answer.stderr)
        self.write("skep.yaml", "name: greet\nruntime: cobol\n")
        self.assertEqual(self.skep_run(self.code).returncode, USAGE)

    def test_one_of_several_functions_runs_with_its_callees(self):
        self.write("skep.yaml", "runtime: python\nfunctions:\n  ask: {handler: 'greet.py:ask', calls: [tell]}\n"
                                "  tell: {handler: 'greet.py:tell'}\n  unbuilt: {command: [./missing]}\n")
        self.write("greet.py", "import skep\ndef ask(n):\n    return skep.function('tell').call(n)\ndef tell(n):\n    return n + 1\n")
        self.assertIn(b"choose with --function: ask, tell, unbuilt", self.skep_run(self.code).stderr)
        answer = self.skep_run(self.code, "--function", "ask", "--data", "1")
        self.assertEqual((answer.returncode, answer.stdout), (0, b"2"), answer.stderr)

    def test_what_the_function_prints_is_shown_while_it_runs_and_once(self) -> None:
        self.write("greet.py", "import time\nprint('loaded')\ndef handle(seconds):\n    print('for', seconds)\n    time.sleep(seconds)\n    return b'up'\n")
        path = pathlib.Path(self.folder, "errors")
        with open(path, "wb") as f:
            sleeper = spawn([os.path.join(BIN, "skep"), "run", self.code, "--data", "290", "--idle", "1s"], env=self.environ,
                            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=f, start_new_session=True)
        try:
            wait_for(lambda: b"loaded\nfor 290\n" in path.read_bytes(), "the lines of the first run", 120)
            # The first run keeps the cluster and its instance; this one gets another instance.
            answer = self.skep_run(self.code, "--data", "0")
            self.assertEqual((answer.returncode, answer.stdout), (0, b"up"), answer.stderr)
            self.assertNotIn(b"for 290", answer.stderr)
            # A line reaches the log by another way than the result: on a starved machine it may come too late for its run.
            wait_for(lambda: b"for 0\n" in self.skep_run(self.code, "--data", "0").stderr, "the line of a short run", 120)
            self.assertEqual(path.read_bytes().count(b"for 290"), 1)
            # Its cluster has no skep-web, and only a stop that names its folder ends it.
            dev, data = [os.path.join(BIN, "skep"), "dev"], f"{self.folder}/skep/run/dev"
            self.assertEqual(run([*dev, "stop"], env=self.environ).returncode, FAILED)
            started = run([*dev, "--detach", "--schedulers", "1", "--agents", "0", "--no-web"], env=self.environ, timeout=200)
            self.assertEqual(started.returncode, 0, started.stderr)
            self.assertIn(f"to stop it now: skep dev stop --data {data}\n", run([*dev, "stop"], env=self.environ).stdout.decode())
            daemons = json.loads(run([*dev, "status", "--data", data, "-o", "json"], env=self.environ).stdout)
            self.assertEqual([(d["kind"], d["running"]) for d in daemons], [("scheduler", True), ("agent", True)])
            with open(f"{self.folder}/skep/run/users", "rb") as users:
                fcntl.flock(users, fcntl.LOCK_SH)  # The first run ends meanwhile; the keeper shall not stop the cluster, too.
                stopped = run([*dev, "stop", "--data", data], env=self.environ)
                self.assertEqual((stopped.returncode, stopped.stdout), (0, b"stopped the cluster and deleted its data\n"))
            self.assertFalse(os.path.exists(data))
        finally:
            os.killpg(sleeper.pid, signal.SIGTERM)
            sleeper.wait()

    def test_only_the_code_of_the_directory_answers(self) -> None:
        manifest = "name: greet\nruntime: python\nhandler: greet.py:handle\nscaling: {idle: 100ms}\n"
        self.write("skep.yaml", manifest + "schedules: [{name: poll, cron: '@every 1s'}]\n")
        other = shutil.copytree(self.code, os.path.join(self.folder, "other"))
        pathlib.Path(other, "greet.py").write_text("def handle(name):\n    return b'bye, ' + name\n", encoding="ascii")
        home = f"{self.folder}/skep/run"
        os.makedirs(home, 0o700)

        def rows(*args):
            return json.loads(run([os.path.join(BIN, "skep"), *args, "-o", "json"], env={**self.environ, "SKEP_CONTEXTS": f"{home}/contexts.yaml"}).stdout)

        with open(f"{home}/users", "wb") as users:
            fcntl.flock(users, fcntl.LOCK_SH)  # The cluster stays between the runs.
            with concurrent.futures.ThreadPoolExecutor() as pool:
                answers = list(pool.map(lambda code: self.skep_run(code, "--data", "bee"), [self.code, other] * 2))
            self.assertEqual([a.stdout for a in answers], [b"hello, bee", b"bye, bee"] * 2, answers)
            self.assertEqual(rows("schedule", "list"), [])
            wait_for(lambda: not rows("ps"), "no instance is left", 60)
            self.write("greet.py", "def handle(name:\n")
            answer = self.skep_run(self.code, "--data", "bee")
            self.assertEqual((answer.returncode, answer.stdout), (FAILED, b""))
            self.assertIn(b"SyntaxError", answer.stderr)
            self.write("skep.yaml", manifest + "secrets: [db]\n")
            self.assertIn(f"SKEP_CONTEXTS={home}/contexts.yaml skep secret set db ", self.skep_run(self.code).stderr.decode())
            plan = rows("deploy", self.code, "--plan")
            self.assertEqual((plan["missing_secrets"], [f["path"] for f in plan["files"]]), (["db"], ["greet.py", "skep.yaml"]))

    def test_it_runs_again_when_a_file_changes(self):
        path = os.path.join(self.folder, "output")

        def output():
            with open(path, "rb") as f:
                return f.read()

        with open(path, "wb") as f:
            watched = spawn([os.path.join(BIN, "skep"), "run", self.code, "--data", "bee", "--watch", "--idle", "1s"], env=self.environ,
                            stdin=subprocess.DEVNULL, stdout=f, stderr=subprocess.DEVNULL)
        try:
            wait_for(lambda: output() == b"hello, bee", "the first run", 60)
            self.write("greet.py", "def handle(name):\n    return b'bye, ' + name\n")
            wait_for(lambda: output() == b"hello, beebye, bee", "the second run", 60)
        finally:
            watched.send_signal(signal.SIGTERM)
            watched.wait()
