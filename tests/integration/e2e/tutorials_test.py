"""Types the commands of the README's quickstart and of the tutorials, and compares their output with the pages.

What a page can hold:

- A `console` block. A line that starts with "$ " is a command, continued after a backslash; the lines up to the next command are its
  stdout and stderr. The command must exit with 0, or with N where it ends in "# exit code N". All commands of a page share one shell.
- A `python` or `yaml` block whose first line is "# PATH". It is saved as that file.

Outputs are compared after MASKS. "..." stands for any text in a line, and alone on a line for any number of lines.
"""

import contextlib
import ctypes
import os
import re
import select
import subprocess
import unittest
from pathlib import Path

from cluster import BIN, COMMAND_SECONDS, PR_SET_CHILD_SUBREAPER, Cluster, cmdline, descendants, spawn, wait_for

ROOT = Path(__file__).resolve().parents[3]

# What differs from run to run.
MASKS = (
    (r"[ \t]+", " "),
    (r"\b([iv])-[0-9A-Z]{26}\b", r"\1-ID"),
    (r"\b[0-9a-f]{12}\b(, index| )? ?\d*", "REVISION"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d|\d\d:\d\d:\d\d", "TIME"),
    (r"127\.0\.0\.1:\d+", "ADDRESS"),
    (r"\b[\d.]+[KM]i\b", "SIZE"),
    (r"voter (true|false) true true \d+ \d+ \d+", "voter CONNECTED"),
    (r"\bs[123](?= leads|;)", "SCHEDULER"),
    (r'"n[23]"', "UNDRAINED"),
)

# These only read, and show a state that the cluster may still be on its way to: they are repeated until they match.
QUERY = re.compile(r"skep (ps|logs|why|cluster status|\w+ list)\b")


def masked(text):
    for pattern, replacement in MASKS:
        text = re.sub(pattern, replacement, text)
    return "".join(line.strip() + "\n" for line in text.splitlines())


def matches(shown, printed):
    lines = (r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, re.split(r" ?\.\.\. ?", line))) + "\n" for line in masked(shown).splitlines())
    return re.fullmatch("".join(lines), masked(printed)) is not None


class Comparison(unittest.TestCase):
    def test_ids_and_padding_may_differ(self):
        self.assertTrue(matches("v-01MARN5X26QH52FF9XN8A8YDWX  canceled\n", "v-01MARN5WQZEBS57771FPMEW8J3 canceled"))

    def test_an_ellipsis_stands_for_text_or_for_lines(self):
        self.assertTrue(matches("a ... d\n...\ng\n", "a b c d\ne\nf\ng\n"))
        self.assertFalse(matches("a ... d\n", "a b\nc d\n"))

    def test_all_else_must_be_equal(self):
        for printed in ('{"total":25}', '{"total":24}\nmore', ""):
            self.assertFalse(matches('{"total":24}\n', printed))


class Pages(unittest.TestCase):
    def setUp(self):
        if os.geteuid() != 0:
            self.skipTest("cells need root")
        # The page starts and stops the cluster. This object gives it a directory, reads its logs, and removes what a failure leaves.
        self.cluster = Cluster()
        self.addCleanup(self.cluster.remove)
        self.assertEqual(ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), 0)
        self.home = Path(self.cluster.folder)
        self.cluster.data = str(self.home / ".local/state/skep/dev")
        environ = {name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}
        environ.update(HOME=str(self.home), SKEP_CONTEXTS=self.cluster.contexts, PATH=f"{BIN}:/usr/sbin:/usr/bin:/sbin:/bin", TZ="UTC")
        self.shell = spawn(["bash"], cwd=self.home, env=environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.addCleanup(self.shell.communicate)
        self.addCleanup(self.shell.kill)

    def enter(self, command):
        """The exit code and the output."""
        self.shell.stdin.write(f"{{ {command}\n}} </dev/null >~/output 2>&1; echo $?\n")
        self.shell.stdin.flush()
        ready = select.select([self.shell.stdout], [], [], 2 * COMMAND_SECONDS)[0]
        self.assertTrue(ready, f"{command} does not return\n{self.cluster.logs()}")
        return int(self.shell.stdout.readline()), (self.home / "output").read_text(encoding="utf-8")

    def check(self, command, shown):
        wanted = int(code[1]) if (code := re.search(r"# exit code (\d+)$", command)) else 0
        last = None

        def as_shown():
            nonlocal last
            last = self.enter(command)
            return last[0] == wanted and matches(shown, last[1])

        self.assertEqual(self.cluster.broken(), [])
        if as_shown():
            return
        # skep dev picks its ports before the daemons listen, so a parallel test can take a port in between.
        if QUERY.match(command) or (command.startswith("skep dev") and "address already in use" in last[1].lower()):
            with contextlib.suppress(AssertionError):
                return wait_for(as_shown, command)
        self.fail(f"$ {command}\nthe page shows, with exit code {wanted}:\n{shown}it printed, with exit code {last[0]}:\n{last[1]}\n{self.cluster.logs()}")

    def follow(self, page):
        commands = 0
        for language, block in re.findall(r"^```(\w+)\n(.*?)^```$", (ROOT / page).read_text(encoding="utf-8"), re.S | re.M):
            if language in ("python", "yaml"):
                (self.home / re.match(r"# (\S+)\n", block)[1]).write_text(block, encoding="utf-8")
            elif language == "console":
                for command, shown in re.findall(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", block, re.M):
                    self.check(command, shown)
                    commands += 1
        self.assertGreater(commands, 0)

    def assert_nothing_is_left(self):
        def left():
            return [cmdline(pid) for pid in descendants() if pid != self.shell.pid]

        with contextlib.suppress(AssertionError):
            wait_for(lambda: not left(), "all processes gone", COMMAND_SECONDS)
        self.assertEqual(left(), [])
        self.assertFalse(os.path.exists(self.cluster.data))

    def test_the_quickstart_of_the_readme(self):
        self.check("skep dev --detach", "...\n")  # deploy/quickstart.sh does this after its build
        self.follow("README.md")
        self.check("skep dev stop", "...\n")
        self.assert_nothing_is_left()

    def test_first_function(self):
        self.follow("docs/tutorials/first-function.md")
        self.assert_nothing_is_left()

    def test_background_jobs(self):
        self.follow("docs/tutorials/background-jobs.md")
        self.assert_nothing_is_left()

    def test_three_node_cluster(self):
        self.follow("docs/tutorials/three-node-cluster.md")
        self.assert_nothing_is_left()
