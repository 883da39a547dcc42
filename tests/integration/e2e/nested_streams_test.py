"""A function streams from another function, and sends it HTTP requests through its base URL."""

import concurrent.futures
import hashlib
import json
import os
import pathlib
import unittest

from cluster import ClusterCase, run, wait_for
from nested_test import RUNSC
from web_apps import Site

MODEL = """
import asyncio, hashlib, json

async def app(scope, receive, send):
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        while (event := await receive())["type"] == "websocket.receive":
            await send({"type": "websocket.send", "bytes": event["bytes"][::-1]})
        return print("the socket is closed", flush=True)
    if scope["type"] != "http":
        return
    digest, more, query = hashlib.sha256(), True, scope["query_string"].decode()
    while more:
        event = await receive()
        digest.update(event.get("body", b""))
        more = event.get("more_body")
    if scope["path"].endswith("/moved") or (scope["path"], query) == ("/", "/bare"):
        location = query.encode().replace(b"HOST", dict(scope["headers"])[b"host"])
        await send({"type": "http.response.start", "status": 307, "headers": [(b"location", location)]})
        return await send({"type": "http.response.body"})
    await send({"type": "http.response.start", "status": 418 if scope["path"] == "/tea" else 200, "headers": [(b"x-model", b"yes")]})
    if scope["path"] == "/tokens":
        left = asyncio.ensure_future(receive())
        try:
            while not left.done():
                await send({"type": "http.response.body", "body": b"token\\n", "more_body": True})
                await asyncio.sleep(0.05)
        finally:
            print(f"tokens {query} have ended", flush=True)
    elif scope["path"] == "/bytes":
        for _ in range(int(query)):
            await send({"type": "http.response.body", "body": bytes(1 << 20), "more_body": True})
        await send({"type": "http.response.body"})
    else:
        callers = [value.decode() for name, value in scope["headers"] if name.replace(b"_", b"-") == b"skep-caller"]
        await send({"type": "http.response.body", "body": json.dumps([scope["method"], scope["path"], query, callers, digest.hexdigest()]).encode()})
"""

WORDS = """
import time
def handle(what):
    yield {"n": 1}
    yield b"\\xff" * 100_000
    if what == "fail":
        raise ValueError("as asked")
    try:
        while what.startswith("endless"):
            yield 0
            time.sleep(0.05)
    finally:
        print(what, "has ended", flush=True)
    yield from range(3000)
"""

CALLER = """
import asyncio, http.client, json, os, socket, urllib.parse, urllib.request, skep

def base(variable="MODEL"):
    return urllib.parse.urlsplit(os.environ[variable]).path.removesuffix("/unused")

def connect(variable="MODEL"):
    return http.client.HTTPConnection(urllib.parse.urlsplit(os.environ[variable]).netloc)

def ask(method, target, body=None, variable="MODEL", connection=None, **headers):
    connection = connection or connect(variable)
    connection.request(method, base(variable) + target, body, headers)
    response = connection.getresponse()
    return response.status, response.headers["x-model"], response.read()

def echo():
    return json.loads(ask("GET", "/")[2])[3]

def guesses():
    def status(path):
        connection = connect()
        connection.request("GET", path)
        return connection.getresponse().status
    return [status(path) for path in ("/", base()[:-1], base()[:-1] + "x/", base() + "0", base("SKEP_URL_WORDS"), base())]

def redirects():
    targets = "/moved?/x", "/a/b/moved?/x/y", "/a/moved?http://HOST/x/", "/a/moved?x", "?/bare"
    return [json.load(urllib.request.urlopen(os.environ["SKEP_URL_MODEL"] + target))[1] for target in targets]

def requests():
    kept, large = connect(), b"x" * (9 << 20)
    sent = [ask("PATCH", "/v1/a%20b?c=d", b"abc", connection=kept, **{"Skep-Caller": "user/root", "Skep_Caller": "user/root"}),
            ask("PUT", "/", large, connection=kept), ask("POST", "/", iter([large, b"y"]))]
    return {"sent": [json.loads(body) for _, _, body in sent], "tea": ask("GET", "/tea", connection=kept)[:2], "head": list(map(str, ask("HEAD", "/"))),
            "bytes": len(ask("GET", "/bytes?40")[2]), "plain": json.loads(ask("GET", "/", variable="SKEP_URL_WORDS")[2])["detail"]}

def websocket():
    with socket.create_connection(("127.0.0.1", connect().port)) as sock, sock.makefile("rb") as file:
        sock.sendall(b"GET " + base().encode() + b"/ HTTP/1.1\\r\\nHost: x\\r\\nConnection: upgrade\\r\\nUpgrade: websocket\\r\\nSec-WebSocket-Version: 13\\r\\n"
                     b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\\r\\n\\r\\n")
        status = list(iter(file.readline, b"\\r\\n"))[0].split()[1]
        sock.sendall(b"\\x82\\x83\\0\\0\\0\\0abc")
        return [status.decode(), file.read(5)[2:].decode()]

async def later():
    return [item async for item in skep.function("words").astream("all")]

def streams():
    words, seen = skep.function("words"), []
    try:
        seen.extend(words.stream("fail"))
    except skep.Failed as error:
        seen.append(str(error).split("\\n")[0])
    whole = [{"n": 1}, b"\\xff" * 100_000, *range(3000)]
    with words.stream("endless " + os.environ["SKEP_FUNCTION"]) as endless:
        first = [next(endless) for _ in range(4)][2:]
    return [list(words.stream("all")) == whole, asyncio.run(later()) == whole, seen[2:], first]

def tokens(name, variable="MODEL"):
    connection = connect(variable)
    try:
        connection.request("GET", f"{base(variable)}/tokens?{name}")
        yield from iter(connection.getresponse().readline, b"")
    finally:
        connection.close()

def app(environ, start):
    what, query = environ["PATH_INFO"][1:], environ["QUERY_STRING"]
    start("200 OK", [])
    if what == "tokens":
        return tokens(*query.split("&"))
    return [json.dumps(skep.function("square").call(3) if what == "square" else globals()[what]() if what else None).encode()]

def handle(what):
    return globals()[what]()

if __name__ == "__main__":
    import socketserver, wsgiref.simple_server as simple
    server = type("Server", (socketserver.ThreadingMixIn, simple.WSGIServer), {})
    simple.make_server("", int(os.environ["PORT"]), app, server).serve_forever()
"""

C_HANDLER = r"""
#include "skep_runner.h"
#include <stdio.h>

static int handle(struct skep_call *call)
{
    char text[512];
    FILE *curl = popen("curl -s $SKEP_URL_MODEL/c", "r");
    return skep_write(call, text, fread(text, 1, sizeof text, curl)) + pclose(curl);
}

int main(void)
{
    return skep_run(&(struct skep_runner){.handler = handle});
}
"""

SETTINGS = {"calls": "[model, words, square]", "env": "{MODEL: '$SKEP_URL_MODEL/unused'}", "resources": "{cpu: 100m, memory: 256Mi}"}
WEB = {"web": "{login: none}", "scaling": "{min: 1, max: 1, concurrency: 64}"}
REPOSITORY = pathlib.Path(__file__).resolve().parents[3]


def sha(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


class NestedCase(ClusterCase):
    AGENTS = 2

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.skep("setting", "set", "isolation.interval", "0s")
        cls.deploy_model()
        cls.cluster.deploy_python("words", WORDS, scaling="{max: 1, concurrency: 4}", resources="{cpu: 100m}")
        cls.cluster.deploy_python("square", "def handle(n): return n * n", scaling="{min: 1}", resources="{cpu: 100m}")
        cls.app = cls.deploy_app("app", runtime="python", handler="main.py:app")

    @classmethod
    def deploy_model(cls, name: str = "model") -> None:
        cls.cluster.deploy_files(name, {"main.py": MODEL}, runtime="python", handler="main.py:app", web="{}", timeout="10m",
                                 scaling="{min: 1, max: 1, concurrency: 64}", resources="{cpu: 100m, memory: 256Mi}")

    @classmethod
    def deploy_app(cls, name: str, **settings: str) -> Site:
        cls.cluster.deploy_files(name, {"main.py": CALLER}, timeout="10m", **{**SETTINGS, **WEB, **settings})
        return cls.site(name).wait_routed()

    @classmethod
    def site(cls, name: str) -> Site:
        return Site(cls.cluster, name)

    def get(self, site: Site, what: str) -> object:
        response = site.request("GET", f"/{what}")
        self.assertEqual(response.status, 200, response.body)
        return json.loads(response.body)

    def await_log(self, function: str, text: str) -> None:
        wait_for(lambda: text.encode() in self.cluster.skep("logs", function, check=False).stdout, f"{function} logs {text}")


class BaseUrls(NestedCase):
    GVISOR = True

    def remove_later(self, name: str) -> None:
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def assert_everything(self, name: str, run_in_it) -> None:
        large, caller = b"x" * (9 << 20), [f"function/{name}"]
        seen = run_in_it("requests")
        self.assertIn("words takes no HTTP requests", seen.pop("plain"))
        self.assertEqual(seen, {"sent": [["PATCH", "/v1/a b", "c=d", caller, sha(b"abc")], ["PUT", "/", "", caller, sha(large)],
                                         ["POST", "/", "", caller, sha(large + b"y")]],
                                "tea": [418, "yes"], "head": ["200", "yes", "b''"], "bytes": 40 << 20})
        self.assertEqual(run_in_it("websocket"), ["101", "cba"])
        self.await_log("model", "the socket is closed")
        self.assertEqual(run_in_it("streams"), [True, True, ["ValueError: as asked"], [0, 0]])
        self.await_log("words", f"endless {name} has ended")

    def test_from_a_web_handler(self) -> None:
        self.assert_everything("app", lambda what: self.get(self.app, what))

    def test_a_request_needs_the_secret_of_its_callee(self) -> None:
        self.assertEqual(self.get(self.app, "guesses"), [403, 403, 403, 403, 403, 200])

    def test_a_redirect_stays_below_the_secret(self) -> None:
        self.assertEqual(self.get(self.app, "redirects"), ["/x", "/x/y", "/x/", "/a/x", "/bare"])

    def test_from_a_server(self) -> None:
        self.remove_later("server")
        site = self.deploy_app("server", server="[/usr/bin/python3, main.py]")
        self.assert_everything("server", lambda what: self.get(site, what))

    def test_from_a_handler_that_does_not_read_its_channel(self) -> None:
        self.remove_later("plain")
        self.cluster.deploy_python("plain", CALLER, **SETTINGS)
        self.assert_everything("plain", lambda what: json.loads(self.cluster.call("plain", json.dumps(what))))

    def test_from_a_command_whose_leftovers_end(self) -> None:
        self.remove_later("command")
        script = 'pgrep -c sleep; setsid sleep 600 >/dev/null 2>&1 & curl -s "$1"; curl -s --unix-socket $SKEP_API_SOCKET -d 4 x/api/v1/functions/square/call'
        self.cluster.deploy_files("command", {"run.sh": script}, command="[sh, run.sh, '${SKEP_URL_MODEL}/x']", **SETTINGS)
        for _ in range(2):
            self.assertEqual(self.cluster.call("command").strip(), f'0\n["GET", "/x", "", ["function/command"], "{sha(b"")}"]16'.encode())

    def test_from_c(self) -> None:
        self.remove_later("native")
        program = os.path.join(self.cluster.folder, "native")
        library = next(pathlib.Path(self.cluster.programs).parent.rglob("libskep_runner.a"))
        built = run(["cc", "-x", "c", "-", "-x", "none", library, "-pthread", "-I", REPOSITORY / "agent/runners/c", "-o", program], input=C_HANDLER.encode())
        self.assertEqual(built.returncode, 0, built.stderr)
        folder = pathlib.Path(self.cluster.folder, "native-code")
        folder.mkdir()
        os.rename(program, folder / "native")
        (folder / "skep.yaml").write_text("name: native\nruntime: c\nhandler: native\ncalls: [model]\nresources: {cpu: 100m}\n")
        self.cluster.skep("deploy", folder)
        self.assertEqual(json.loads(self.cluster.call("native"))[1:4], ["/c", "", ["function/native"]])

    def assert_works_after_a_restore(self, name: str, **settings: str) -> None:
        self.remove_later(name)
        self.cluster.deploy_python(name, CALLER, snapshot="memory", scaling="{idle: 300ms}", **SETTINGS, **settings)

        def restored() -> object:
            wait_for(lambda: not self.cluster.ps(name), "the instance stops")
            answer = self.cluster.call_json(name, '"echo"')
            return answer["origin"] in ("restored", "standby") and json.loads(answer["output"])
        self.assertEqual(wait_for(restored, "a restored instance calls", 90), [f"function/{name}"])

    def test_from_a_memory_snapshot(self) -> None:
        self.assert_works_after_a_restore("restored")

    @unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
    def test_under_gvisor_cold_and_restored(self) -> None:
        self.assert_works_after_a_restore("guarded", isolation="gvisor")

    def test_each_request_ends_when_its_client_leaves(self) -> None:
        def read(number: int) -> bytes:
            with self.app.open("GET", f"/tokens?left{number}") as response:
                return response.readline() + response.readline()
        with concurrent.futures.ThreadPoolExecutor(50) as pool:
            self.assertEqual(set(pool.map(read, range(50))), {b"token\ntoken\n"})
        wait_for(lambda: self.cluster.skep("logs", "model").stdout.count(b"tokens left") == 50, "all requests have ended")

    def test_a_stream_from_another_namespace_ends_with_its_grant(self) -> None:
        self.cluster.skep("namespace", "create", "shop")
        folder = pathlib.Path(self.cluster.folder, "code", "model")
        self.cluster.skep("deploy", folder, "--in", "shop")
        self.remove_later("front")
        self.cluster.skep("access", "grant", "function.front", "invoker", "--in", "shop/model")
        binding = next(row["id"] for row in self.cluster.rows("access", "list") if row["user"] == "function.front")
        site = self.deploy_app("front", runtime="python", handler="main.py:app", calls="[shop/model]", env="{MODEL: $SKEP_URL_SHOP__MODEL}")
        self.assertEqual(self.get(site, "echo"), ["function/front"])
        with site.open("GET", "/tokens?granted") as response:
            self.assertEqual(response.readline(), b"token\n")
            self.cluster.skep("access", "revoke", binding)
            self.await_log("shop/model", "tokens granted have ended")


class Outages(NestedCase):
    SCHEDULERS = 3

    def tried(self) -> float:
        return self.cluster.metric("skep_calls_tried_total", self.cluster.elected())

    def test_streams_and_calls_outlast_all_schedulers(self) -> None:
        self.cluster.deploy_files("idle", {"main.py": CALLER}, runtime="python", handler="main.py:app", **SETTINGS, **WEB)
        idle = self.site("idle").wait_routed()  # It makes its first call during the outage.
        wait_for(lambda: self.get(self.app, "square") == 9 and self.tried() > 0, "the gateway routes")

        def is_routed() -> bool:
            before = self.tried()
            self.get(self.app, "echo")
            return wait_for(lambda: self.tried() - before, "a record") >= 2
        wait_for(is_routed, "nested calls pass the gateway")
        with self.app.open("GET", "/tokens?lasting") as response:
            self.assertEqual(response.readline(), b"token\n")
            self.cluster.transfer(self.cluster.followers()[0])
            self.assertEqual([response.readline() for _ in range(60)], [b"token\n"] * 60)
            for name in ("s1", "s2", "s3"):
                self.cluster.kill(name)
            self.assertEqual([response.readline() for _ in range(100)], [b"token\n"] * 100)
            self.assertEqual([self.get(site, what) for site in (self.app, idle) for what in ("echo", "square")], [["function/app"], 9, ["function/idle"], 9])
        for name in ("s1", "s2", "s3"):
            self.cluster.restart(name)
        self.await_log("model", "tokens lasting have ended")


class WithoutGateway(NestedCase):
    def test_the_leader_relays_everything(self) -> None:
        self.cluster.deploy_python("plain", CALLER, **SETTINGS)
        self.cluster.kill("w1")
        BaseUrls.assert_everything(self, "plain", lambda what: json.loads(self.cluster.call("plain", json.dumps(what))))


if __name__ == "__main__":
    unittest.main()
