"""A cluster is lost with all its hosts, and new hosts restore its backup with the recovery file."""

import contextlib
import http.client
import os
import socket
import ssl
from pathlib import Path

from cluster import COMMAND_SECONDS, DENIED, FAILED, reserve_port, wait_for
from host_test import HostsCase, address

HOST = "hello--shop.fn.test"
LISTS = (("access", "list"), ("role", "list"), ("token", "list"), ("domain", "list"), ("secret", "list"))


class Disaster(HostsCase):
    def get(self, host: str, token: str) -> int | None:
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(host, self.port)) as connection:
            connection.sock = context.wrap_socket(socket.create_connection(("127.0.0.1", self.port), COMMAND_SECONDS), server_hostname=host)
            connection.request("GET", "/", headers={"Authorization": f"Bearer {token}"})
            return connection.getresponse().status
        return None

    def add_agent_and_gateway(self, host: Path, node: str) -> None:
        self.skep("setting", "set", "isolation.interval", "0s")
        (host / "etc/skep/agent.yaml").write_text("gvisor: {enabled: off}\n")
        self.join(host, self.token("agent"), "--name", node, "--address", address())
        self.join(host, self.token("web", "--name", "localhost"), "--address", f"127.0.0.1:{self.port}")

    def add_user(self, name: str) -> dict[str, str]:
        environ = {"SKEP_CONTEXTS": str(self.folder / name / "contexts.yaml")}
        self.skep("join", "--token-file", "-", "--name", name, stdin=self.token("user", "--name", name, "--grant", "developer@shop"), **environ)
        return environ

    def deploy(self) -> None:
        code = self.folder / "hello"
        code.mkdir()
        (code / "main.py").write_text("def handle(payload):\n    return 1\n")
        (code / "skep.yaml").write_text("name: hello\nruntime: python\nhandler: main.py:handle\nweb: {}\nresources: {cpu: 100m, memory: 64Mi}\n")
        self.skep("deploy", "--no-trial", code, "--in", "shop")

    def lists(self) -> list[list[dict]]:
        return [[{**row, "used_ms": 0} for row in self.json(*command)] for command in LISTS]

    def test_the_old_url_answers_the_old_token(self) -> None:
        self.port, at, node = reserve_port(), address(), f"new{os.getpid()}"
        old, new, backups = self.host("old"), self.host("new"), self.folder / "backups"
        self.init(old, "--name", "s1", "--address", at)
        (old / "etc/skep/web.yaml").write_text("functions: {domain: fn.test}\n")
        self.add_agent_and_gateway(old, f"old{os.getpid()}")
        self.skep("namespace", "create", "shop")
        self.deploy()
        self.skep("role", "create", "caller", "--may", "function.call")
        self.skep("domain", "add", "shop.test", "--in", "shop")
        self.skep("secret", "set", "db", "--file", "-", stdin=b"password")
        token = self.skep("token", "create", "ci", "--role", "caller", "--in", "shop").decode().strip()
        coder, thief = self.add_user("coder"), self.add_user("thief")
        for what in ("user/thief", "scheduler/s2", f"agent/{node}"):
            self.skep("ca", "revoke", what, "--yes")
        wait_for(lambda: self.get(HOST, token) == 200, "the function answers")
        backups.mkdir()
        self.skep("backup", "schedule", f"file:{backups}", "--every", "10m", "--keep", "1")
        saved, = wait_for(lambda: list(backups.glob("[!.]*.skepbackup")), "a backup")
        before = self.lists()
        self.power_off(old)

        # The new scheduler and the new agent have names that the backup has revoked.
        self.init(new, "--name", "s2", "--address", at, "--restore")
        self.add_agent_and_gateway(new, node)
        self.skep("ca", "unpack", self.recovery, "--dir", "keys")
        said = self.skep("backup", "restore", saved, "--yes", "--ca", "keys/ca.crt", "--cluster-key", "keys/cluster.key").decode()
        self.assertIn("rights that ended after the backup must be ended again", said)
        self.assertIn(f"backups continue: file:{backups} --every 10m --keep 1", said)
        self.assertEqual(self.lists(), before)
        wait_for(lambda: self.get(HOST, token) == 200, "the old URL answers the old token")
        self.assertIn(HOST.encode(), self.skep("function", "show", "shop/hello", **coder))
        self.skep("function", "show", "shop/hello", code=DENIED, **thief)
        wait_for(lambda: "scheduled backup stored" in (new / "skep-scheduler.log").read_text(), "the schedule continues")
        self.assertTrue(saved.exists())

        self.skep("setting", "set", "functions.domain", "apps.test")
        wait_for(lambda: self.get("hello--shop.apps.test", token) == 200, "the gateway follows the setting")
        self.systemctl(new, "stop", "skep-web")
        with open(new / "etc/skep/web.yaml", "a", encoding="ascii") as f:
            f.write("functions: {domain: fn.test}\n")
        self.systemctl(new, "start", "skep-web")
        wait_for(lambda: self.get(HOST, token) == 200, "web.yaml overrides the setting")

    def test_the_exercise_fails_for_a_backup_without_functions(self) -> None:
        self.first("s1")
        self.skep("namespace", "create", "shop")
        drills = self.add_user("drills")
        self.skep("access", "grant", "drills", "operator", "--in", "cluster")
        self.skep("backup", "create", "empty")
        self.deploy()
        said = self.skep("exercise", "run", "restore-backup", "--file", "empty", "--recovery-file", self.recovery, "--dir", self.folder, "--yes",
                         code=FAILED, **drills)
        self.assertRegex(said.decode(), "lost is 1, the limit is 0; the restore lacks 1 of 1 functions; not compared: .*suspensions")
