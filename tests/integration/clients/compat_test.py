"""Every public name, member and parameter of release 0.3.0 still exists, also in a function."""

from __future__ import annotations

import os
import pathlib
import socket
import subprocess
import sys
import unittest

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SECONDS = 120


def on_a_client(root: pathlib.Path) -> list[str]:
    environ = {**os.environ, "PYTHONPATH": str(root / "clients/python")}
    words = [sys.executable, "-B", str(HERE / "public_names.py")]
    return subprocess.check_output(words, env=environ, text=True, timeout=SECONDS).splitlines()


def in_a_function(root: pathlib.Path) -> list[str]:
    """The runner prints the list while it imports its handler."""
    runner = root / "agent/runners/python/skep_runner.py"
    agent, channel = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    words = [sys.executable, "-I", "-B", runner, HERE, "public_names.py:handle"]
    with agent, channel:
        done = subprocess.run(
            ["sh", "-c", 'exec "$@" 3<&0 </dev/null', "sh", *words],
            stdin=channel,
            env={},
            capture_output=True,
            text=True,
            timeout=SECONDS,
        )
    assert done.stdout, done.stderr
    return done.stdout.splitlines()


def parsed(lines: list[str]) -> dict[str, list[str]]:
    split = (line.removesuffix(")").partition("(") for line in lines)
    return {path: parameters.split() for path, _, parameters in split}


def lost_parameters(old: list[str], new: list[str]) -> list[str]:
    """The old parameters that cannot be passed as before, and the new ones that are required."""
    old_names = [each.rstrip("=") for each in old]
    new_names = [each.rstrip("=") for each in new]
    lost = []
    for at, name in enumerate(old_names):
        if name == "**":
            is_kept = name in new or any(each.startswith("*") for each in new if each not in old)
        elif name.startswith("*"):
            is_kept = name in new_names or name[1:] in new_names
        else:
            is_kept = new_names[at : at + 1] == [name]
        if not is_kept:
            lost.append(name)
    required = [each for each in new if not each.endswith(("=", "*"))]
    was_required = {each.lstrip("*") for each in old}
    return lost + [each for each in required if each.lstrip("*") not in was_required]


def with_parameters(lines: list[str]) -> set[str]:
    return {line.partition("(")[0] for line in lines if "(" in line}


def losses(old_lines: list[str], new_lines: list[str]) -> list[str]:
    old, new = parsed(old_lines), parsed(new_lines)
    found = [path for path in old if path not in new]
    for path in sorted(with_parameters(old_lines) & with_parameters(new_lines)):
        found += [f"{path}: {name}" for name in lost_parameters(old[path], new[path])]
    return found


class Release030(unittest.TestCase):
    maxDiff = None

    def released(self, where: str) -> list[str]:
        return (HERE / f"names_0_3_0_{where}.txt").read_text().splitlines()

    def test_on_a_client(self) -> None:
        self.assertEqual(losses(self.released("client"), on_a_client(ROOT)), [])

    def test_in_a_function(self) -> None:
        self.assertEqual(losses(self.released("function"), in_a_function(ROOT)), [])

    def test_each_kind_of_loss_is_found(self) -> None:
        old = ["a", "f(x y= *z=)"]
        self.assertEqual(losses(old, ["a", "f(x= y= w= z= *v=)"]), [])
        self.assertEqual(losses(old, ["f(x y= *z=)"]), ["a"])
        self.assertEqual(losses(old, ["a", "f(x y=)"]), ["f: *z"])
        self.assertEqual(losses(old, ["a", "f(y= x= *z=)"]), ["f: x", "f: y"])
        self.assertEqual(losses(old, ["a", "f(x y *z= *w)"]), ["f: y", "f: *w"])


if __name__ == "__main__":
    unittest.main()
