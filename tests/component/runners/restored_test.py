"""A restored instance is like a cold one in all of its processes, or its runner refuses the snapshot. Here, RESTORED comes without a restore."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

from web_agent import FAILED, OK, PARK, RESTORED, UNSUPPORTED, Frame, Runner, WebCase

SERVER_RUNNER = os.environ["SERVER_RUNNER"]
PYTHON_RUNNER = os.path.join(os.path.dirname(SERVER_RUNNER), "skep_runner.py")
ENTROPY = bytes(range(48))

# A worker evaluates each line that it gets, on another thread than its main one.
WORKER = """
import json, os, random, signal, sys, threading, numpy.random
signal.signal(signal.SIGURG, signal.SIG_IGN)
def serve():
    for line in sys.stdin:
        print(json.dumps(eval(line)), flush=True)
threading.Thread(target=serve).start()
"""
WORKERS = """
import json, subprocess, sys
workers = [subprocess.Popen([sys.executable, "worker.py"], stdin=-1, stdout=-1, text=True, cwd=__file__.rpartition("/")[0]) for _ in range(2)]
def handle(line):
    for worker in workers:
        print(line, file=worker.stdin, flush=True)
    return [json.loads(worker.stdout.readline()) for worker in workers]
handle("0")
"""
POOL = """
import multiprocessing, os
pool = multiprocessing.get_context(%r).Pool(1)
pool.apply(os.getenv, [%r])
def handle(name):
    return pool.apply(os.getenv, [name])
"""
DRAW = "[random.random(), numpy.random.random()]"


class Restored(WebCase):
    def load(self, code: str, secret: str = "", **env: str) -> tuple[Runner, Frame]:
        """Returns the runner and its PARK."""
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in {"main.py": f"def handle(_): pass\n{code}", "worker.py": WORKER, "variables": secret}.items():
            (folder / name).write_text(text)
        if secret:
            env["SKEP_VARIABLES"] = str(folder / "variables")
        runner = self.start([sys.executable, "-I", "-B", PYTHON_RUNNER, str(folder), "main.py:handle"], SKEP_SNAPSHOT="memory", **env)
        parked = runner.frame()
        self.assertEqual(parked.type, PARK)
        return runner, parked

    def restore(self, code: str, secret: str = "", entropy: bytes = ENTROPY, **env: str) -> tuple[Runner, Frame]:
        """Returns the runner and its answer to RESTORED."""
        runner, parked = self.load(code, secret, **env)
        self.assertEqual(parked.status, OK, (code, parked.data))
        runner.send(RESTORED, 1, entropy + b"i-new\0n2")
        return runner, runner.frame()

    def ask(self, runner: Runner, text: str) -> object:
        result = runner.call(json.dumps(text).encode())
        self.assertEqual(result.status, OK, result.data)
        return json.loads(result.data)

    def draws(self, seeding: str) -> list[list[list[float]]]:
        """Of two instances, each with two workers."""
        code = f"{WORKERS}\nhandle({seeding!r})"
        return [self.ask(self.restore(code, entropy=os.urandom(48))[0], DRAW) for _ in range(2)]

    def test_each_process_draws_its_own_numbers(self) -> None:
        same_state = "[random.setstate(random.Random(1).getstate()), numpy.random.set_state(numpy.random.RandomState(1).get_state())]"
        self.assertEqual(len({number for instance in self.draws(same_state) for worker in instance for number in worker}), 8)

    def test_a_chosen_seed_stays(self) -> None:
        first, second = self.draws("[random.seed(65535), numpy.random.seed(65535)]")
        self.assertEqual([*first, *second], [first[0]] * 4)

    def test_processes_with_one_large_seed_agree_only_within_their_instance(self) -> None:
        first, second = self.draws("[random.seed(65536), numpy.random.seed(65536)]")
        self.assertEqual((first[0], second[0]), (first[1], second[1]))
        self.assertEqual(len({*first[0], *second[0]}), 4)

    def test_a_process_gets_the_environment_of_a_cold_one(self) -> None:
        runner, _ = self.restore(WORKERS, PYTHONPATH="/own")
        names = "[os.getenv(name) for name in ('SKEP_INSTANCE', 'SKEP_NODE', 'PYTHONPATH', 'SKEP_PROCESSES')]"
        self.assertEqual(self.ask(runner, names), [["i-new", "n2", "/own", None]] * 2)

    def test_the_seed_stays_in_no_file(self) -> None:
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.assertEqual(self.restore(WORKERS, SKEP_PROCESSES=str(folder))[1].status, OK)
        left = (folder / "restored").read_bytes()
        self.assertNotEqual(left[:len(ENTROPY)], ENTROPY)
        self.assertEqual(left[len(ENTROPY):], b"i-new\0n2")

    def test_a_process_that_cannot_be_reseeded_fails_the_restore(self) -> None:
        _, answer = self.restore(f"""{WORKERS}\nhandle("setattr(numpy.random, 'set_state', None)")""")
        self.assertEqual(answer.status, FAILED)
        self.assertRegex(answer.data, rb"process \d+: TypeError")

    def test_another_program_needs_a_hook(self) -> None:
        code = "import subprocess\nworker = subprocess.Popen(['sh', '-c', 'sort; exit'], stdin=-1)\n"
        for more in ("", "def after_restore(): pass\n_skep_has_enter = False"):
            _, parked = self.load(code + more)
            self.assertEqual(parked.status, UNSUPPORTED)
            self.assertIn(b"cannot reseed sort; do that in after_restore", parked.data)
        self.assertEqual(self.restore(code + "def after_restore(): pass")[1].status, OK)

    def test_what_may_see_any_secret_is_refused(self) -> None:
        for deed, lines in ((b"reads all variables", ("dict(os.environ)", "os.environ.copy()", "list(os.environb.items())",
                                                      "os.wait() if os.fork() else os._exit(not {**os.environ})")),
                            (b"starts a program", ("subprocess.run(['true'])", "os.system('true')", "os.spawnlp(os.P_WAIT, 'true', 'true')"))):
            for line in lines:
                _, parked = self.load(f"import os, subprocess\n{line}", "KEY=value")
                self.assertEqual(parked.status, UNSUPPORTED, line)
                self.assertIn(b"main.py:3 " + deed, parked.data)

    def test_a_start_is_noted_if_sitecustomize_has_imported_subprocess(self) -> None:
        folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "sitecustomize.py").write_text("import subprocess")
        env = {"PYTHONPATH": f"{os.path.dirname(SERVER_RUNNER)}/snapshot:{folder}", "SKEP_PROCESSES": str(folder), "SKEP_VARIABLES": os.devnull}
        subprocess.run([sys.executable, "-B", "-c", "import subprocess; subprocess.run(['true'])"], env=env, check=True)
        self.assertIn(b"<string>:1 starts a program", (folder / "uses").read_bytes())

    def test_a_use_of_a_secret_fails_the_restore(self) -> None:
        for name, code in (("KEY", "import os\nos.getenvb(b'KEY')"), ("KEY", "import os\nos.environ['KEY'] = 'own'"), ("KEY", POOL % ("fork", "KEY")),
                           ("KEY", POOL % ("spawn", "KEY")), ("https_proxy", "import urllib.request\nurllib.request.getproxies()")):
            _, answer = self.restore(code, f"{name}=value")
            self.assertEqual(answer.status, FAILED, code)
            self.assertIn(f"reads the variable {name} before".encode(), answer.data)

    def test_libraries_and_pools_that_miss_no_secret_get_it_later(self) -> None:
        libraries = "import ctypes.util, platform, urllib.request\nctypes.util.find_library('c'), platform.processor(), urllib.request.getproxies()"
        for way in ("fork", "spawn", "forkserver"):
            runner, _ = self.restore(libraries + POOL % (way, "OTHER"), "KEY=value")
            self.assertEqual(self.ask(runner, "KEY"), "value")


if __name__ == "__main__":
    unittest.main()
