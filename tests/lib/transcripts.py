"""Types the commands of a page of the manual, and compares their output with the page.

What a page can hold:

- A `console` block. A line that starts with "$ " is a command, continued after a backslash; the lines up to the next command are its
  stdout and stderr. The command must exit with 0, or with N where it ends in "# exit code N". All commands of a page share one shell.
- A `python` or `yaml` block whose first line is "# PATH". It is saved as that file.

Outputs are compared after MASKS. "..." stands for any text in a line, and alone on a line for any number of lines.
"""

import contextlib
import os
import re
import select
import subprocess
import unittest
from pathlib import Path

from cluster import BIN, COMMAND_SECONDS, DEADLINE_SECONDS, spawn, wait_for

ROOT = Path(__file__).resolve().parents[2]

# What differs from run to run.
MASKS = (
    (r"(?m)^skep: \S+: (it took \S+ to load;|it serves; waiting for).*\n", ""),  # any deploy on a slow machine
    (r"(?m)^.*: (running|downloading|installing|uploading|packing|compiling|hashing)\b.*, \d+ s(: .*)?\n", ""),  # the progress of a slow step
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


def masked(text, masks):
    for pattern, replacement in masks:
        text = re.sub(pattern, replacement, text)
    return "".join(line.strip() + "\n" for line in text.splitlines())


def matches(shown, printed, masks=MASKS):
    lines = (r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, re.split(r" ?\.\.\. ?", line))) + "\n" for line in masked(shown, masks).splitlines())
    return re.fullmatch("".join(lines), masked(printed, masks)) is not None


class PageCase(unittest.TestCase):
    """A subclass sets `cluster`, and calls open_shell before it types."""

    MASKS, QUERY, QUERY_SECONDS = MASKS, QUERY, DEADLINE_SECONDS
    RETURN_SECONDS = 2 * COMMAND_SECONDS
    EVERY_STEP = True  # each `python` and `yaml` block names its file, and the page creates the file's directory

    def open_shell(self, home, **variables):
        self.home = Path(home)
        environ = {name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}
        environ.update(HOME=str(self.home), SKEP_CONTEXTS=self.cluster.contexts, PATH=f"{BIN}:/usr/sbin:/usr/bin:/sbin:/bin", TZ="UTC", **variables)
        self.shell = spawn(["bash"], cwd=self.home, env=environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.addCleanup(self.shell.communicate)
        self.addCleanup(self.shell.kill)

    def enter(self, command):
        """The exit code and the output."""
        self.shell.stdin.write(f"{{ {command}\n}} </dev/null >~/output 2>&1; echo $?\n")
        self.shell.stdin.flush()
        ready = select.select([self.shell.stdout], [], [], self.RETURN_SECONDS)[0]
        self.assertTrue(ready, f"{command} does not return\n{self.cluster.logs()}")
        return int(self.shell.stdout.readline()), (self.home / "output").read_text(encoding="utf-8")

    def check(self, command, shown):
        wanted = int(code[1]) if (code := re.search(r"# exit code (\d+)$", command)) else 0
        last = None

        def as_shown():
            nonlocal last
            last = self.enter(command)
            return last[0] == wanted and matches(shown, last[1], self.MASKS)

        self.assertEqual(self.cluster.broken(), [])
        if as_shown():
            return
        # skep dev picks its ports before the daemons listen, so a parallel test can take a port in between.
        if self.QUERY.match(command) or (command.startswith("skep dev") and "address already in use" in last[1].lower()):
            with contextlib.suppress(AssertionError):
                return wait_for(as_shown, command, self.QUERY_SECONDS)
        self.fail(f"$ {command}\nthe page shows, with exit code {wanted}:\n{shown}it printed, with exit code {last[0]}:\n{last[1]}\n{self.cluster.logs()}")

    def save(self, block):
        name = re.match(r"# (\S+)\n", block)
        if not name:
            self.assertFalse(self.EVERY_STEP, f"this block names no file:\n{block}")
            return
        path = self.home / name[1]
        if not self.EVERY_STEP:
            path.parent.mkdir(exist_ok=True)
        path.write_text(block, encoding="utf-8")

    def follow(self, page, section=None):
        commands, text = 0, (ROOT / page).read_text(encoding="utf-8")
        if section:
            text = text.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
        for language, block in re.findall(r"^```(\w+)\n(.*?)^```$", text, re.S | re.M):
            if language in ("python", "yaml"):
                self.save(block)
            elif language == "console":
                for command, shown in re.findall(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", block, re.M):
                    self.check(command, shown)
                    commands += 1
        self.assertGreater(commands, 0)
