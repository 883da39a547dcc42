"""What instances write reaches people: while it runs, from several instances, whatever the bytes are."""

import concurrent.futures
import contextlib
import datetime
import glob
import json
import os
import re
import subprocess
import time

from cluster import HOLD, ClusterCase, wait_for

WRITER = """
import sys
print("module is loaded")
def handle(p):
    print("out", p)
    print("err", p, file=sys.stderr)
    return p
"""

BYTES = """
import os
def handle(p):
    os.write(1, b"\\x1b[2J\\x00\\xff\\xfe plain\\n" + bytes(range(256)) + b"\\nend of bytes\\n")
"""

LINKER = """
import os
def handle(p):
    for name in ("log", "log.times", "stdout", "stderr"):
        os.symlink(p, f"/tmp/{name}")
    print("linked")
"""

HELD = HOLD + """
def handle(p):
    print("line of", p, flush=True)
    if p != "free":
        hold("call")
"""

TIDY = """
import signal
import sys
import time

def tidy(*_):
    print("tidied up")
    sys.exit()

signal.signal(signal.SIGTERM, tidy)

def handle(p):
    while p:
        time.sleep(0.01)
"""


class Logs(ClusterCase):
    def lines(self, *args):
        return self.cluster.skep("logs", *args).stdout.decode(errors="replace").splitlines()

    def call_concurrently(self, name, calls, instances):
        """Calls a function of HELD with 0, 1, ... The first calls end only when that many instances run a call each."""
        with concurrent.futures.ThreadPoolExecutor(instances) as pool:
            answers = pool.map(lambda n: self.cluster.call(name, str(n)), range(calls))
            try:
                wait_for(lambda: self.cluster.holding(name, "call") == instances, f"{instances} calls run")
            finally:
                self.cluster.release(name, "call")
            list(answers)

    def test_both_streams_are_shown_with_their_instance(self):
        cluster = self.cluster
        cluster.deploy_python("writer", WRITER)
        instance = cluster.call_json("writer", '"x"')["instance"]
        wanted = [f"{instance} {text}" for text in ("module is loaded", "out x", "err x")]
        wait_for(lambda: set(wanted) <= set(self.lines("writer")), "all lines are there")
        self.assertEqual(self.lines(instance), self.lines("writer"))

    def test_lines_have_their_time(self):
        cluster = self.cluster
        cluster.deploy_python("timed", WRITER)
        instance = cluster.call_json("timed", '"x"')["instance"]
        wait_for(lambda: f"{instance} err x" in self.lines("timed"), "the last line is there")
        records = [json.loads(line) for line in cluster.skep("logs", "timed", "-o", "json").stdout.splitlines()]
        self.assertEqual({r["text"] for r in records}, {"module is loaded", "out x", "err x"})
        self.assertEqual({r["instance"] for r in records}, {instance})
        self.assertEqual(sorted(f'{r["time"]} {instance} {r["text"]}' for r in records), sorted(self.lines("timed", "--times")))
        for record in records:
            age = time.time() - datetime.datetime.fromisoformat(record["time"].replace("Z", "+00:00")).timestamp()
            self.assertTrue(-1 < age < 600, record)
        self.assertEqual(self.lines("timed", "--since", "1h"), self.lines("timed"))
        self.assertEqual(self.lines("timed", "--since", "2099-01-01T00:00:00Z"), [])

    @contextlib.contextmanager
    def follow(self, name):
        """Yields skep logs --follow, and what tells whether it has printed a text by now."""
        follower = self.cluster.start_skep("logs", name, "--follow", stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        os.set_blocking(follower.stdout.fileno(), False)
        seen = follower.seen = bytearray()

        def shows(text):
            seen.extend(follower.stdout.read() or b"")
            return text in seen

        try:
            yield follower, shows
        finally:
            follower.kill()
            follower.communicate()

    def test_follow_shows_new_lines(self):
        cluster = self.cluster
        cluster.deploy_python("followed", WRITER)
        cluster.call("followed", '"before"')
        with self.follow("followed") as (follower, shows):
            wait_for(lambda: shows(b"out before"), "what was written before")
            for number in range(3):
                cluster.call("followed", f'"now-{number}"')
                wait_for(lambda n=number: shows(f"out now-{n}".encode()), "a new line")
            cluster.skep("function", "delete", "followed", "--yes")
            self.assertEqual(follower.wait(20), 0, follower.stdout.read())

    def test_follow_goes_on_when_one_of_two_nodes_leaves(self):
        cluster = self.cluster
        cluster.deploy_python("spread", HELD, resources="{cpu: 100m, memory: 64Mi}")
        leaves = cluster.call_json("spread", '"free"')["node"]
        self.addCleanup(cluster.skep, "node", "uncordon", leaves)
        cluster.skep("node", "cordon", leaves)
        self.call_concurrently("spread", 2, instances=2)
        self.assertEqual({row["node"] for row in cluster.ps("spread")}, {"n1", "n2"})
        with self.follow("spread") as (_, shows):
            wait_for(lambda: shows(b"line of 0") and shows(b"line of 1"), "what was written before")
            cluster.kill(leaves)
            wait_for(lambda: shows(b"the connection to the node was lost"), "word of it")
            cluster.call("spread", '"there"')
            wait_for(lambda: shows(b"line of there"), "a line from the other node")
        cluster.restart(leaves)
        wait_for(lambda: cluster.nodes()[leaves]["state"] == "cordoned", f"{leaves} is back")

    def test_a_function_is_followed_across_deploys_and_restarts(self):
        cluster = self.cluster
        cluster.deploy_python("whole", WRITER)
        cluster.call("whole", '"of the deleted function"')
        cluster.skep("function", "delete", "whole", "--yes")
        cluster.deploy_python("whole", WRITER + "# anew", scaling="{idle: 200ms}")
        with self.follow("whole") as (follower, shows):
            def call(n):
                answer = cluster.call_json("whole", str(n))
                wait_for(lambda: shows(f"err {n}".encode()), f"the lines of call {n}")
                return answer

            first = call(1)
            wait_for(lambda: not cluster.ps("whole"), "no instance runs")
            cluster.deploy_python("whole", WRITER + "# again")
            node = call(2)["node"]
            for n, daemon in ((3, "s1"), (4, node)):
                cluster.kill(daemon)
                cluster.restart(daemon)
                cluster.elected()
                wait_for(lambda: {row["state"] for row in cluster.nodes().values()} == {"ready"}, "the nodes are back")
                call(n)
            written = [f"{stream} {n}" for n in range(1, 5) for stream in ("out", "err")]
            self.assertEqual(re.findall(r"i-\w+ ((?:out|err) .*)", follower.seen.decode()), written)
        self.assertEqual([line.split(" ", 1)[1] for line in self.lines("whole") if "loaded" not in line], written)
        self.assertEqual([line.split(" ", 1)[1] for line in self.lines("whole", "--lines", "3")], written[-3:])
        self.assertEqual(self.lines(first["invocation"]), [f"{first['instance']} {text}" for text in written[:2]])

    def test_an_invocation_shows_its_attempts_or_says_that_it_cannot(self):
        cluster = self.cluster
        cluster.deploy_python("retried", "def handle(p):\n    print('try', p)\n    assert p\n", scaling="{max: 1}", retries="{max: 1}")
        failing, other = cluster.skep("spawn", "retried", "--each", input=b"0\n1\n").stdout.decode().split()
        records = [json.loads(line) for line in cluster.skep("logs", failing, "--follow", "-o", "json").stdout.splitlines()]
        self.assertEqual([(r["attempt"], r["text"]) for r in records if r["text"].startswith("try")], [(1, "try 0"), (2, "try 0")])
        self.assertEqual([line.split(" ", 1)[1] for line in self.lines(other, "--follow")], ["try 1"])

        cluster.deploy_python("mixed", HELD, scaling="{max: 1, concurrency: 2}")
        ids = cluster.skep("spawn", "mixed", "--each", input=b"0\n1\n").stdout.decode().split()
        wait_for(lambda: cluster.holding("mixed", "call") == 2, "both run")
        cluster.release("mixed", "call")
        for invocation in ids:
            self.assertIn(b"cannot be told apart", cluster.skep("logs", invocation, "--follow").stderr)

    def test_an_ended_instance_is_still_heard(self):
        cluster = self.cluster
        cluster.deploy_python("gone", WRITER)
        instance = cluster.call_json("gone", '"last"')["instance"]
        cluster.skep("function", "delete", "gone", "--yes")
        wait_for(lambda: not cluster.ps("gone"), "the instance ended")
        self.assertIn(f"{instance} out last", self.lines(instance))
        self.assertIn(f"{instance} out last", self.lines(instance, "--since", "1h"))

    def test_a_link_brings_no_other_file_into_a_log(self):
        cluster = self.cluster
        cluster.deploy_python("private", WRITER)
        private = cluster.call_json("private", '"of another"')["instance"]
        cluster.deploy_python("linker", LINKER)
        wait_for(lambda: self.lines("private"), "the other function's log")
        (target,) = glob.glob(f"{cluster.data}/*/data/instances/{private}/log")
        instance = cluster.call_json("linker", json.dumps(target))["instance"]
        self.assertEqual(wait_for(lambda: self.lines("linker"), "its own line"), [f"{instance} linked"])
        cluster.skep("function", "delete", "linker", "--yes")
        (ended,) = wait_for(lambda: glob.glob(f"{cluster.data}/*/data/ended/{instance}.log"), "the instance ended")
        wait_for(lambda: not cluster.ps("linker"), "the leader knows it")
        os.remove(ended)
        os.symlink(target, ended)
        self.addCleanup(os.remove, ended)
        self.assertEqual(cluster.skep("logs", instance, check=False).stdout, b"")

    def test_an_instance_that_never_was_is_an_error(self):
        self.fails(1, "logs", "i-01M86CCB7FXB2906H009VXA3PB")

    def test_tail_bounds_what_is_shown(self):
        cluster = self.cluster
        cluster.deploy_python("tailed", "def handle(p):\n    print('x' * 100)\n    print('last')\n")
        cluster.call("tailed")
        wait_for(lambda: self.lines("tailed", "--tail", "5") and self.lines("tailed", "--tail", "5")[0].endswith("last"),
                 "the last five bytes")

    def test_lines_of_several_instances_are_whole(self):
        cluster = self.cluster
        cluster.deploy_python("several", HELD, resources="{cpu: 100m, memory: 64Mi}")
        self.call_concurrently("several", 6, instances=3)
        wait_for(lambda: len(self.lines("several")) == 12, "two lines of each call")
        lines = [line.split(" ", 1) for line in self.lines("several")]
        self.assertEqual(sorted(text for _, text in lines), ["holds call."] * 6 + [f"line of {n}" for n in range(6)])
        self.assertGreaterEqual(len({name for name, _ in lines}), 3)
        self.assertLessEqual({name for name, _ in lines}, {row["instance"] for row in cluster.ps("several")})

    def test_bytes_that_are_no_text_do_no_harm(self):
        cluster = self.cluster
        cluster.deploy_python("bytes", BYTES)
        cluster.call("bytes")
        wait_for(lambda: b"end of bytes" in cluster.skep("logs", "bytes").stdout, "the end of the bytes")
        self.assertIn(b" plain\n", cluster.skep("logs", "bytes").stdout)

    def on_terminal(self, *words: str) -> bytes:
        main, terminal = os.openpty()
        try:
            shown = self.cluster.start_skep(*words, stdout=terminal, stderr=terminal)
            os.close(terminal)
            terminal = -1
            text = b""
            while True:
                try:
                    text += os.read(main, 65536)
                except OSError:  # EIO: the other side is closed
                    break
            self.assertEqual(shown.wait(20), 0)
        finally:
            os.close(main)
            if terminal >= 0:
                os.close(terminal)
        return text

    def test_a_terminal_gets_no_escapes(self):
        cluster = self.cluster
        cluster.deploy_python("escapes", BYTES)
        cluster.call("escapes")
        wait_for(lambda: b"end of bytes" in cluster.skep("logs", "escapes").stdout, "the end of the bytes")
        text = self.on_terminal("logs", "escapes")
        self.assertIn(b"end of bytes", text)
        self.assertNotIn(b"\x1b", text)

    def test_only_a_pipe_gets_the_escapes_of_inputs_and_results(self) -> None:
        cluster, data = self.cluster, "é\x1b[31m\r\nb\rc"
        cluster.deploy_python("mirror", "def handle(payload: bytes):\n    return payload\n", resources="{cpu: 100m, memory: 64Mi}")
        self.addCleanup(cluster.skep, "function", "delete", "mirror", "--yes")
        done, waits = (cluster.skep("spawn", "mirror", "--data", data, *more).stdout.decode().strip() for more in ((), ("--delay", "1h")))
        self.addCleanup(cluster.skep, "cancel", waits)
        for words in (("call", "mirror", "--data", data), ("result", done, "--wait"), ("invocation", "input", waits)):
            self.assertEqual(cluster.skep(*words).stdout, data.encode())
            self.assertIn("é?[31m\r\nb?c\r\n".encode(), self.on_terminal(*words))

    def test_a_list_without_rows_says_so(self) -> None:
        piped = self.cluster.skep("image", "list")
        self.assertEqual((len(piped.stdout.splitlines()), piped.stderr), (1, b""))
        main, terminal = os.openpty()
        with open(main, "rb") as screen, open(terminal, "wb") as output:
            with self.cluster.start_skep("image", "list", stdout=output, stderr=subprocess.DEVNULL) as shown:
                self.assertEqual(shown.wait(60), 0)
            output.write(b"end\n")
            output.flush()
            self.assertEqual([screen.readline(), screen.readline()], [b"no images\r\n", b"end\r\n"])

    def test_memory_that_is_not_known_is_no_amount(self) -> None:
        cluster = self.cluster
        cluster.deploy_python("fresh", WRITER, resources="{cpu: 100m, memory: 64Mi}")
        self.addCleanup(cluster.skep, "function", "delete", "fresh", "--yes")
        cluster.call("fresh", "1")
        rows = wait_for(lambda: cluster.skep("ps", "fresh").stdout.decode().splitlines()[1:], "its row")
        self.assertRegex(rows[0], r"  (-|[1-9]\S*)\Z")
        self.assertIsInstance(wait_for(lambda: cluster.ps("fresh"), "its record")[0]["memory_bytes"], int)

    def test_error_texts_hold_no_escapes(self):
        cluster = self.cluster
        cluster.deploy_python("painter", "def handle(p):\n    raise ValueError('\\x1b[2J\\x07 paint \\u009b1m')\n")
        error = self.fails(1, "call", "painter", says=r"ValueError: .* paint ")
        self.assertEqual([c for c in error if c != "\n" and not c.isprintable() and c != "\ufffd"], [])

    def test_refused_system_calls_do_not_replace_the_reason_of_a_failed_start(self):
        code = "import ctypes, os\nprint('no model', flush=True)\nfor n in range(200):\n    ctypes.CDLL(None).syscall(9000 + n)\nos._exit(3)\n"
        self.cluster.deploy_python("refused", code, check=False)
        self.addCleanup(self.cluster.skep, "function", "delete", "refused", "--yes")
        self.assertIn(b"exit code 3: no model", self.cluster.skep("call", "refused", check=False).stderr)

    def test_logs_of_what_has_ended_say_so(self):
        cluster = self.cluster
        cluster.deploy_python("crashed", "import os\ndef handle(p):\n    print('last words', flush=True)\n    os._exit(3)\n")
        self.fails(1, "call", "crashed", says="exit code 3")
        wait_for(lambda: cluster.ps("crashed") == [], "the instance is gone")
        result = cluster.skep("logs", "crashed")
        self.assertIn(b"last words", result.stdout)
        self.assertIn(b"no instance is running; skep why lists exited instances", result.stderr)

    def test_a_search_reads_all_of_every_instance_that_has_exited(self):
        cluster = self.cluster
        code = "import os\ndef handle(p):\n    print('Needle', p, '\\nhay' * 50000, flush=True)\n    os._exit(3)\n"
        cluster.deploy_python("hay", code)
        for n in range(3):
            self.fails(1, "call", "hay", "--data", str(n), says="exit code 3")
        wait_for(lambda: cluster.ps("hay") == [], "the instances are gone")
        found = [line.split() for line in self.lines("hay", "--grep", "NEEDLE")]
        self.assertEqual(([words[1:] for words in found], len({words[0] for words in found})), ([["Needle", str(n)] for n in range(3)], 3))
        self.assertEqual([f["instance"] for f in cluster.rows("function", "failures", "hay")], [words[0] for words in found[::-1]])
        self.assertEqual([line.split() for line in self.lines("hay", "--grep", "needle", "--lines", "2")], found[1:])
        call = cluster.rows("function", "failures", "hay")[0]["invocation"]
        self.assertEqual(json.loads(cluster.skep("logs", call, "--grep", "needle", "-o", "json").stdout)["text"], "Needle 2 ")
        self.assertIn(b"no line contains", cluster.skep("logs", call, "--attempt", "2", "--grep", "needle").stderr)
        self.fails(2, "logs", "hay", "--attempt", "1", says="an invocation's ID")

    def test_what_is_ended_by_force_hears_sigterm_first(self):
        cluster = self.cluster
        cluster.deploy_python("tidy", TIDY, timeout="1s")
        instance = cluster.call_json("tidy", "0")["instance"]
        late = cluster.skep("call", "tidy", "--data", "1", check=False)
        self.assertIn(b"timeout of 1000 ms exceeded", late.stderr)
        wait_for(lambda: not any(i["instance"] == instance for i in cluster.ps("tidy")), "the instance ended")
        self.assertIn("tidied up", "\n".join(self.lines(instance)))

    def test_a_deploy_tells_that_requirements_are_not_installed(self):
        files = {"main.py": "def handle(p):\n    return p\n", "requirements.txt": "requests\n"}
        python = {"runtime": "python", "handler": "main.py:handle"}
        self.assertIn(b"packages: {python: requirements.txt}", self.cluster.deploy_files("needy", files, **python).stderr)
        os.mkdir(os.path.join(self.cluster.folder, "code", "needy", "requests-2.32.dist-info"))
        again = self.cluster.skep("deploy", "--no-trial", os.path.join(self.cluster.folder, "code", "needy"))
        self.assertNotIn(b"pip install", again.stderr)

    def test_metrics_count_calls(self):
        cluster = self.cluster
        cluster.deploy_python("counted", WRITER)
        before = cluster.metric("skep_calls_total")
        for _ in range(3):
            cluster.call("counted", "1")
        self.assertEqual(cluster.metric("skep_calls_total"), before + 3)

    def test_why_tells_what_was_decided(self):
        cluster = self.cluster
        cluster.deploy_python("explained", WRITER, resources="{cpu: 64, memory: 64Mi}")
        self.fails(1, "call", "explained", "--timeout", "500ms", says="skep why explained")
        decisions = [row["decision"] for row in cluster.rows("why", "explained")]
        self.assertTrue(any("too little CPU" in text for text in decisions), decisions)
        cluster.skep("function", "delete", "explained", "--yes")
