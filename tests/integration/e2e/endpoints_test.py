"""Web endpoints with outside programs, Chromium and an ACME client, and across a change of the leader."""

import contextlib
import glob
import hashlib
import json
import os
import shutil
import socket
import ssl
import subprocess
import tempfile
import unittest
import urllib.request
from pathlib import Path

import browser
from browser import Browser
from cluster import BIN, COMMAND_SECONDS, FAILED, USAGE, free_ports, run, spawn, wait_for
from routes_test import RoutesCase

APP = '''
import email, hashlib
from fastapi import FastAPI, Request, WebSocket
from fastapi.responses import HTMLResponse, RedirectResponse, StreamingResponse

app = FastAPI()
PAGE = """<form method=post action=/upload enctype=multipart/form-data><input type=file name=file><button>Send</button></form>
<p id=cookies>%s</p><p id=events></p><p id=socket></p><script>
const stream = new EventSource("/events"), ws = new WebSocket(`ws://${location.host}/shout`);
stream.onmessage = (e) => { events.append(e.data + ";"); if (e.data === "last") stream.close(); };
ws.onopen = () => ws.send("quiet é");
ws.onmessage = (e) => socket.append(e.data);
</script>"""

@app.get("/")
def page(request: Request):
    return HTMLResponse(PAGE % sorted(request.cookies.items()))

@app.post("/upload")
async def upload(request: Request):
    form = email.message_from_bytes(f"content-type: {request.headers['content-type']}\\r\\n\\r\\n".encode() + await request.body())
    response = RedirectResponse(str(request.url_for("page")) + "?sent", 303)
    response.set_cookie("digest", hashlib.sha256(form.get_payload(0).get_payload(decode=True)).hexdigest())
    response.set_cookie("wide", "yes", domain="localhost")
    return response

@app.get("/events")
def events():
    return StreamingResponse((f"data: {word}\\n\\n" for word in ("first", "second", "last")), media_type="text/event-stream")

@app.websocket("/shout")
async def shout(socket: WebSocket):
    await socket.accept()
    async for text in socket.iter_text():
        await socket.send_text(text.upper())
'''
SETTINGS = {"runtime": "python", "handler": "app.py:app", "resources": "{cpu: 500m, memory: 256Mi}"}


@contextlib.contextmanager
def running(args, **options):
    with spawn(args, **{"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, **options}) as process:
        try:
            yield process
        finally:
            process.terminate()


@unittest.skipUnless(browser.installed(), "no Chromium")
class InChromium(RoutesCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        cls.url, cls.public = (
            cls.cluster.deploy_files(name, {"app.py": APP}, web=web, **SETTINGS).stdout.decode().partition("url: ")[2].split()[0]
            for name, web in (("app", "{}"), ("shop/open", "{login: none}")))
        cls.browser = Browser(str(cls.folder / "browser"))

    @classmethod
    def tearDownClass(cls):
        cls.browser.close()
        super().tearDownClass()

    def use(self, url):
        self.browser.open(url)
        self.browser.shows("#events", "first;second;last;")
        self.browser.shows("#socket", "QUIET É")
        (self.folder / "upload").write_bytes(content := bytes(range(32, 256)) * 10_000)
        self.browser.type("input", str(self.folder / "upload"))
        self.browser.click("button")
        self.browser.shows("#cookies", hashlib.sha256(content).hexdigest(), "wide")
        self.assertEqual(self.browser.script("return location.search"), "?sent")
        self.assertEqual(self.browser.complaints(), [])

    def test_the_printed_url_serves_a_whole_page(self):
        self.use(self.url)
        self.assertNotIn("skep_key", self.browser.text("#cookies") + self.browser.script("return document.cookie"))
        self.browser.open(self.public)
        self.browser.shows("#cookies", "[]")
        self.browser.shows("#socket", "QUIET É")

    def test_a_page_gets_neither_the_dashboards_token_nor_another_functions_login(self):
        self.browser.open(self.url)
        dashboard = f"https://localhost:{self.port}"
        self.browser.open(f"{dashboard}/#token={self.web['token']}")
        self.browser.shows("#pause", "Live")
        stored = "return JSON.stringify([{...sessionStorage}, {...localStorage}, document.cookie])"
        self.assertIn(self.web["token"], self.browser.script(stored))
        self.browser.open(f"https://open--shop.localhost:{self.port}/nothing")
        self.assertNotIn(self.web["token"], self.browser.script(stored))
        self.assertEqual(self.browser.script("return fetch(arguments[0]).then(() => 'read', () => 'refused')", f"{dashboard}/api/v1/openapi.json"),
                         "refused")
        self.assertIn("blocked by CORS policy", str(self.browser.complaints()))
        self.browser.open(self.public)
        opens = "return new Promise((done) => Object.assign(new WebSocket(arguments[0]), {onopen: () => done(true), onerror: () => done(false)}))"
        for url, wanted in ((self.public, True), (self.url, False)):
            self.assertEqual(self.browser.script(opens, "ws" + url.removeprefix("http").partition("?")[0] + "shout"), wanted)

    def test_the_dashboard_shows_the_url_and_the_requests(self):
        self.plain(self.url)
        self.browser.open(f"{self.web['url']}/#token={self.web['token']}")
        self.browser.shows("#pause", "Live")
        self.browser.script("location.hash = '#/functions/app'")
        self.browser.shows("main", "HTTP requests per second", "HTTP latency", self.url.partition("?")[0])
        self.assertEqual(self.browser.complaints(), [])

    def test_skep_run_serves_a_directory_and_follows_its_changes(self):
        home = tempfile.mkdtemp(dir=self.folder)
        code = Path(shutil.copytree(self.folder / "code/app", f"{home}/code"))
        environ = {**os.environ, "XDG_STATE_HOME": home, "HOME": home}
        command = [os.path.join(BIN, "skep"), "run", code, "--idle", "5s", "--port"]
        self.assertEqual(run([*command, "http"], env=environ).returncode, USAGE)
        with running([*command, 0, "--watch"], env=environ, stdout=subprocess.PIPE) as process:
            url = process.stdout.readline().decode().strip()
            self.use(url)
            self.assertEqual(self.plain(url, Host="rebound.test").status, 403)
            taken = run([*command, url.split(":")[2].strip("/")], env=environ)
            self.assertEqual(taken.returncode, FAILED, taken.stderr)
            self.assertIn(b"in use", taken.stderr)
            (code / "app.py").write_text(APP.replace("Send", "Submit"))
            wait_for(lambda: b"Submit" in self.plain(url).body, "the new code answers", COMMAND_SECONDS)
        wait_for(lambda: not glob.glob(f"{home}/skep/run/*"), "the cluster has gone by itself", COMMAND_SECONDS)


@unittest.skipUnless(shutil.which("pebble") and shutil.which("lego"), "no pebble or no lego")
class Acme(RoutesCase):
    def test_lego_obtains_and_renews_a_certificate(self):
        challenges, authority, management, dns, dns_management = free_ports(5)
        own, key = self.certificate("localhost")
        (self.folder / "pebble.json").write_text(json.dumps({"pebble": {
            "listenAddress": f"127.0.0.1:{authority}", "managementListenAddress": f"127.0.0.1:{management}",
            "certificate": str(own), "privateKey": str(key), "httpPort": challenges, "tlsPort": self.port}}))
        webroot, issued = self.folder / "acme", self.folder / "lego/certificates/www.shop.test"
        webroot.mkdir()
        self.configure(http=f"certificates: [{{certificate: {issued}.crt, key: {issued}.key}}], ",
                       more=f'acme: {{webroot: {webroot}, listen: "127.0.0.1:{challenges}"}}\n')
        self.cluster.skep("domain", "add", "www.shop.test", "--in", "shop")
        self.deploy("shop/site", "{login: none, hosts: [www.shop.test]}")
        self.enterContext(running(["pebble-challtestsrv", "-dns01", f"127.0.0.1:{dns}", "-management", f"127.0.0.1:{dns_management}",
                                   "-http01", "", "-https01", "", "-tlsalpn01", "", "-defaultIPv6", ""]))
        self.enterContext(running(["pebble", "-config", self.folder / "pebble.json", "-dnsserver", f"127.0.0.1:{dns}"],
                                  env={**os.environ, "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"},
                                  stderr=subprocess.DEVNULL))
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=own)))

        def root():
            with contextlib.suppress(OSError), opener.open(f"https://localhost:{management}/roots/0") as response:
                for port in (authority, dns_management):
                    socket.create_connection(("127.0.0.1", port)).close()
                return response.read()

        def served():
            context = ssl.create_default_context(cafile=self.folder / "root.crt")
            with context.wrap_socket(socket.create_connection(("127.0.0.1", self.port)), server_hostname="www.shop.test") as secured:
                return secured.getpeercert()["serialNumber"]

        def lego(*args):
            done = run(["lego", "--server", f"https://localhost:{authority}/dir", "--path", self.folder / "lego", "--email", "you@shop.test",
                        "--accept-tos", "--domains", "www.shop.test", "--http", "--http.webroot", webroot, *args],
                       env={"PATH": os.environ["PATH"], "LEGO_CA_CERTIFICATES": own})
            self.assertEqual(done.returncode, 0, done.stderr)

        (self.folder / "root.crt").write_bytes(wait_for(root, "pebble listens"))
        lego("run")
        self.assertEqual(self.shown("www.shop.test", self.folder / "root.crt").json["function"], "shop/site")
        first = served()
        lego("renew", "--days", 9999, "--no-random-sleep")
        wait_for(lambda: served() != first, "the renewed certificate")

        moved = self.plain(f"http://www.shop.test:{challenges}/a?b=c")
        self.assertEqual((moved.status, moved.headers["location"]), (308, f"https://www.shop.test:{self.port}/a?b=c"))
        (webroot / ".well-known/acme-challenge/link").symlink_to(key)
        self.assertEqual(self.plain(f"http://www.shop.test:{challenges}/.well-known/acme-challenge/link").status, 404)
        for source, kind in zip(self.certificate("www.shop.test", days=3), ("crt", "key")):
            shutil.copy(source, f"{issued}.{kind}")
        wait_for(lambda: f"{issued}.crt".encode() in self.cluster.skep("alerts", "-o", "json", check=False).stdout, "the alert names the file")


class Leaders(RoutesCase):
    SCHEDULERS = 3

    def test_routes_and_domains_follow_the_leader(self):
        chain, key = self.certificate("www.shop.test")
        self.cluster.skep("domain", "add", "www.shop.test", "--in", "shop", "--certificate", chain, "--key", key)
        self.deploy("shop/site", "{login: none, hosts: [www.shop.test]}")
        self.assertEqual(self.shown("www.shop.test", chain).status, 200)
        self.cluster.transfer(self.cluster.followers()[0])
        self.assertEqual(self.get("www.shop.test", trust=chain).status, 200)
        self.assertIn(b"url: http://later.localhost", self.deploy("later", "{login: none}").stdout)
        wait_for(lambda: self.get("later.localhost").status == 200, "a route of the second leader")
        self.cluster.kill(self.cluster.elected())
        self.cluster.elected()
        self.deploy("shop/site", "{hosts: [www.shop.test]}")
        self.assertIn(self.get("www.shop.test", trust=chain).status, (401, 403))  # 403: the leader refuses before the new route arrives.
        self.cluster.skep("function", "delete", "later", "--yes")
        wait_for(lambda: self.get("later.localhost").status == 404, "the route is gone")

        self.cluster.kill(self.cluster.elected())
        self.cluster.kill("w1")
        self.cluster.restart("w1")

        def status():
            with contextlib.suppress(OSError):  # A handshake for the domain itself waits for its certificate.
                return self.get("localhost", Host="www.shop.test").status

        self.assertEqual(wait_for(status, "skep-web listens"), 503)
