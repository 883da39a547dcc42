"""What the previous release stores in the cluster, and the checks that all of it still works."""

import hashlib
import json
import os
import re
import subprocess
import unittest
from pathlib import Path

from cluster import FAILED, free_ports, wait_for
from debian_images import Entry, symlink, write_image
from projects import write_files, write_wheel
from web_apps import Site

NODES = ("n1", "n2")
SECRET = "correct horse"
LARGE = "x" * 50000  # is stored outside the Raft log
CALL_BYTES = 20 << 20  # travels in pieces
WEIGHTS_BYTES = 12 << 20  # enough for an upload on lanes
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
WEIGHTS = """
import hashlib, pathlib
def handle(value):
    return hashlib.sha256(pathlib.Path("weights/model.bin").read_bytes()).hexdigest()
"""
MODEL = """
import os, pathlib
def handle(value):
    return [len(value), os.environ["COLOR"], pathlib.Path("tuned/weights").read_text()]
"""
DOCKERFILE = """
FROM tiny:1
RUN mkdir /srv && echo {word} >/srv/word && chown -R 33:44 /srv
USER 33:44
WORKDIR /srv
"""
APPLICATION = """
import skep
app = skep.App("sums")

@app.function(cpu=0.1)
def square(number):
    return number * number

@app.function(cpu=0.1)
def total(count):
    return sum(square.map(range(count)))
"""
SERVER = {"server": ["python3", "-m", "http.server", "8871", "--directory", "/tmp"],
          "web": {"login": "none", "port": 8871}, "snapshot": "memory", "scaling": {"idle": "1s"},
          "before_snapshot": ["sh", "-c", "echo asleep >/tmp/state"],
          "after_restore": ["sh", "-c", "echo awake >>/tmp/state"]}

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
    "webhook list": ("name", "set_by"),
    "gateway list": ("name",),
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


def check_new_weights(cluster, deployer, name):
    """A function on each node answers with the same weights, so a node can be the other's source."""
    weights = os.urandom(WEIGHTS_BYTES)
    for node in NODES:
        directory = write_project(cluster, f"{name}-{node}", WEIGHTS,
                                  packages={"models": ["./weights"]}, **on(node))
        (directory / "weights").mkdir(exist_ok=True)
        (directory / "weights/model.bin").write_bytes(weights)
        deployer("deploy", directory)
        answer = json.loads(cluster.call(f"{name}-{node}"))
        expect.assertEqual(answer, hashlib.sha256(weights).hexdigest())


def write_built(cluster, name, word, **keys):
    directory = write_project(cluster, name, image="./Dockerfile", command=["sh"], root="writable",
                              **keys)
    write_files(directory, {"Dockerfile": DOCKERFILE.format(word=word)})
    return directory


def write_busybox_image(path):
    def output(*command):
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    files = {f"bin/{name}": symlink("busybox") for name in output("/bin/busybox", "--list").split()}
    for program in "/bin/busybox", *re.findall(r"/\S+", output("ldd", "/bin/busybox")):
        files[program[1:]] = Entry(Path(program).read_bytes(), 0o755)
    return write_image(path, None, files)


class Contents:
    def __init__(self, cluster):
        self.cluster, self.notes = cluster, []
        self.jobs = {}  # the output of each accepted job, by its ID
        self._add_access()
        self._add_functions()
        self._add_images_and_applications()
        self._add_jobs()
        self.listed = self._listings()
        expect.assertEqual({row[0] for row in self.listed}, set(LISTINGS))

    def _add_access(self):
        skep = self.cluster.skep
        skep("setting", "set", "seal.required", "yes")
        skep("setting", "set", "builder.disk", "256Mi")
        # The default, a whole CPU, does not fit if one node has got most of the minimums.
        skep("setting", "set", "builder.cpu", "250m")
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
        skep("secret", "set", "shop/settings", "--file", "-", input=b"COLOR=gray\n")
        hook = f"http://127.0.0.1:{free_ports(1)[0]}/hook"
        skep("webhook", "set", "alerts", "--url-file", "-", input=hook.encode())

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
            deploy(f"shop/engine-{node}", **SERVER, **on(node))
            self.cluster.skep("deploy", write_cart(self.cluster, f"shop/cart-{node}", **on(node)))
        deploy("lab/tick", command=["true"], schedules=[{"name": "often", "cron": "@every 3s"}])
        deploy("lab/archive", ECHO, schedules=[{"name": "leap", "cron": "0 0 29 2 *"}])
        deploy("lab/parked", ECHO, placement={"require": {"rack": "new"}})
        deploy("lab/fragile", FRAGILE, retries={"max": 0}, volumes={"/data": {"shared": "data"}})

    def _add_images_and_applications(self):
        cluster = self.cluster
        cluster.skep("image", "import", "tiny-1", write_busybox_image(f"{cluster.folder}/tiny"))
        cluster.skep("deploy", write_project(cluster, "shop/desk", image="tiny-1", command=["sh"],
                                             isolation="cell", sandbox={"max": 4}))
        cluster.skep("deploy", write_built(cluster, "shop/built", "built"), timeout=WAIT_SECONDS)
        model = write_project(cluster, "shop/model", MODEL, packages={"models": ["./tuned"]},
                              secrets=[{"name": "settings", "variables": True}],
                              resources={"cpu": ["100m", 2], "memory": ["64Mi", "1Gi"]})
        write_files(model, {"tuned/weights": "1 2 3"})
        cluster.skep("deploy", model)
        write_files(cluster.folder, {"projects/sums/sums.py": APPLICATION})
        cluster.skep("deploy", Path(cluster.folder, "projects/sums/sums.py"), timeout=WAIT_SECONDS)
        wait_for(self._has_usage, "the usage is committed", WAIT_SECONDS)
        self.wait_for_the_end_of_builds()

    def wait_for_the_end_of_builds(self):
        def has_ended():
            listings = [self.cluster.rows("function", "list"), self.cluster.ps()]
            return "skep.step-" not in json.dumps(listings)

        wait_for(has_ended, "the functions and sandboxes of build steps are gone", WAIT_SECONDS)

    def _has_usage(self):
        return any(row["function"].endswith("echo")
                   for row in self.cluster.rows("usage", "--by", "function"))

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

    def check_built(self, name, word):
        """The image's user can write to the directory that the build gave it."""
        expect.assertEqual(self.cluster.call(name, "id -u; cp word copy; cat copy").decode(),
                           f"33\n{word}\n")

    def check_images_and_applications(self):
        self.check_built("shop/built", "built")
        large = self.cluster.skep("call", "shop/model", "--file", "-",
                                  input=json.dumps("x" * CALL_BYTES).encode())
        expect.assertEqual(json.loads(large.stdout), [CALL_BYTES, "gray", "1 2 3"])
        expect.assertEqual(json.loads(self.cluster.call("sums-total", "4")), 14)

    def check_stored(self):
        expect.assertEqual(self.listed - self._listings(), set())
        expect.assertTrue(self._has_usage())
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
        self.check_images_and_applications()
        for node in NODES:
            cart = f"shop/cart-{node}"
            self.check_cart(cart)
            running = self.instances(cart)
            self.cluster.skep("function", "restart", cart)
            wait_for(lambda: not running & self.instances(cart), f"{cart} restarts", WAIT_SECONDS)
            self.check_cart(cart)
            wait_for(lambda: self._is_restored(f"lab/snapshot-{node}"),
                     f"a start from a snapshot on {node}", WAIT_SECONDS)
            self._check_hooks(f"shop/engine-{node}")
        wait_for(lambda: ticks() - earlier, "a scheduled run", WAIT_SECONDS)

    def instances(self, function):
        return {row["instance"] for row in self.cluster.ps(function)}

    def _is_restored(self, function):
        wait_for(lambda: not self.instances(function), f"{function} is idle", WAIT_SECONDS)
        done = self.cluster.skep("call", function, "--data", "7", "--time")
        expect.assertEqual(json.loads(done.stdout), 7)
        return done.stderr.split()[1] in (b"snapshot", b"standby")

    def _check_hooks(self, server):
        def is_restored():
            wait_for(lambda: not self.instances(server), f"{server} is idle", WAIT_SECONDS)
            response = site.request("GET", "/state")
            return response.status == 200 and response.body

        site = Site(self.cluster, server).wait_routed()
        expect.assertEqual(wait_for(is_restored, f"{server} starts from a snapshot", WAIT_SECONDS),
                           b"asleep\nawake\n")

    def run_waiting_jobs(self):
        """Removes the obstacles of the queued jobs and of the dead letter, which then finish."""
        self.cluster.skep("node", "label", "n1", "rack=new")
        write_files(self.cluster.folder, {"repair": "repaired"})
        self.cluster.skep("volume", "put", "lab/data", Path(self.cluster.folder, "repair"), "/")
        self.cluster.skep("dead", "redrive", self.dead)
        self.check_results({**self.queued, self.dead: "again-repaired"})
