"""A server is ready when it answers HTTP, and a deploy starts an instance to see whether its revision does."""

import concurrent.futures
import fcntl
import os
import subprocess
import time
import unittest
from collections.abc import Callable

from canaries import answers, project
from cluster import COMMAND_SECONDS, DONE, FAILED, UNKNOWN, ClusterCase, wait_for
from projects import write_files
from web_apps import Site

# It answers its first LOADING requests with 503, and later ones with the number of probes that it has seen.
SERVER = """
import http.server, os, socket, socketserver
requests = []
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        requests.append(self.headers["User-Agent"])
        loading = len(requests) <= int(os.environ["LOADING"])
        body = f"loading\\n with {os.environ.get('KEY')}" if loading else str(requests.count("skep-readiness-probe"))
        self.wfile.write(f"HTTP/1.0 {503 if loading else 200} X\\r\\n\\r\\n{body}".encode())
    def log_message(self, *_):
        pass
socketserver.TCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""


class Readiness(ClusterCase):
    SCHEDULERS, AGENTS, GVISOR = 3, 1, True

    def serve(self, name: str, loading: int, trial: bool = True, **settings: str) -> subprocess.CompletedProcess[bytes]:
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        keys = {"server": "[/usr/bin/python3, main.py]", "web": "{login: none}", "env": f"{{LOADING: '{loading}'}}", "scaling": "{idle: 1s}", **settings}
        return self.cluster.deploy_files(name, {"main.py": SERVER}, check=False, trial=trial, **keys)

    def folder(self, name: str, code: str, more: str = "") -> str:
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        return project(self.cluster, name, code, more)

    def user(self, name: str, grant: str) -> tuple[str, str]:
        """Returns the arguments with which skep acts as that user."""
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", name, "--grant", grant).stdout
        self.cluster.skep("join", "--token-file", "-", "--name", name, "--context", name, input=token)
        self.cluster.skep("context", "use", "dev")
        return "--context", name

    def show(self, name: str) -> dict:
        return self.cluster.rows("function", "show", name)[0]

    def test_a_snapshot_holds_the_loaded_server(self) -> None:
        for isolation in ("cell", "gvisor"):
            self.assertEqual(self.serve(isolation, 3, isolation=isolation, snapshot="memory").returncode, DONE)
            first = self.cluster.call_json(isolation)  # The deploy's instance may have stopped already.
            is_cold = first.get("origin", "cold") == "cold"  # A call that started no instance has no origin.
            self.assertEqual(first["output"], "4" if is_cold else "5")
            wait_for(lambda: b"offered" in self.cluster.skep("snapshot", "list", isolation).stdout and not self.cluster.ps(isolation), "a snapshot", 120)
            answer = self.cluster.call_json(isolation)
            self.assertEqual((answer["output"], answer["origin"] != "cold"), ("5", True), "one more probe after the restore")

    def test_the_test_of_the_port_sends_no_request_and_has_a_snapshot(self) -> None:
        self.serve("plain", 0, web="{ready: port}", snapshot="memory")
        wait_for(lambda: b"offered" in self.cluster.skep("snapshot", "list", "plain").stdout and not self.cluster.ps("plain"), "a snapshot")
        answer = self.cluster.call_json("plain")
        self.assertEqual((answer["output"], answer["origin"] != "cold"), ("0", True))

    def test_a_timeout_quotes_the_last_response_without_secrets_and_not_to_strangers(self) -> None:
        self.cluster.skep("secret", "set", "key", "--file", "-", input=b"hunter2-hunter2")
        self.serve("stuck", 10**9, trial=False, startup_timeout="3s", secrets="[{name: key, env: KEY}]")
        said = self.fails(FAILED, "call", "stuck", says="not ready within the startup timeout: GET / got status 503: loading with ")
        why = self.cluster.skep("why", "stuck").stdout.decode()
        self.assertIn("GET / got status 503: loading", why)
        self.assertNotIn("hunter2", said + why)
        self.assertNotIn(b"loading", self.cluster.skep(*self.user("vera", "viewer@default"), "why", "stuck").stdout)
        site = Site(self.cluster, "stuck")
        response = wait_for(lambda: (got := site.request("GET", "/")).status != 404 and got, "stuck is routed")
        self.assertEqual((response.status, b"loading" in response.body), (504, False))

    def test_a_broken_revision_fails_its_deploy_with_its_log(self) -> None:
        broken = self.folder("broken", "print('first words')\nimport absent\n")
        self.fails(FAILED, "deploy", broken, says=r"(?s)ends with:\n  first words\n.*did not start: .*'absent' \(3 tries\); no revision is serving")
        self.cluster.skep("role", "create", "deployer", "--may", "function.read,function.deploy")
        said = self.fails(FAILED, *self.user("dana", "deployer@default"), "deploy", broken, says="did not start: the reason requires the log.read")
        self.assertNotRegex(said, "first words|absent")

    def test_a_function_at_zero_returns_to_its_good_revision(self) -> None:
        folder = self.folder("pair", "")
        self.addCleanup(self.cluster.skep, "function", "delete", "other", "--yes")
        manifest = "runtime: python\nscaling: {idle: 100ms}\nfunctions: {pair: {handler: 'main.py:handle'}, other: {handler: 'other.py:handle'}}\n"
        write_files(folder, {"skep.yaml": manifest, "main.py": answers("good"), "other.py": answers("other")})
        self.cluster.skep("deploy", folder)
        self.assertEqual([self.show(name)["trial"] for name in ("pair", "other")], ["passed", "passed"])
        wait_for(lambda: not self.cluster.ps("pair"), "pair is scaled to zero")
        good = self.show("pair")["revision"]
        write_files(folder, {"main.py": "import absent\n"})
        self.fails(FAILED, "deploy", folder, says=f"pair: .* did not start: .*; revision {good[:12]} stays current")
        self.fails(FAILED, "deploy", folder, "--function", "pair", says=f"pair: .* did not start: .*; back to revision {good[:12]}")
        self.assertEqual((self.cluster.call("pair"), self.show("other")["trial"]), (b'"good"', "passed"))

    def test_no_trial_and_at_once_start_nothing(self) -> None:
        for flag in ("--no-trial", "--at-once"):
            self.cluster.skep("deploy", self.folder("lazy", f"import absent  # {flag}\n"), flag)
            self.assertEqual([self.show("lazy")[key] for key in ("start", "trial")], ["idle", "none"])

    def test_a_deploy_without_capacity_says_so(self) -> None:
        said = self.cluster.skep("deploy", self.folder("remote", answers("x"), "placement: {require: {zone: moon}}\n")).stderr.decode()
        self.assertRegex(said, "untested, because there is no capacity for an instance: 1 node")

    def test_a_revision_that_fits_no_node_replaces_nothing(self) -> None:
        self.cluster.skep("deploy", self.folder("stays", answers("good")))
        huge = self.folder("stays", answers("huge"), "placement: {require: {zone: moon}}\n")
        self.fails(FAILED, "deploy", huge, says="because no node takes it: 1 node.*; back to revision .* pass --no-trial")
        self.assertEqual(self.cluster.call("stays"), b'"good"')

    def test_a_deployer_who_cannot_see_the_trial_gets_no_success(self) -> None:
        self.cluster.skep("role", "create", "blind", "--may", "function.deploy")
        said = self.fails(UNKNOWN, *self.user("bo", "blind@default"), "deploy", self.folder("unseen", answers("x")), says="requires function.read")
        self.assertIn("--no-wait", said)

    def test_a_new_leader_is_asked_for_the_trial_again(self) -> None:
        """A full pipe holds the command between its commit and its wait."""
        cluster = self.cluster
        reader, writer = os.pipe()
        output = self.enterContext(open(reader, "rb"))
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
        cluster.skep("node", "cordon", "n1")
        self.addCleanup(cluster.skep, "node", "uncordon", "n1", check=False)
        deploy = self.enterContext(cluster.start_skep("deploy", self.folder("moved", "import absent\n"), stdout=writer, stderr=subprocess.PIPE))
        self.addCleanup(deploy.kill)
        os.close(writer)
        wait_for(lambda: cluster.skep("function", "show", "moved", check=False).returncode == DONE, "the deploy is committed")
        index = self.show("moved")["index"]
        cluster.transfer(cluster.followers()[0])
        cluster.skep("node", "uncordon", "n1")
        self.assertIn(b"moved is deployed", output.read())
        said = deploy.communicate(timeout=COMMAND_SECONDS)[1].decode()
        self.assertEqual((deploy.returncode, "did not start" in said, self.show("moved")["index"]), (FAILED, True, index), said)

    def test_a_new_leader_tries_a_revision_that_has_served_earlier(self) -> None:
        cluster = self.cluster
        self.addCleanup(cluster.skep, "function", "delete", "again", "--yes")

        def deploy_again(answer: str) -> subprocess.CompletedProcess[bytes]:
            return cluster.deploy_python("again", answers(answer), trial=True, scaling="{idle: 100ms}", resources="{cpu: 100m, memory: 64Mi}")

        deploy_again("first")
        deploy_again("second")
        second = self.show("again")["revision"]
        wait_for(lambda: not cluster.ps("again"), "the function is at zero")
        cluster.skep("node", "cordon", "n1")
        self.addCleanup(cluster.skep, "node", "uncordon", "n1", check=False)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            deploy = pool.submit(deploy_again, "first")
            wait_for(lambda: self.show("again")["revision"] != second, "the deploy is committed")
            cluster.transfer(cluster.followers()[0])
            wait_for(lambda: self.show("again")["trial"] == "running", "the new leader is asked")
            cluster.skep("node", "uncordon", "n1")
        self.assertEqual(deploy.result().returncode, DONE)


# It takes longer to stop than a trial waits for free capacity.
SLOW_TO_STOP = """
import http.server, os, signal, time
signal.signal(signal.SIGTERM, lambda *_: (time.sleep(4), os._exit(0)))
http.server.HTTPServer(("", int(os.environ["PORT"])), http.server.BaseHTTPRequestHandler).serve_forever()
"""


class Evictions(ClusterCase):
    """A server holds the only GPU."""

    SCHEDULERS, AGENTS, GPUS = 3, 1, 1

    def deploy(self, code: str, trial: bool = True) -> subprocess.CompletedProcess[bytes]:
        keys = {"server": "[/usr/bin/python3, main.py]", "resources": "{gpu: {count: 1}, memory: 128Mi}", "scaling": "{max: 1, idle: 1h}"}
        return self.cluster.deploy_files("llm", {"main.py": code}, check=False, trial=trial, **keys)

    def ready(self) -> list[str]:
        return [row["revision"] for row in self.cluster.ps("llm") if row["state"] == "ready"]

    def test_a_deploy_waits_for_the_evicted_instance_and_fails_without_a_new_one(self) -> None:
        self.assertEqual(self.deploy(SLOW_TO_STOP).returncode, DONE)
        self.assertEqual(self.deploy(SLOW_TO_STOP + "# second").returncode, DONE)
        second = self.cluster.rows("function", "show", "llm")[0]["revision"]
        self.assertEqual(self.ready(), [second])

        broken = self.deploy("import absent")
        self.assertEqual(broken.returncode, FAILED)
        self.assertIn(f"back to revision {second[:12]}", broken.stderr.decode())
        wait_for(lambda: self.ready() == [second], "the previous revision serves again")

        self.deploy_fails_without_the_node(trial=True)

    def test_without_a_trial_a_deploy_also_fails_if_the_freed_capacity_is_gone(self) -> None:
        self.assertEqual(self.deploy(SLOW_TO_STOP + "# without a trial").returncode, DONE)
        self.deploy_fails_without_the_node(trial=False)

    def test_without_a_trial_a_new_leader_also_starts_an_instance(self) -> None:
        self.addCleanup(self.cluster.skep, "function", "delete", "llm", "--yes")
        self.assertEqual(self.deploy(SLOW_TO_STOP + "# under the first leader").returncode, DONE)
        self.starts_under_a_new_leader(SLOW_TO_STOP + "# under the second leader", trial=False)

    def test_a_revision_that_has_served_starts_under_a_new_leader_or_the_command_fails(self) -> None:
        self.addCleanup(self.cluster.skep, "function", "delete", "llm", "--yes")
        for code in ("# served", "# replaces it"):
            self.assertEqual(self.deploy(SLOW_TO_STOP + code).returncode, DONE)
        self.starts_under_a_new_leader(SLOW_TO_STOP + "# served", trial=True)
        rollback = self.across_a_transfer(lambda: self.cluster.skep("function", "rollback", "llm", check=False))
        self.assertEqual((rollback.returncode, b"the leader was lost" in rollback.stderr), (FAILED, True), rollback.stderr)

    def across_a_transfer(self, command: Callable[[], subprocess.CompletedProcess[bytes]]) -> subprocess.CompletedProcess[bytes]:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            running = pool.submit(command)
            wait_for(lambda: not self.ready(), "the eviction")
            # lint: allow sleep-in-test: nothing shows that the command, which polls twice a second or more, has seen the eviction
            time.sleep(1)
            self.cluster.transfer(self.cluster.followers()[0])
        return running.result()

    def starts_under_a_new_leader(self, code: str, trial: bool) -> None:
        deploy = self.across_a_transfer(lambda: self.deploy(code, trial))
        self.assertEqual(deploy.returncode, DONE, deploy.stderr)
        self.assertEqual(self.ready(), [self.cluster.rows("function", "show", "llm")[0]["revision"]])

    def deploy_fails_without_the_node(self, trial: bool) -> None:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            deploy = pool.submit(self.deploy, SLOW_TO_STOP + f"# last, {trial}", trial)
            wait_for(lambda: not self.ready(), "the eviction")
            self.cluster.kill("n1")
        self.cluster.restart("n1")
        self.cluster.skep("function", "delete", "llm", "--yes")
        wait_for(lambda: not self.cluster.rows("ps"), "the GPU is free")
        self.assertEqual(deploy.result().returncode, FAILED)
        self.assertIn(b"back to revision" if trial else b"an instance was evicted for it, but no node has capacity now", deploy.result().stderr)


if __name__ == "__main__":
    unittest.main()
