"""What the previous release stores in the cluster, and the checks that all of it still works."""

import json
import unittest
from pathlib import Path

from cluster import FAILED, wait_for
from projects import write_files, write_wheel

NODES = ("n1", "n2")
SECRET = "correct horse"
LARGE = "x" * 50000  # is stored outside the Raft log
WAIT_SECONDS = 90

PYTHON = {"runtime": "python", "handler": "main.py:handle"}
ECHO = "def handle(value):\n    return value\n"
RELAY = """
import skep
def handle(value):
    return skep.function("echo").call(value)
"""
SITE = """
def handle(environ, start_response):
    start_response("200 OK", [])
    return [environ["QUERY_STRING"].encode()]
"""
CART = """
import pathlib, skep, small
def handle(note):
    with open("/data/notes", "a") as f:
        print(note, file=f)
    echo = skep.function("echo")
    return {"package": small.VERSION, "secret": pathlib.Path("/run/secrets/db").read_text(),
            "nested": [echo.call(note), echo.spawn(note).result()],
            "notes": pathlib.Path("/data/notes").read_text().split()}
"""
FRAGILE = """
def handle(value):
    print("last words", flush=True)
    return value + "-" + open("/data/repair").read()
"""

# The fields of each listing that no step of an upgrade may change.
LISTINGS = {
    "function list": ("name", "revision"),
    "user list": ("user", "kind", "state", "roles"),
    "role list": ("role", "may"),
    "token list": ("token", "scope"),
    "secret list shop/db": ("version",),
    "image list": ("name", "digest"),
    "schedule list": ("function", "cron"),
    "setting list": ("key", "value"),
    "invocation list lab/archive": ("invocation", "state"),
    "invocation list lab/parked": ("invocation", "state"),
    "invocation list lab/fragile": ("invocation", "state"),
}

expect = unittest.TestCase()
expect.maxDiff = None


def on(node):
    return {"placement": {"require": {"node": node}}}


def write_project(cluster, name, code=None, **keys):
    """With `code`, the function is a Python handler."""
    directory = Path(cluster.folder, "projects", name)
    manifest = {"name": name, "resources": {"cpu": "100m"}, **(PYTHON if code else {}), **keys}
    write_files(directory, {"skep.yaml": json.dumps(manifest), "main.py": code or ""})
    return directory


def write_cart(cluster, name, **keys):
    directory = write_project(cluster, name, CART, secrets=["db"], calls=["echo"],
                              volumes={"/data": {"shared": "data"}},
                              packages={"python": "requirements.txt"}, **keys)
    write_files(directory, {"requirements.txt": "--no-index\nsmall\n"})
    write_wheel(directory / "wheels", "small", "1.0")
    return directory


class Contents:
    def __init__(self, cluster):
        self.cluster, self.notes = cluster, []
        self.jobs = {}  # the output of each accepted job, by its ID
        self._add_access()
        self._add_functions()
        self._add_jobs()
        self.listed = self._listings()
        expect.assertEqual({row[0] for row in self.listed}, set(LISTINGS))

    def _add_access(self):
        skep = self.cluster.skep
        skep("setting", "set", "seal.required", "yes")
        skep("setting", "set", "builder.disk", "256Mi")
        for namespace in "shop", "lab":
            skep("namespace", "create", namespace, "--owner", "olga")
        skep("role", "put", "support", "--may", "function.read,log.read")
        skep("access", "grant", "sam", "support", "--in", "lab")
        self.tokens = {}
        for name, role in ("app", "invoker"), ("ci", "developer"), ("retired", "invoker"):
            created = skep("token", "create", name, "--role", role, "--in", "shop")
            self.tokens[name] = created.stdout.decode().strip()
        skep("token", "revoke", "retired")
        for value in "an earlier value", SECRET:
            skep("secret", "set", "shop/db", "--file", "-", input=value.encode())

    def _add_functions(self):
        def deploy(name, code=None, **keys):
            self.cluster.skep("deploy", "--no-trial",
                              write_project(self.cluster, name, code, **keys))

        warm = {"scaling": {"min": 1, "max": 1}}
        spread = {"scaling": {"min": 4, "max": 4}, "placement": {"spread": "node"}}
        deploy("shop/echo", ECHO, **spread)
        # The pause keeps calls and jobs running while a daemon restarts.
        deploy("lab/cat", command=["sh", "-c", "sleep 0.4; cat"], **spread)
        for node in NODES:
            deploy(f"shop/relay-{node}", RELAY, calls=["echo"], **warm, **on(node))
            deploy(f"shop/site-{node}", SITE, web={"login": "none"}, **warm, **on(node))
            deploy(f"lab/snapshot-{node}", ECHO, snapshot="memory", scaling={"idle": "1s"},
                   **on(node))
            deploy(f"shop/box-{node}", ECHO, isolation="cell", sandbox={"max": 1, "idle": "1h"},
                   **on(node))
            self.cluster.skep("deploy", write_cart(self.cluster, f"shop/cart-{node}", **on(node)))
        deploy("lab/tick", command=["true"], schedules=[{"name": "often", "cron": "@every 3s"}])
        deploy("lab/archive", ECHO, schedules=[{"name": "leap", "cron": "0 0 29 2 *"}])
        deploy("lab/parked", ECHO, placement={"require": {"rack": "new"}})
        deploy("lab/fragile", FRAGILE, retries={"max": 0}, volumes={"/data": {"shared": "data"}})

    def _add_jobs(self):
        self.finished = {self.spawn("lab/archive", value, "--key", value[:5]): value
                         for value in ("small", LARGE)}
        self.check_results(self.finished)
        self.spawn("lab/archive", "later", "--delay", "100h")
        self.queued = {self.spawn("lab/parked", value): value for value in ("small", LARGE)}
        self.dead = self.spawn("lab/fragile", "again")
        failed = self.cluster.skep("result", self.dead, "--wait", check=False)
        expect.assertEqual(failed.returncode, FAILED, failed.stderr)

    def _listings(self):
        return {(command, *(row[field] for field in fields))
                for command, fields in LISTINGS.items()
                for row in self.cluster.rows(*command.split())}

    def spawn(self, function, value, *options):
        done = self.cluster.skep("spawn", function, "--data", json.dumps(value), *options)
        return done.stdout.decode().strip()

    def check_results(self, outputs):
        done = self.cluster.skep("result", "-", "--wait", input="\n".join(outputs).encode(),
                                 timeout=300)
        expect.assertEqual(list(map(json.loads, done.stdout.split())), list(outputs.values()))

    def check_cart(self, name):
        note = f"note-{len(self.notes)}"
        self.notes.append(note)
        expect.assertEqual(
            json.loads(self.cluster.call(name, json.dumps(note))),
            {"package": "1.0", "secret": SECRET, "nested": [note, note], "notes": self.notes})

    def check_stored(self):
        expect.assertEqual(self.listed - self._listings(), set())
        self.check_results(self.finished)
        expect.assertIn(self.spawn("lab/archive", "small", "--key", "small"), self.finished)
        expect.assertIn(b"last words", self.cluster.skep("logs", self.dead).stdout)
        expect.assertIn(b"access.grant",
                        self.cluster.skep("audit", "list", "--object", "sam").stdout)

    def check_running(self):
        """On each node, both the instance from the last phase and a new instance work."""
        def ticks():
            return {row["invocation"] for row in self.cluster.rows("invocation", "list", "lab/tick")
                    if row["state"] == "done"}

        earlier = ticks()
        for node in NODES:
            cart = f"shop/cart-{node}"
            self.check_cart(cart)
            running = self.instances(cart)
            self.cluster.skep("function", "restart", cart)
            wait_for(lambda: not running & self.instances(cart), f"{cart} restarts", WAIT_SECONDS)
            self.check_cart(cart)
            wait_for(lambda: self._is_restored(f"lab/snapshot-{node}"),
                     f"a start from a snapshot on {node}", WAIT_SECONDS)
        wait_for(lambda: ticks() - earlier, "a scheduled run", WAIT_SECONDS)

    def instances(self, function):
        return {row["instance"] for row in self.cluster.ps(function)}

    def _is_restored(self, function):
        wait_for(lambda: not self.instances(function), f"{function} is idle", WAIT_SECONDS)
        done = self.cluster.skep("call", function, "--data", "7", "--time")
        expect.assertEqual(json.loads(done.stdout), 7)
        return done.stderr.split()[1] in (b"snapshot", b"standby")

    def run_waiting_jobs(self):
        """Removes the obstacles of the queued jobs and of the dead letter, which then finish."""
        self.cluster.skep("node", "label", "n1", "rack=new")
        write_files(self.cluster.folder, {"repair": "repaired"})
        self.cluster.skep("volume", "put", "lab/data", Path(self.cluster.folder, "repair"), "/")
        self.cluster.skep("dead", "redrive", self.dead)
        self.check_results({**self.queued, self.dead: "again-repaired"})
