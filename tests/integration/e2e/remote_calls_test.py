"""`remote` of an application is durable, repeats nothing by itself, and leaves nothing behind.

SKEP_CALL_SECONDS=600 makes the call that is disturbed last for ten minutes.
"""

import itertools
import os
import subprocess
import sys
import time
import urllib.parse

from cluster import COMMAND_SECONDS, spawn, wait_for
from line import Line
from python_apps_test import LIBRARY, AppCase

PRELUDE = "import skep; from durable import notes, raised; find = lambda name: skep.Function.from_name('durable', name)\n"


class RemoteCalls(AppCase):
    SCHEDULERS, ELECTION_TIMEOUT = 3, None
    is_deployed = False

    def setUp(self):
        super().setUp()
        if not self.is_deployed:
            self.skep("deploy", "durable.py")
            type(self).is_deployed = True

    def program(self, text, **variables):
        done = self.python("-c", PRELUDE + text, **variables)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def states(self, name):
        return [row["state"] for row in self.cluster.rows("invocation", "list", name)]

    def test_a_call_survives_cuts_and_a_new_leader(self):
        token = self.cluster.skep("token", "create", "far", "--role", "owner", "--in", "default").stdout.decode().strip()
        address = self.program("print(skep.Client().url)").strip()
        line = Line(urllib.parse.urlsplit(address).port)
        self.addCleanup(line.close)
        environ = {**self.cluster.environ, "PYTHONPATH": str(LIBRARY), "SKEP_URL": "https://127.0.0.1", "SKEP_TOKEN": token,
                   "SKEP_CA": os.path.join(self.cluster.data, "user", "ca.crt")}
        process = spawn([*line.enter, sys.executable, "-uB", "-m", "skep", "run", "durable.py::long"], cwd=self.folder, env=environ,
                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.addCleanup(lambda: (process.kill(), process.communicate()))
        before = list(itertools.takewhile("training\n".__ne__, process.stdout))
        self.assertIsNone(process.poll(), "".join(before))

        pause = int(os.environ.get("SKEP_CALL_SECONDS", "0")) / 3
        for cut in range(3):
            line.count_anew()
            line.cut()
            wait_for(lambda: line.uploaded > 0, "the client has connected again")
            if cut == 1:
                leader = self.cluster.elected()
                self.cluster.kill(leader)
                self.cluster.elected()
                self.cluster.restart(leader)
            time.sleep(pause)  # lint: allow sleep-in-test: only with SKEP_CALL_SECONDS
        self.program("notes['finish'] = True")
        self.assertIn("runs: 1\n", process.communicate(timeout=COMMAND_SECONDS)[0])

    def test_errors_are_not_repeated_and_leave_nothing(self):
        self.program("""
work = find('work')
first = work.remote('look')
for _ in range(8):
    raised(ValueError, work.remote, 'fail')
assert work.remote('look') == first
raised(skep.Crashed, work.remote, 'crash')
assert notes['crashes'] == 1
""")
        wait_for(lambda: self.states("durable-work") == [], "nothing is left")
        self.assertEqual(self.program("print(find('parent').remote())"), "1\n")
        self.program("assert isinstance(next(find('work').map(['fail'], return_exceptions=True)), ValueError)")
        self.assertEqual(self.states("durable-work"), ["done"])  # the second attempt's map

    def test_a_task_that_is_canceled_during_its_spawn_leaves_no_work(self):
        self.program("import asyncio, durable; asyncio.run(durable.cancel_early(find('stuck')))")
        self.assertEqual(set(self.states("durable-stuck")), {"canceled"})
        self.program("find('impatient').remote()")
        self.assertEqual(set(self.states("durable-stuck")), {"canceled"})

    def test_waiting_is_not_running_and_a_chain_has_no_end(self):
        self.assertIn("pages: 20\n", self.skep("run", "durable.py::queues_and_chains").stdout)

    def test_without_the_right_to_spawn_it_calls(self):
        self.cluster.skep("role", "create", "caller", "--may", "function.call")
        token = self.cluster.skep("token", "create", "caller", "--role", "caller").stdout.decode().strip()
        self.assertEqual(self.program("print([find('double').remote(n) for n in (1, 2)])", SKEP_TOKEN=token), "[2, 4]\n")

    def test_z_a_call_outlives_a_response_and_an_endpoint_needs_no_scheduler(self):
        self.assertEqual(self.get("durable-front", "/hook"), (200, "42"))
        self.assertRegex(self.program("from durable import await_note; notes['answered'] = 1; print(await_note('followed'))"), "^i-")

        url = self.url("durable-front")
        self.url = lambda _: url
        wait_for(lambda: self.get("durable-front") == (200, "42"), "a warm endpoint")
        for name in ("s1", "s2", "s3"):
            self.cluster.kill(name)
        for _ in range(20):
            self.assertEqual(self.get("durable-front"), (200, "42"))
        for name in ("s1", "s2", "s3"):
            self.cluster.restart(name)
        self.cluster.elected()
