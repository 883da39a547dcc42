"""Runs node_cases.mjs against mock_api.py."""

import os
import socket
import subprocess
import tempfile
import unittest

from mock_api import NO_PROXIES, PROXY_USER, TOKEN, Mock, Proxy


class Node(unittest.TestCase):
    def test_the_cases_pass(self) -> None:
        with tempfile.TemporaryDirectory(prefix="skep-clients.") as folder, socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            mock = Mock(folder)
            self.addCleanup(mock.stop)
            proxy = Proxy(mock)
            self.addCleanup(proxy.stop)
            environ = {**os.environ, "SKEP_URL": mock.url, "SKEP_TOKEN": TOKEN, "SKEP_CA": mock.ca, "SKEP_CONTEXTS": os.path.join(folder, "contexts.yaml"),
                       "CLOSED_URL": f"https://127.0.0.1:{closed.getsockname()[1]}", "PROXY_URL": f"http://{PROXY_USER}@{proxy.address}", **NO_PROXIES}
            done = subprocess.run(["node", os.path.join(os.path.dirname(__file__), "node_cases.mjs")], env=environ, capture_output=True, text=True,
                                  timeout=200, check=False)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        self.assertRegex(done.stdout, r"\bpass [1-9]")
