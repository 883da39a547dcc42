"""A `server` calls functions through its instance's socket, with both clients."""

import json
import os
import unittest

from cluster import ClusterCase, wait_for
from nested_test import CHILD, RUNSC

SERVER = """
import asyncio, http.server, json, os, socketserver, subprocess, threading, skep
square = skep.function("square")

def caught(work):
    try:
        return work()
    except skep.Error as error:
        return f"{type(error).__name__}: {error}"

AT_IMPORT = caught(lambda: square.call(2))

async def together():
    spawned = await asyncio.gather(*(square.aspawn(n) for n in range(100)))
    return sum(await asyncio.gather(*(each.aresult() for each in spawned), *(square.acall(n) for n in range(20))))

def everything():
    large, late, keyed = b"\\xff" + bytes(5 << 20), square.spawn(1, delay="1h"), square.spawn(4, key=os.environ["SKEP_INSTANCE"])
    medium = [b"\\xff" + bytes(20000 + n) for n in range(5)]
    return {
        "import": AT_IMPORT, "stream": list(square.stream(3)), "map": [getattr(y, "index", y) for y in square.map([3, "fail", 2], errors="return")],
        "large": [square.spawn(large).result() == large[::-1], list(square.map(medium)) == [each[::-1] for each in medium]],
        "failed": caught(lambda: square.call("fail")).split("\\n")[0], "unnamed": caught(lambda: skep.function("other").call())[:6],
        "late": [caught(lambda: late.result(0))[:8], late.cancel(), caught(late.result)[:8]], "together": asyncio.run(together()),
        "keyed": [square.spawn(4, key=keyed.key).existing, keyed.result(), keyed.release(), caught(keyed.result)[:4]],
        "urls": [skep.Client().url, skep.Client("http://localhost:1", "token").url],
    }

def hold(name="square"):
    threading.Thread(target=lambda: print("the call ended:", caught(lambda: skep.function(name).call("gate")), flush=True), daemon=True).start()

def hold_single():
    hold("single")

def curl():
    command = ["curl", "-s", "--unix-socket", os.environ["SKEP_API_SOCKET"], "-d", "6"]
    return [json.loads(subprocess.check_output([*command, f"http://localhost/api/v1/functions/square/{verb}"])) for verb in ("call", "spawn")]

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        what = json.loads(self.rfile.read(int(self.headers["content-length"])))
        body = json.dumps(globals()[what]() if isinstance(what, str) else [AT_IMPORT, square.call(what)]).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (len(body), body))
    def log_message(self, *_):
        pass

socketserver.ThreadingUnixStreamServer(os.environ["SKEP_SOCKET"], Handler).serve_forever()
"""

EVERYTHING = {
    "import": 4, "stream": [9], "map": [9, 1, 4], "large": [True, True], "failed": "Failed: ValueError: as asked", "unnamed": "Denied",
    "late": ["NotEnded", True, "Canceled"], "together": sum(n * n for n in (*range(100), *range(20))), "keyed": [True, 16, None, "Gone"],
    "urls": ["unix:/tmp/.skep-api.sock", "http://localhost:1"],
}

UNTIL_CANCELED = """
import time
def handle(n, context):
    if n != "gate":
        return n * n
    print("holds gate.", flush=True)
    while not context.canceled:
        time.sleep(0.02)
"""

NODE = """
import { createServer } from "node:http";
import { fn } from "/opt/skep/clients/skep.mjs";
const square = fn("square"), all = [await square.call(2), await (await square.spawn(3)).result()];
for await (const y of square.map([4, 5])) all.push(y);
createServer(async (_, response) => response.end(JSON.stringify([...all, await square.call(6)]))).listen(process.env.PORT);
"""


class ServerCalls(ClusterCase):
    AGENTS, GVISOR = 1, True

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.skep("setting", "set", "isolation.interval", "0s")
        cls.cluster.deploy_python("square", CHILD, scaling="{max: 1, concurrency: 8}", resources="{cpu: 500m}", timeout="10m")

    def deploy(self, name: str, server: str = "[/usr/bin/python3, main.py]", **settings: str) -> None:
        self.cluster.deploy_files(name, {"main.py": SERVER, "main.mjs": NODE}, server=server, calls="[square, single]", web="{ready: port}",
                                  timeout="5m", resources="{cpu: 750m, memory: 512Mi}", **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def call(self, name: str, value: object) -> object:
        return json.loads(self.cluster.call(name, json.dumps(value)))

    def test_the_python_client_and_curl(self) -> None:
        self.deploy("plain")
        self.assertEqual(self.call("plain", "everything"), EVERYTHING)
        called, spawned = self.call("plain", "curl")
        self.assertEqual((called, self.cluster.skep("result", spawned["invocation"], "--wait").stdout.strip()), (36, b"36"))

    def test_the_node_client(self) -> None:
        self.deploy("node", "[node, main.mjs]")
        self.assertEqual(self.call("node", 0), [4, 9, 16, 25, 36])

    def assert_calls_after_a_restore(self, name: str, **settings: str) -> None:
        self.deploy(name, snapshot="memory", scaling="{idle: 300ms}", **settings)

        def restored() -> object:
            wait_for(lambda: not self.cluster.ps(name), "the instance stops")
            answer = self.cluster.call_json(name, "6")
            return answer["origin"] in ("restored", "standby") and json.loads(answer["output"])
        at_import, called = wait_for(restored, "a restored instance calls", 180)
        self.assertEqual((called, at_import), (36, "Invalid: an instance that prepares a memory snapshot cannot call functions; call on first use"))

    def test_from_a_memory_snapshot(self) -> None:
        self.assert_calls_after_a_restore("restored")

    @unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
    def test_under_gvisor_cold_and_restored(self) -> None:
        self.assert_calls_after_a_restore("guarded", isolation="gvisor")

    def test_a_call_ends_with_its_instance_and_with_its_agent(self) -> None:
        self.deploy("holder")
        self.call("holder", "hold")
        wait_for(lambda: self.cluster.holding("square", "gate") == 1, "the child runs")
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        wait_for(lambda: b"the call ended: Unknown" in self.cluster.skep("logs", "holder", check=False).stdout, "the caller learns of the restart")
        self.assertEqual(self.call("holder", 5), [4, 25])
        self.cluster.deploy_python("single", UNTIL_CANCELED, scaling="{max: 1}", resources="{cpu: 250m}", timeout="10m")
        self.call("holder", "hold_single")
        wait_for(lambda: self.cluster.holding("single", "gate") == 1, "the child has the only slot")
        self.cluster.skep("function", "delete", "holder", "--yes")
        self.assertEqual(self.call("single", 3), 9)


if __name__ == "__main__":
    unittest.main()
