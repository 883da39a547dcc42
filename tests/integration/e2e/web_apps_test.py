"""Unchanged web apps and servers as functions: cold and from memory snapshots, in cells and under gVisor."""

import http.client
import json
import os
import pathlib
import shutil

from architecture import OCI_ARCHITECTURE
from cluster import FAILED, ClusterCase, run, wait_for
from image_archives import docker_entry, sha, write_archive
from image_test import libraries, tar_of
from web_apps import EXAMPLE, Site

EXPRESS_MODULES = "/var/cache/skep-express/node_modules"
UVICORN = "[/usr/bin/python3, -m, uvicorn, 'app:app', --port, $PORT]"

EXAMPLE += """
from fastapi import Request
@app.post("/size")
async def size(request: Request):
    return len(await request.body())
"""

# A program for Debian's Python, which has the module websockets.
SHOUT = """
import asyncio, sys, websockets
async def main(host, port):
    async with websockets.connect(f"ws://{host}/shout", host="127.0.0.1", port=int(port), open_timeout=None, close_timeout=60) as socket:
        for text in ("hello", "x" * 500_000):
            await socket.send(text)
            print(await socket.recv() == text.upper())
    print(socket.close_code)
asyncio.run(main(*sys.argv[1:]))
"""

LIFESPAN = EXAMPLE + """
import os
@app.on_event("startup")
def startup():
    app.state.started = os.urandom(8).hex()
@app.on_event("shutdown")
def shutdown():
    print("the lifespan has ended")
@app.get("/started")
def started():
    return app.state.started
"""

FLASK = """
import flask
app = flask.Flask(__name__)
@app.route("/", methods=["GET", "POST"])
def root():
    return {"got": flask.request.get_json(silent=True), "url": flask.request.url}
@app.post("/upload")
def upload():
    response = flask.redirect("/", 303)
    response.set_cookie("size", str(len(flask.request.files["file"].read())))
    return response
"""

SIZES = {
    "plain": """
from typing import BinaryIO
def app(payload: BinaryIO):
    return len(payload.read())
""",
    "wsgi": """
def app(environ, start_response):
    start_response("200 OK", [])
    return [b"%d" % len(environ["wsgi.input"].read())]
""",
    "asgi": """
from starlette.requests import Request
from starlette.responses import JSONResponse
async def app(scope, receive, send):
    await JSONResponse(len(await Request(scope, receive).body()))(scope, receive, send)
""",
}

EXPRESS = """
const app = require("express")(), crypto = require("crypto");
crypto.randomBytes(1), crypto.randomUUID(), Math.random();
app.get("/", (_, response) => response.json([crypto.randomBytes(8).toString("hex"), crypto.randomUUID(), Math.random()]));
app.get("/crash", (_, response) => response.write("half", () => process.exit(5)));
app.listen(process.env.PORT);
"""

CRASHING = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\nhalf")
        if self.path == "/crash":
            os._exit(5)
http.server.HTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"""


class WebApps(ClusterCase):
    SCHEDULERS, AGENTS, GVISOR = 1, 1, True

    def deploy(self, name, files, **settings):
        self.cluster.deploy_files(name, files, **{"web": "{login: none}", "resources": "{cpu: 1}", "scaling": "{idle: 1s}", **settings})
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        return Site(self.cluster, name).wait_routed()

    def log(self, name):
        return self.cluster.skep("logs", name, check=False).stdout

    def restored(self, name):
        """The output of `GET /` from a new instance of the function's snapshot."""
        def offered():
            states = [row["state"] for row in self.cluster.rows("snapshot", "list", name)]
            self.assertFalse({"refused", "quarantined"} & set(states), self.cluster.skep("snapshot", "why", name).stdout)
            return "offered" in states

        wait_for(offered, f"{name} has a snapshot", 120)
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance")
        answer = self.cluster.call_json(name)
        self.assertIn(answer["origin"], ("restored", "standby"), answer)
        self.origin = answer["origin"]
        return answer["output"]

    def resume_from_standby(self, name):
        """A standby instance gets its first frames long after the restore."""
        wait_for(lambda: self.restored(name) and self.origin == "standby", f"{name} starts from a standby instance", 120)

    def check_example(self, site):
        self.assertEqual(json.loads(site.request("GET", "/?name=Ada").body), {"greeting": "hello, Ada"})
        self.assertEqual(site.request("GET", "/count?to=x").status, 422)
        self.assertEqual(site.request("GET", "/count?to=2").body, b"data: 1\n\ndata: 2\n\n")
        with site.open("GET", "/count?to=1000000") as endless:
            self.assertEqual(endless.readline(), b"data: 1\n")
        self.assertEqual(site.request("POST", "/size", bytes(5 << 20)).body, b"5242880")
        shouted = run(["/usr/bin/python3", "-c", SHOUT, site.host, str(site.port)])
        self.assertEqual(shouted.stdout, b"True\nTrue\n1000\n", shouted.stderr.decode())

    def test_fastapi_has_its_lifespan_in_the_snapshot(self):
        site = self.deploy("fast", {"app.py": LIFESPAN}, runtime="python", handler="app.py:app", snapshot="memory")
        self.check_example(site)
        starts = set()
        for _ in range(2):
            self.assertEqual(json.loads(self.restored("fast")), {"greeting": "hello, world"})
            starts.add(site.request("GET", "/started").body)
        self.assertEqual(len(starts), 1)
        self.check_example(site)
        wait_for(lambda: b"the lifespan has ended" in self.log("fast"), "the lifespan ends")
        self.fails(FAILED, "call", "fast", "--data", "{}", says="HTTP status 405; a call is POST /")

    def test_unchanged_applications_work_under_a_path(self) -> None:
        settings = {"runtime": "python", "handler": "app.py:app", "env": "{SCRIPT_NAME: /api}"}
        site = self.deploy("fast-mounted", {"app.py": LIFESPAN}, **settings)
        self.assertEqual(json.loads(site.request("GET", "/api/?name=Ada").body), {"greeting": "hello, Ada"})
        self.assertIn(b"'/api/openapi.json'", site.request("GET", "/api/docs").body)
        site = self.deploy("flask-mounted", {"app.py": FLASK}, **settings)
        self.assertRegex(json.loads(site.request("GET", "/api/").body)["url"], "/api/$")

    def test_a_large_input_of_a_spawn_is_the_body_of_a_request(self):
        path = os.path.join(self.cluster.folder, "large")
        pathlib.Path(path).write_bytes(bytes(5 << 20))
        for name, source in SIZES.items():
            self.deploy(name, {"app.py": source}, runtime="python", handler="app.py:app")
            spawned = self.cluster.skep("spawn", name, "--file", path).stdout.decode().strip()
            self.assertEqual(int(self.cluster.skep("result", spawned, "--wait").stdout), 5 << 20, name)

    def test_uvicorn_comes_back_from_a_snapshot(self):
        site = self.deploy("uvicorn", {"app.py": EXAMPLE}, server=UVICORN, snapshot="memory")
        self.check_example(site)
        self.restored("uvicorn")
        self.check_example(site)
        wait_for(lambda: b"Application shutdown complete" in self.log("uvicorn"), "uvicorn gets SIGTERM")

    def test_uvicorn_under_gvisor(self):
        """Debian 12's runsc saves no TCP listener that epoll watches."""
        server = UVICORN.replace("--port, $PORT", "--uds, $SKEP_SOCKET")
        site = self.deploy("guarded", {"app.py": EXAMPLE}, server=server, snapshot="memory", isolation="gvisor", resources="{cpu: 1, memory: 512Mi}")
        self.check_example(site)
        self.resume_from_standby("guarded")
        self.check_example(site)

    def test_fastapi_under_gvisor(self):
        site = self.deploy("shielded", {"app.py": EXAMPLE}, runtime="python", handler="app.py:app", snapshot="memory", isolation="gvisor",
                           resources="{cpu: 1, memory: 512Mi}")
        self.resume_from_standby("shielded")
        self.check_example(site)

    def test_flask(self):
        site = self.deploy("flask", {"app.py": FLASK}, runtime="python", handler="app.py:app", snapshot="memory")
        self.restored("flask")
        form = b'--b\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\n' + bytes(1 << 20) + b"\r\n--b--\r\n"
        response = site.request("POST", "/upload", form, content_type="multipart/form-data; boundary=b")
        self.assertEqual((response.status, response.headers["location"], response.headers["set-cookie"]), (303, "/", "size=1048576; Path=/"))
        self.assertEqual(json.loads(site.request("GET", "/?a=b").body)["url"], f"http://{site.host}/?a=b")
        spawned = self.cluster.skep("spawn", "flask", "--data", "[1]").stdout.decode().strip()
        self.assertEqual(json.loads(self.cluster.skep("result", spawned, "--wait").stdout)["got"], [1])

    def test_express_draws_its_own_random_numbers_in_each_instance(self):
        files = {"app.js": EXPRESS}
        folder = os.path.join(self.cluster.folder, "express")
        shutil.copytree(EXPRESS_MODULES, f"{folder}/node_modules", symlinks=True)
        files["skep.yaml"] = "name: express\nserver: [node, app.js]\nweb: {login: none}\nsnapshot: memory\nafter_restore: [true]\nscaling: {idle: 1s}\n"
        for name, text in files.items():
            with open(f"{folder}/{name}", "w", encoding="utf-8") as f:
                f.write(text)
        self.cluster.skep("deploy", folder)
        self.addCleanup(self.cluster.skep, "function", "delete", "express", "--yes")
        site = Site(self.cluster, "express").wait_routed()
        self.assertEqual(len({value for _ in range(2) for value in json.loads(self.restored("express"))}), 6)
        self.assert_breaks(site, "/crash")

    def assert_breaks(self, site, target):
        try:
            self.assertEqual(site.request("GET", target).status, 502)
        except (http.client.IncompleteRead, ConnectionError):
            pass

    def test_a_server_that_dies_in_a_response_without_a_length_is_an_error(self):
        for isolation in ("cell", "gvisor"):
            site = self.deploy(isolation, {"app.py": CRASHING}, server="[/usr/bin/python3, app.py]", isolation=isolation)
            self.assertEqual({site.request("GET", "/").body for _ in range(20)}, {b"half"})
            self.assert_breaks(site, "/crash")
            wait_for(lambda: b"the server exited with code 5" in self.log(isolation), "the log says why")
            site.wait_routed()

    def test_a_file_server_on_all_addresses(self):
        large = os.urandom(6 << 20)
        site = self.deploy("files", {"large": large, "index.html": "hello"}, server="[/usr/bin/python3, -m, http.server, $PORT]", snapshot="memory")
        self.assertEqual(self.restored("files"), "hello")
        self.assertEqual(site.request("GET", "/large").body, large)
        self.assertEqual(site.request("HEAD", "/large").headers["content-length"], str(len(large)))

    def test_a_server_on_another_port_is_told_so(self):
        self.cluster.deploy_files("astray", {}, server="[/usr/bin/python3, -m, http.server, '3000']")
        self.addCleanup(self.cluster.skep, "function", "delete", "astray", "--yes")
        self.cluster.skep("spawn", "astray")
        self.addCleanup(self.cluster.skep, "cancel", "--function", "astray")
        wait_for(lambda: b'set env: {PORT: "3000"}' in self.log("astray"), "the log has the advice")

    def import_image(self, name, **config):
        busybox = shutil.which("busybox")
        files = {path.lstrip("/"): (pathlib.Path(path).read_bytes(), 0o755) for path in (busybox, *libraries(busybox))}
        layer = tar_of({**files, "srv/index.html": (b"from the image", 0o644)})
        text = json.dumps({"architecture": OCI_ARCHITECTURE, "os": "linux", "config": config,
                           "rootfs": {"type": "layers", "diff_ids": [f"sha256:{sha(layer)}"]}})
        manifest = json.dumps([docker_entry("config.json", ["layer.tar"], "x:1")])
        path = os.path.join(self.cluster.folder, f"{name}.tar")
        write_archive(path, {"config.json": text.encode(), "layer.tar": layer, "manifest.json": manifest.encode()})
        self.cluster.skep("image", "import", name, path)

    def test_an_image_runs_its_own_entry_point(self):
        self.import_image("httpd", Entrypoint=[shutil.which("busybox"), "httpd"], Cmd=["-f"], WorkingDir="/srv", Env=["PORT=80"])
        self.assertEqual(self.deploy("httpd", {}, image="httpd").request("GET", "/").body, b"from the image")
        self.import_image("bare")
        refused = self.cluster.deploy_files("bare", {}, check=False, image="bare", web="{}")
        self.assertIn(b"image bare has neither ENTRYPOINT nor CMD", refused.stderr)
