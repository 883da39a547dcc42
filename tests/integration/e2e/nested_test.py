"""Functions call functions: `calls` in the manifest, and `import skep` in the handler."""

import concurrent.futures
import json
import os
import pathlib
import sys
import tempfile
import unittest

from cluster import HOLD, ClusterCase, run, sanitized, wait_for

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "clients" / "python"))
import skep  # noqa: E402

RUNSC = "/usr/bin/runsc"
CHILD = HOLD + """
def handle(p):
    if isinstance(p, bytes):
        return p[::-1]
    if p == "fail":
        raise ValueError("as asked")
    if isinstance(p, str):
        hold(p)
        return p
    print(f"input {p}.", flush=True)
    return p * p
"""

PARENT = HOLD + """
import asyncio, concurrent.futures, queue, threading, skep
square = skep.function("square")
try:
    AT_IMPORT = square.call(2)
except skep.Invalid as error:
    AT_IMPORT = str(error)

def caught(work):
    try:
        return work()
    except skep.Error as error:
        return f"{type(error).__name__}: {error}"

jobs, done = queue.Queue(), queue.Queue()
def work():
    while True:
        done.put(caught(jobs.get()))
threading.Thread(target=work, daemon=True).start()

def in_background(job):
    jobs.put(job)
    return done.get()

async def together():
    called = await asyncio.gather(*(square.acall(n) for n in range(3)))
    return [called, await (await square.aspawn(4)).aresult(), [y async for y in square.amap([5, 6])]]

def everything():
    own = skep.function("square")
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        threads = list(pool.map(own.call, range(8)))
    large = b"\\xff" + bytes((4 << 20) - 1)
    late = square.spawn(1, delay="1h")
    return {
        "background": in_background(lambda: [square.call(3), square.spawn(large + b"12").result() == b"21" + large[::-1], *square.map([4, 5])]),
        "call": square.call(3), "threads": threads, "map": [getattr(y, "index", y) for y in square.map([3, "fail", 2], errors="return")],
        "large": [square.call(large) == large[::-1], list(square.map([large])) == [large[::-1]]],
        "failed": caught(lambda: square.call("fail")).split("\\n")[0], "unnamed": caught(lambda: skep.function("other").call()),
        "late": [caught(lambda: late.result(0))[:8], late.cancel(), caught(late.result)[:8]], "import": AT_IMPORT,
    }

def handle(p, context):
    if p == "everything":
        return {**everything(), "together": asyncio.run(together())}
    if p == "family":
        square.spawn(1, delay="1h", detach=True)
        return square.spawn(1, delay="1h").result()
    if p == "retry":
        children = [square.spawn(7), square.spawn(7)]
        if context.attempt == 1:
            raise RuntimeError("once")
        return [[child.existing, child.result()] for child in children] + [children[0].id != children[1].id]
    if p == "map":
        return list(square.map("gate" if n == 1500 else n for n in range(1000, 2001)))
    if isinstance(p, dict):
        hold(p["hold"])
        return caught(lambda: square.call(5))
    return square.call(p)

async def handle_async(p):
    return {**everything(), "together": await together()}
"""

AWAITING = """
import skep
def handle(p):
    hold("spawn")
    return skep.function("square").spawn(3).result()
"""

APPLICATION = """
import os, skep
def double(n): return 2 * n
def count(n): yield from range(n)
def batched(inputs): return [skep.function("double").call(n) for n in inputs]
def poll(job): return skep.invocation(job).result()
def front(n):
    double = skep.function("double")
    return [os.getpid(), double.call(n), list(double.map([1, 2])), len(list(skep.function("count").stream(3))), skep.function("batched").call(n),
            skep.function("poll").call(double.spawn(n).id), skep.function("shell").call(b"")]
"""
APPLICATION_MANIFEST = """
application: shop
resources: {cpu: 50m, memory: 96Mi}
functions:
  shell: {command: [sh, -c, 'curl -s --unix-socket $SKEP_API_SOCKET -H "Content-Type: application/json" -d 4 http://localhost/api/v1/functions/double/call']}
  batched: {runtime: python, handler: "main.py:batched", batch: {max: 4}}
"""

EVERYTHING = {
    "background": [9, True, 16, 25],
    "call": 9, "threads": [n * n for n in range(8)], "map": [9, 1, 4], "large": [True, True], "failed": "Failed: ValueError: as asked",
    "unnamed": "Denied: parent may not call other; add this line to its skep.yaml and deploy it again: calls: [square, other]",
    "late": ["NotEnded", True, "Canceled"], "import": 4, "together": [[0, 1, 4], 16, [25, 36]],
}


class Nested(ClusterCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT, GVISOR = 3, 1, None, True

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("square", CHILD, scaling="{max: 1, concurrency: 8}", timeout="10m")

    def deploy(self, name="parent", handler="handle", **settings):
        self.cluster.deploy_files(name, {"main.py": PARENT}, runtime="python", handler=f"main.py:{handler}", calls="[square]", timeout="10m", **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def spawn(self, function, value):
        return self.cluster.skep("spawn", function, "--data", json.dumps(value)).stdout.decode().strip()

    def result(self, invocation):
        return json.loads(self.cluster.skep("result", invocation, "--wait", timeout=300).stdout)

    def shown(self, invocation):
        return self.cluster.rows("invocation", "show", invocation)[0]

    def test_plain_threaded_and_async_handlers(self):
        for settings in ({}, {"scaling": "{concurrency: 4}"}, {"handler": "handle_async"}):
            with self.subTest(settings):
                self.deploy(**settings)
                self.assertEqual(json.loads(self.cluster.call("parent", '"everything"')), EVERYTHING)

    @unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
    def test_under_gvisor(self):
        self.deploy(isolation="gvisor")
        self.assertEqual(json.loads(self.cluster.call("parent", '"everything"')), EVERYTHING)

    def test_from_a_memory_snapshot(self):
        self.deploy(snapshot="memory", scaling="{idle: 300ms}")

        def restored():
            wait_for(lambda: not self.cluster.ps("parent"), "the instance stops")
            answer = self.cluster.call_json("parent", "6")
            self.assertEqual(answer["output"], "36")
            if sanitized():
                return b"reserved for restoring snapshots" in self.cluster.skep("why", "parent").stdout
            return answer["origin"] in ("restored", "standby")
        wait_for(restored, "a restored instance calls")

    def test_an_egress_rule_for_the_node_gets_a_warning(self):
        addresses = run(["hostname", "-I"]).stdout.decode().split()
        own = next((address for address in addresses if "." in address), None)
        self.cluster.skep("node", "cordon", "n1")  # An instance would get a network.
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        self.addCleanup(self.cluster.skep, "function", "delete", "outward", "--yes")
        for address, warns in [("198.51.100.7", False)] + ([(own, True)] if own else []):
            said = self.cluster.deploy_python("outward", CHILD, network=f'{{egress: ["{address}:443"]}}').stderr
            self.assertEqual(b"names a node or scheduler" in said, warns, said)
            self.assertEqual(f'setting set namespace.default.egress "internet, {address}/32:443/tcp"'.encode() in said, warns, said)

    def test_a_function_with_its_own_skep_module_keeps_it(self):
        files = {"main.py": "import skep\ndef handle(p):\n    return skep.function\n", "skep.py": "function = 'own'\n"}
        self.cluster.deploy_files("own", files, runtime="python", handler="main.py:handle")
        self.assertEqual(self.cluster.call("own").strip(), b'"own"')

    def test_two_parents_that_fill_a_node_both_finish(self):
        self.cluster.deploy_python("square", CHILD, scaling="{idle: 300ms}")
        self.addCleanup(self.prepare)
        wait_for(lambda: not self.cluster.ps("square"), "the child has no instance")
        self.deploy(resources=f"{{cpu: {os.cpu_count() * 500}m}}")
        parents = [self.spawn("parent", {"hold": "full"}) for _ in range(2)]
        wait_for(lambda: self.cluster.holding("parent", "full") == 2, "both parents run")
        self.cluster.release("parent", "full")
        self.assertEqual([self.result(parent) for parent in parents], [25, 25])

    def test_recursion_without_a_slot_fails_and_names_the_parent(self):
        code = "import skep\ndef handle(p):\n    return skep.function('again').call(p)\n"
        self.cluster.deploy_python("again", code, calls="[again]", scaling="{max: 1}", timeout="10m")
        self.fails(1, "call", "again", says=r"skep.Busy: deadlock: again cannot start.*scaling.max.*: again \(v-")

    def test_an_application_calls_itself_and_loses_the_functions_that_leave(self) -> None:
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        (folder / "main.py").write_text(APPLICATION)

        def deploy(names: str, *options: str) -> str:
            entries = (f'  {name}: {{runtime: python, handler: "main.py:{name}"}}\n' for name in names.split())
            (folder / "skep.yaml").write_text(APPLICATION_MANIFEST + "".join(entries))
            done = self.cluster.skep("deploy", folder, *options)
            return (done.stdout + done.stderr).decode()

        def members() -> set[str]:
            return {row["name"] for row in self.cluster.rows("function", "list") if row.get("application") == "shop"}

        deploy("double count poll front", "--at-once")
        self.assertEqual(json.loads(self.cluster.call("front", "3")), [1, 6, [2, 4], 3, 6, 6, 8])
        self.assertEqual(self.cluster.call("poll", json.dumps(self.spawn("double", 5))), b"10")
        self.cluster.skep("spawn", "count", "--data", "1", "--delay", "1h")
        self.assertIn("front would be deleted: it has left the application shop", deploy("double poll", "--plan"))
        deploy("double poll", "--function", "poll", "--at-once")
        self.assertLessEqual({"front", "count"}, members())
        said = deploy("double poll", "--at-once")
        self.assertIn("front is deleted", said)
        self.assertRegex(said, "warning: count .*has not finished.*skep function delete count")
        self.assertEqual(members(), {"shell", "batched", "double", "poll", "count"})
        self.cluster.skep("cancel", "--function", "count")
        for name in members():
            self.cluster.skep("function", "delete", name, "--yes")

    def test_a_cancel_reaches_the_children_that_are_not_detached(self):
        self.deploy()
        parent = self.spawn("parent", "family")
        wait_for(lambda: b"waits for children" in self.cluster.skep("why", parent).stdout, "the parent waits")
        attached, detached = (child.split()[0] for child in self.shown(parent)["children"].split("), "))
        self.assertEqual((self.shown(attached)["parent"], self.shown(attached)["parent_function"]), (parent, "parent"))
        self.assertIn(f"parent (detached): {parent}", self.cluster.skep("why", detached).stdout.decode())
        self.cluster.skep("cancel", parent)
        wait_for(lambda: self.shown(attached)["state"] == "canceled", "the child is canceled")
        self.assertEqual(self.shown(detached)["state"], "delayed")

    def test_a_retried_parent_doubles_no_spawn(self):
        self.deploy(retries="{max: 1, backoff: 10ms}")
        self.assertEqual(self.result(self.spawn("parent", "retry")), [[True, 49], [True, 49], True])

    def test_a_map_survives_a_dead_leader_and_a_restart_of_the_agent(self):
        self.deploy()
        parent = self.spawn("parent", "map")
        wait_for(lambda: self.cluster.holding("square", "gate"), "half of the map is done")
        for daemon in (self.cluster.leader(), *self.cluster.nodes()):
            self.cluster.kill(daemon)
            self.cluster.restart(daemon)
            self.cluster.elected()
        self.cluster.release("square", "gate")
        self.assertEqual(self.result(parent), ["gate" if n == 1500 else n * n for n in range(1000, 2001)])
        self.assertEqual((self.shown(parent)["attempts"], self.shown(parent)["children_count"]), (1, 1001))
        log = self.cluster.skep("logs", "square", "--tail", "100000").stdout.decode()
        self.assertEqual([n for n in range(1000, 2001) if log.count(f"input {n}.") != 1], [1500])

    def test_a_parent_whose_child_is_queued_uses_no_retry(self):
        self.cluster.deploy_python("model", CHILD, scaling="{max: 1}", timeout="10m")
        code = "import skep\ndef handle(p):\n    return skep.function('model').spawn(p).result()\n"
        self.cluster.deploy_python("file", code, calls="[model]", timeout="2s", retries="{max: 1}")
        for name in ("model", "file"):
            self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        self.spawn("model", "busy")
        wait_for(lambda: self.cluster.holding("model", "busy"), "the model is busy")
        parent = self.spawn("file", 3)
        wait_for(lambda: self.shown(parent)["attempts"] > 2, "the parent has more attempts than its retries allow")
        self.assertIn(b"its children were queued", self.cluster.skep("why", parent).stdout)
        self.cluster.release("model", "busy")
        self.assertEqual(self.result(parent), 9)


class Preemption(ClusterCase):
    SCHEDULERS, AGENTS, GPUS = 3, 1, 4

    def test_parents_leave_capacity_for_a_child_that_preempts_a_minimum_through_a_leader_change(self):
        cluster = self.cluster
        cluster.skep("namespace", "create", "team")
        # A minimum with one GPU would preempt the parent in turn.
        cluster.deploy_python("team/kept", CHILD, resources="{gpu: {count: 2}}", scaling="{min: 1}")
        old = cluster.call_json("team/kept", "2")["instance"]
        cluster.deploy_python("square", CHILD, resources="{gpu: {count: 3}}", placement="{priority: 9}", scaling="{idle: 1s}")
        cluster.deploy_python("parent", HOLD + AWAITING, calls="[square]", resources="{gpu: {count: 1}}", placement="{priority: 1}", timeout="10m")
        parents = [cluster.skep("spawn", "parent").stdout.decode().strip() for _ in range(3)]
        wait_for(lambda: cluster.holding("parent", "spawn"), "a parent runs")
        cluster.kill(cluster.elected())
        wait_for(lambda: cluster.ps("parent"), "the agent reports to the new leader")
        wait_for(lambda: b"square" in cluster.skep("why", "parent", check=False).stdout, "the other parents wait because of the child")
        self.assertEqual(len(cluster.ps("parent")), 1)

        cluster.release("parent", "spawn")
        for parent in parents:
            self.assertEqual(cluster.skep("result", parent, "--wait").stdout.strip(), b"9")
            self.assertEqual(cluster.rows("invocation", "show", parent)[0]["attempts"], 1)
        wait_for(lambda: cluster.ps("team/kept"), "the minimum returns without a call")
        self.assertNotEqual(cluster.call_json("team/kept", "2")["instance"], old)


FAILING = """
def fail(size):
    error = ValueError("as asked")
    error.skep_output, error.skep_final = b"\\xff" * abs(size), True
    raise error

def items(size):
    yield 1
    fail(size)

def handle(size):
    return items(size) if size < 0 else fail(size)
"""

OUTPUTS = """
import json, skep
def outputs(failing):
    def caught(work):
        try:
            work()
        except skep.Failed as error:
            return [str(error).splitlines()[0], error.output and [error.output.count(255), len(error.output)], "\\ufffd" in str(error)]
    works = (failing.call, lambda n: list(failing.stream(n)), lambda n: list(failing.stream(-n)), lambda n: failing.spawn(n).result(),
             lambda n: list(failing.map([n])))
    return [caught(lambda: work(size)) for size in (16384, 16385) for work in works]

def handle():
    return outputs(skep.function("failing"))

if __name__ == "__main__":
    import os, wsgiref.simple_server as simple
    simple.make_server("", int(os.environ["PORT"]), lambda _, start: start("200 OK", []) and [json.dumps(handle()).encode()]).serve_forever()
"""


class Outcomes(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def setUp(self) -> None:
        self.client = self.enterContext(skep.Client(**json.loads(pathlib.Path(self.cluster.contexts).with_name("web.json").read_text())))

    def test_a_failures_output_reaches_every_caller(self) -> None:
        expected = [["ValueError: as asked", output, False] for output in ([16384, 16384], None) for _ in range(5)]
        small = {"resources": "{cpu: 250m}", "calls": "[failing]"}
        self.cluster.deploy_python("failing", FAILING, retries="{max: 3, backoff: 1m}", resources="{cpu: 250m}")
        self.cluster.deploy_python("handler", OUTPUTS, **small)
        self.cluster.deploy_files("server", {"main.py": OUTPUTS}, server="[/usr/bin/python3, main.py]", web="{ready: port}", **small)
        for caller in ("handler", "server"):
            self.assertEqual(json.loads(self.cluster.call(caller)), expected, caller)
        program = {"__name__": "outputs"}
        exec(OUTPUTS, program)
        self.assertEqual(program["outputs"](self.client.function("failing")), expected)
        self.assertEqual({row["attempts"] for row in self.cluster.rows("dead", "list", "failing")}, {1})
        self.cluster.deploy_python("sensitive", FAILING, data_class="phi", resources="{cpu: 250m}")
        self.assertEqual([error.output for error in self.client.function("sensitive").map([3], errors="return")], [b"\xff" * 3])

    def test_a_hook_ends_each_wait_for_a_function_that_fits_nowhere(self) -> None:
        def give_up(reason: str, kind: str) -> None:
            raise RuntimeError(kind, reason)

        self.cluster.deploy_python("huge", FAILING, resources="{memory: 900Gi}")
        self.client.on_wait, huge = give_up, self.client.function("huge")
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            waits = [pool.submit(work) for work in (huge.call, lambda: list(huge.stream()), lambda: huge.spawn().result(), lambda: list(huge.map([1])))]
        for wait in waits:
            self.assertRaisesRegex(RuntimeError, "no_fit.*huge fits on no node.*memory", wait.result)


if __name__ == "__main__":
    unittest.main()
