"""Deploys, maps and logins outlast the loss of their gateway, and clients leave a gateway that has no leader or was removed."""

import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import unittest

from cluster import HOLD, free_ports, run, spawn, wait_for
from two_gateways_test import NODE, PROGRAMS, GatewaysCase

NODE_IMPORT = NODE.strip().splitlines()[0]
INTERPRETERS = {"python": [sys.executable, "-B", "-u", "-c"], "node": PROGRAMS["node"][:-1]}
MAPS = {
    "python": "import skep; print(*skep.function('echo').map(['a', 'hold', 'b']))",
    "node": NODE_IMPORT + "const all = []; for await (const each of skep.fn('echo').map(['a', 'hold', 'b'])) all.push(each); console.log(...all);",
}
ECHOES = {
    "python": "import skep, sys\nfor line in sys.stdin: print(skep.function('echo').call(line.strip()))",
    "node": NODE_IMPORT + "for await (const line of process.stdin) console.log(await skep.fn('echo').call(String(line).trim()));",
}
SLOW_START = HOLD + "hold('start')\ndef handle(value):\n    return value\n"


class LostGateway(GatewaysCase):
    def logged_in(self, user: str, env: dict[str, str] | None = None) -> dict[str, str]:
        env = env or self.environment(SKEP_URL="", SKEP_TOKEN="", SKEP_CA="")
        invitation = self.cluster.rows("invite", user, "--in", "default")[0]["invitation"]
        run([*PROGRAMS["python"], "login", invitation], env=env).check_returncode()
        return env

    def script(self, client: str, text: str, env: dict[str, str]) -> subprocess.Popen:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        process = self.enterContext(spawn([*INTERPRETERS[client], text], env=env, bufsize=0, **pipes))
        self.addCleanup(process.kill)
        return process

    def wait_for_both(self) -> None:
        wait_for(lambda: [row["state"] for row in self.cluster.rows("gateway", "list")] == ["ready"] * 2, "both gateways are connected")
        wait_for(lambda: self.second in self.api.ask("GET", "/api/v1/whoami").headers.get("skep-gateways", ""), "w1 names w2")

    def kill_first(self) -> None:
        self.cluster.kill("w1")
        self.addCleanup(self.wait_for_both)
        self.addCleanup(self.cluster.restart, "w1")

    def test_deploys_and_maps_of_a_login_go_on_when_their_gateway_falls_silent(self):
        env = self.logged_in("colleague")
        deploys = {}
        for client in ("python", "skep"):
            folder = pathlib.Path(self.cluster.folder, client)
            folder.mkdir()
            (folder / "skep.yaml").write_text(f"name: by-{client}\nruntime: python\nhandler: main.py:handle\n")
            (folder / "main.py").write_text(SLOW_START)
            deploys[f"by-{client}"] = self.start(client, env, "deploy", str(folder))
        for name in deploys:
            wait_for(lambda: self.cluster.holding(name, "start"), f"the trial of {name} runs")
        maps = [self.script(client, text, env) for client, text in MAPS.items()]
        wait_for(lambda: self.cluster.holding("echo", "gate") == len(maps), "the maps are under way")

        os.kill(self.cluster.pid("w1"), signal.SIGSTOP)
        self.addCleanup(self.wait_for_both)
        self.addCleanup(os.kill, self.cluster.pid("w1"), signal.SIGCONT)
        self.cluster.release("echo", "gate")
        for name in deploys:
            self.cluster.release(name, "start", self.cluster.ps(name)[0]["revision"])
        for process in maps:
            self.assert_prints(process, "a hold b")
        self.assertEqual(self.cluster.holding("echo", "gate"), len(maps))
        for name, process in deploys.items():
            _, errors = process.communicate(timeout=120)
            self.assertEqual(process.returncode, 0, (name, errors))
            self.assertEqual(self.cluster.call(name, "1").strip(), b"1")

    def test_a_running_client_takes_a_new_login_at_another_gateway(self):
        env = self.logged_in("former")
        clients = [self.script(client, text, env) for client, text in ECHOES.items()]

        def assert_all_echo(word: bytes) -> None:
            for process in clients:
                process.stdin.write(word + b"\n")
                self.assertEqual(process.stdout.readline() or process.stderr.read(), word + b"\n")

        assert_all_echo(b"before")
        self.kill_first()
        assert_all_echo(b"between")
        self.cluster.skep("user", "remove", "former", "--yes")
        self.logged_in("later", env)
        self.assertEqual(json.loads(pathlib.Path(env["HOME"], ".config/skep/web.json").read_text())["url"], f"https://{self.second}")
        assert_all_echo(b"after")

    def test_clients_leave_a_gateway_that_is_cut_off_from_the_schedulers(self):
        environments = {client: self.environment() for client in PROGRAMS}
        self.assert_all_call(environments)
        config = pathlib.Path(self.cluster.data, "w1", "config.yaml")
        text = config.read_text()
        self.kill_first()
        self.addCleanup(config.write_text, text)
        config.write_text(re.sub(re.escape(self.cluster.address("s1")) + r"\b", f"127.0.0.1:{free_ports(1)[0]}", text))
        self.cluster.restart("w1")
        self.addCleanup(self.cluster.kill, "w1")
        health = ["curl", "--silent", "--include", "--noproxy", "*", "--cacert", self.web["ca"], f"{self.web['url']}/healthz"]
        wait_for(lambda: b"skep-leader: none" in run(health).stdout, "w1 listens")
        self.assert_all_call(environments)
        for env in environments.values():
            self.assertEqual(json.loads(self.list_file(env).read_text())["preferred"], self.second)


class RemovedGateway(GatewaysCase):
    def test_a_gateway_stays_in_the_list_until_it_is_removed(self):
        def header() -> str:
            return self.api.ask("GET", "/api/v1/whoami").headers["skep-gateways"]

        environments = {client: self.environment() for client in PROGRAMS}

        def saved_after_calls() -> list[str]:
            self.assert_all_call(environments)
            return [json.loads(self.list_file(env).read_text())["gateways"] for env in environments.values()]

        self.assertEqual(saved_after_calls(), [self.second] * len(PROGRAMS))
        self.cluster.kill("w2")
        wait_for(lambda: header().endswith(" partial"), "w2 is missed")
        self.assertEqual(saved_after_calls(), [self.second] * len(PROGRAMS))
        self.cluster.skep("gateway", "remove", "w2", "--yes")
        wait_for(lambda: "partial" not in header(), "w2 is removed")
        self.assertEqual(saved_after_calls(), [""] * len(PROGRAMS))


if __name__ == "__main__":
    unittest.main()
