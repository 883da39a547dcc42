"""One suite for calls, spawns, maps, streams and errors (caller_cases.py), on each transport."""

from __future__ import annotations

import json
import os
import pathlib
import sys
import unittest
from collections.abc import Callable
from unittest import mock

from cluster import FAILED, ClusterCase

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "clients" / "python"))
import caller_cases  # noqa: E402
import skep  # noqa: E402

FILES = {"main.py": pathlib.Path(caller_cases.__file__).read_text(encoding="utf-8")}
SMALL = {"resources": "{cpu: 100m}", "timeout": "10m"}

ONLY_IN_A_FUNCTION = """
import pathlib, skep

def handle():
    work = skep.function("work")
    path, refusals = pathlib.Path(__file__), []
    for send in (lambda: work.call(revision="ab"), lambda: work.call(path), lambda: work.spawn(path), lambda: list(work.map([path]))):
        try:
            send()
        except skep.Invalid as error:
            refusals.append(str(error))
    return hasattr(work, "sandbox"), refusals
"""


class Transports(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.deploy_files(
            "work",
            FILES,
            runtime="python",
            handler="main.py:work",
            scaling="{max: 1, concurrency: 4}",
            **SMALL,
        )

    def run_cases(self, run_case: Callable[[str], str]) -> None:
        names = unittest.defaultTestLoader.getTestCaseNames(caller_cases.Cases)
        self.assertTrue(names)
        for name in names:
            with self.subTest(name):
                outcome = run_case(name)
                self.assertTrue(outcome == "passed", outcome)

    def run_cases_in(self, function: str, **settings: str) -> None:
        self.cluster.deploy_files(function, FILES, calls="[work]", **SMALL, **settings)
        self.run_cases(lambda name: json.loads(self.cluster.call(function, json.dumps(name))))

    def test_on_a_client_over_https(self) -> None:
        with mock.patch.dict(os.environ, self.cluster.environ, no_proxy="*"):
            self.run_cases(caller_cases.run_case)
            path = pathlib.Path(self.cluster.folder, "scan.bin")
            path.write_bytes(b"\xffscan")
            self.assertEqual(skep.function("work").spawn(path).result("5m"), b"\xffscan")

    def test_in_a_handler_over_the_channel(self) -> None:
        self.run_cases_in("handler", runtime="python", handler="main.py:run_case")

    def test_in_a_server_over_its_socket(self) -> None:
        self.run_cases_in("server", server="[/usr/bin/python3, main.py]", web="{ready: port}")

    def test_a_function_refuses_what_only_a_client_can_send(self) -> None:
        self.cluster.deploy_python("paths", ONLY_IN_A_FUNCTION, calls="[work]", **SMALL)
        has_sandbox, (of_revision, *of_paths) = json.loads(self.cluster.call("paths"))
        self.assertFalse(has_sandbox)
        self.assertIn("only a client can choose the revision", of_revision)
        self.assertEqual(["pass str(path) for the name" in text for text in of_paths], [True] * 3)

    def test_from_name_says_what_a_plain_handler_lacks(self) -> None:
        code = "import skep\ndef handle():\n    skep.Function.from_name('shop', 'price')\n"
        self.cluster.deploy_python("lookup", code, **SMALL)
        self.fails(FAILED, "call", "lookup", says=r"skep.Invalid: .* use skep.function\(NAME\)")


if __name__ == "__main__":
    unittest.main()
