"""The Python package, the Node client and skep learn the second gateway, and go on there when the first is silent."""

import contextlib
import hashlib
import http.server
import json
import os
import pathlib
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import unittest

from cluster import BIN, COMMAND_SECONDS, HOLD, ClusterCase, free_ports, run, spawn, wait_for
from laptop import CLIENT, Laptop
from web import Api

HANDLER = HOLD + """
def handle(value):
    if value == "hold":
        hold("gate")
        print("released.", flush=True)
    return value
"""
NODE = f"""
import * as skep from {json.dumps(str(CLIENT.parent / "node" / "skep.mjs"))};
const [verb, name] = process.argv.slice(1);
console.log(JSON.stringify(verb === "call" ? await skep.fn(name).call("now") : await skep.invocation(name).result()));
"""
PROGRAMS = {
    "python": [sys.executable, "-m", "skep"],
    "node": [shutil.which("node"), "--input-type=module", "-e", NODE],
    "skep": [os.path.join(BIN, "skep")],
}
CALL = ("call", "echo", "--data", '"now"')


def connections_to(port: int) -> int:
    """Those that are established."""
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()]
    return sum(row[2].endswith(f":{port:04X}") and row[3] == "01" for row in rows)


class Stranger(http.server.ThreadingHTTPServer):
    """A server at a listed address, whose certificate covers that address but is not the cluster's."""

    def __init__(self, folder: str) -> None:
        super().__init__(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler)
        self.certificate, key = f"{folder}/stranger.crt", f"{folder}/stranger.key"
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=stranger",
             "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", self.certificate]).check_returncode()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, key)
        self.visits: list[bytes] = []

    def finish_request(self, request, client_address) -> None:
        received = b""
        with contextlib.suppress(OSError), self.tls.wrap_socket(request, server_side=True) as secured:
            received = secured.recv(4096)
        self.visits.append(received)


class GatewaysCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        cls.web = json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())
        cls.site = Laptop(tempfile.mkdtemp(dir=cluster.folder)).environ["PYTHONPATH"]
        cls.first_port = int(cls.web["url"].rpartition(":")[2])
        (port,) = free_ports(1)
        cls.second = f"127.0.0.1:{port}"
        config = pathlib.Path(cluster.data, "w2", "config.yaml")
        token = cluster.skep("ca", "token", "--role", "web", "--name", "w2").stdout
        run([os.path.join(BIN, "skep-web"), "join", "--token-file", "-", "--name", "w2", "--data", config.with_name("data"), "--config-out", config],
            input=token).check_returncode()
        config.write_text(config.read_text() + f"http: {{listen: '{cls.second}'}}\n")
        cluster.adopt("web", "w2", cluster.spawn_daemon("web", "w2"), port)
        cluster.deploy_python("echo", HANDLER, scaling="{min: 1, max: 1, concurrency: 4}")
        cls.token = cluster.skep("token", "create", "ci", "--role", "developer", "--in", "default").stdout.decode().strip()
        cls.api = Api(cls.web["url"], cls.token, cls.web["ca"])
        wait_for(lambda: cls.second in cls.api.ask("GET", "/api/v1/whoami").headers.get("skep-gateways", ""), "w1 names w2")

    def environment(self, **changes: str) -> dict[str, str]:
        """As in CI, with a home of its own."""
        return {"HOME": tempfile.mkdtemp(dir=self.cluster.folder), "PYTHONPATH": self.site, "SKEP_URL": self.web["url"], "SKEP_TOKEN": self.token,
                "SKEP_CA": self.web["ca"], **changes}

    def start(self, client: str, env: dict[str, str], *words: str) -> subprocess.Popen:
        process = self.enterContext(spawn([*PROGRAMS[client], *words], env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        self.addCleanup(process.kill)
        return process

    def assert_prints(self, process: subprocess.Popen, text: str) -> None:
        output, errors = process.communicate(timeout=COMMAND_SECONDS)
        self.assertEqual((process.returncode, output.decode().strip()), (0, text), (process.args[0], errors))

    def assert_all_call(self, environments: dict[str, dict[str, str]]) -> None:
        for process in [self.start(client, env, *CALL) for client, env in environments.items()]:
            self.assert_prints(process, '"now"')

    def list_file(self, env: dict[str, str]) -> pathlib.Path:
        name = hashlib.sha256(env["SKEP_URL"].encode()).hexdigest()[:16]
        return pathlib.Path(env["HOME"], ".config/skep/gateways", f"{name}.json")


class TwoGateways(GatewaysCase):
    def test_waits_and_later_commands_go_on_when_the_first_gateway_is_silent(self):
        environments = {client: self.environment() for client in PROGRAMS}
        self.assert_all_call(environments)
        held = self.cluster.skep("spawn", "echo", "--data", '"hold"', env=self.environment()).stdout.decode().strip()
        waits = [self.start(client, env, "result", held, "--wait") for client, env in environments.items()]
        followers = [self.start(client, environments[client], "logs", "echo", "--follow") for client in ("python", "skep")]
        for follower in followers:
            self.assertIn(b"holds gate.", follower.stdout.readline())
        wait_for(lambda: connections_to(self.first_port) >= len(waits + followers), "all clients wait at w1")

        os.kill(self.cluster.pid("w1"), signal.SIGSTOP)
        self.addCleanup(os.kill, self.cluster.pid("w1"), signal.SIGCONT)
        self.cluster.release("echo", "gate")
        for process in waits:
            self.assert_prints(process, '"hold"')
        for follower in followers:
            self.assertIn(b"released.", follower.stdout.readline())
        for env in environments.values():
            files = [path for path in pathlib.Path(env["HOME"]).rglob("*") if path.is_file()]
            self.assertEqual(files, [self.list_file(env)])
            self.assertNotIn(self.token, files[0].read_text())
            self.assertEqual(json.loads(files[0].read_text())["preferred"], self.second)
        first, *others = environments.values()
        self.assert_all_call(dict(zip(PROGRAMS, [*others, first])))  # Each client reads another's file.

    def test_an_invitation_brings_the_list(self):
        for client in ("python", "skep"):
            invitation = self.cluster.rows("invite", f"{client}.colleague", "--in", "default")[0]["invitation"]
            env = self.environment(SKEP_URL="", SKEP_TOKEN="", SKEP_CA="")
            run([*PROGRAMS[client], "login", invitation], env=env).check_returncode()
            (saved,) = [json.loads(path.read_text()) for path in self.list_file(env).parent.iterdir()]
            known = {saved["url"].removeprefix("https://"), *saved["gateways"].split()}
            self.assertLessEqual({f"127.0.0.1:{self.first_port}", self.second}, known)

    def test_an_invitation_names_a_gateway_that_serves(self):
        env = self.environment(SKEP_URL="", SKEP_TOKEN="", SKEP_CA="", SKEP_CONTEXTS="")
        self.cluster.skep("login", self.cluster.rows("invite", "inviter", "--role", "root", "--in", "cluster")[0]["invitation"], env=env)
        self.assertEqual(self.cluster.rows("invite", "early", env=env)[0]["url"], self.web["url"])
        self.cluster.kill("w1")
        self.addCleanup(wait_for, lambda: [row["state"] for row in self.cluster.rows("gateway", "list")] == ["ready"] * 2, "w1 is back")
        self.addCleanup(self.cluster.restart, "w1")
        self.assertEqual(self.cluster.rows("invite", "by.certificate")[0]["url"], f"https://{self.second}")
        self.assertEqual(self.cluster.rows("invite", "by.login", env=env)[0]["url"], f"https://{self.second}")

    def test_only_a_valid_token_learns_the_list(self):
        for path in ("/api/v1/whoami", "/api/v1/status"):
            self.assertNotIn("skep-gateways", self.api.ask("GET", path, token="skep_" + "0" * 64).headers)

    def test_a_client_needs_no_writable_home(self):
        self.assert_all_call({client: self.environment(HOME="/dev/null") for client in PROGRAMS})

    def test_a_token_goes_only_to_the_cluster(self):
        """With another CA beside the cluster's, a listed gateway must have a certificate for the URL's name."""
        stranger = self.enterContext(Stranger(self.cluster.folder))
        threading.Thread(target=stranger.serve_forever, args=(0.02,)).start()
        self.addCleanup(stranger.shutdown)
        both = pathlib.Path(self.cluster.folder, "both.crt")
        both.write_text(pathlib.Path(self.web["ca"]).read_text() + pathlib.Path(stranger.certificate).read_text())
        url, listed = f"https://localhost:{free_ports(1)[0]}", f"127.0.0.1:{stranger.server_port}"
        saved = {"url": url, "gateways": f"http://{listed} {listed} {self.second}", "preferred": listed, "preferred_until": int(time.time()) + 3600}
        for ca in (self.web["ca"], str(both)):
            environments = {client: self.environment(SKEP_URL=url, SKEP_CA=ca) for client in PROGRAMS}
            for env in environments.values():
                self.list_file(env).parent.mkdir(parents=True)
                self.list_file(env).write_text(json.dumps(saved))
            self.assert_all_call(environments)
            for env in environments.values():
                self.assertNotIn(listed, self.list_file(env).read_text())
        wait_for(lambda: len(stranger.visits) >= 2 * len(PROGRAMS), "each client has tried the stranger")
        self.assertEqual(set(stranger.visits), {b""})


if __name__ == "__main__":
    unittest.main()
