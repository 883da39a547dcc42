"""Single sign-on through skep-web: the dashboard, a web function's URL, and skep login URL."""

import json
import os
import re
import subprocess
import tempfile
import unittest
import urllib.parse
import urllib.request
from pathlib import Path

import browser
import identity_providers
from cluster import COMMAND_SECONDS, DENIED, DONE, USAGE, reserve_port, spawn, wait_for
from identity_providers import DefaultOidcProvider, Glewlwyd, OidcProvider, Session
from laptop import Laptop
from routes_test import RoutesCase
from web import Api

APP, OTHER, COOKIE = "app--shop.localhost", "other--shop.localhost", "__Host-skep-login"


class GatewayCase(RoutesCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        cls.url, cls.loopback, cls.ca = f"https://localhost:{cls.port}", reserve_port(), f"{cls.cluster.data}/ca/ca.crt"
        cls.redirects = f"{cls.url}/login", f"http://127.0.0.1:{cls.loopback}/login"
        cls.deploy("shop/app", "{}")

    def use(self, provider, *options):
        self.cluster.skep("sso", "unset", "--yes", check=False)
        self.cluster.skep("sso", "set", "--issuer", provider.issuer, "--client", "skep", "--port", self.loopback, "--url", self.url,
                          "--map", "devs=developer@shop", *options)
        wait_for(lambda: self.get(APP, Sec_Fetch_Dest="document").status == 303, "skep-web offers the login")

    def laptop(self):
        """A machine that knows no scheduler, and has no credential."""
        env = {name: value for name, value in self.cluster.environ.items() if name not in ("SKEP_URL", "SKEP_TOKEN")}
        return {**env, "SKEP_CONTEXTS": os.path.join(tempfile.mkdtemp(dir=self.folder), "contexts.yaml")}

    def log_in(self, env, sign_in):
        with spawn([os.path.join(self.cluster.programs, "skep"), "login", self.url, "--ca", self.ca, "--no-browser"], env=env, text=True,
                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            try:
                said = ""
                while (line := process.stdout.readline()) and not line.startswith("http"):
                    said += line
                self.assertTrue(line, said)
                sign_in(line.strip())
                said += process.stdout.read()
                return process.wait(), said
            finally:
                process.kill()


@unittest.skipUnless(browser.installed(), "no chromium")
class InChromium(GatewayCase):
    def setUp(self):
        self.chromium = browser.Browser(tempfile.mkdtemp(dir=self.folder))
        self.addCleanup(self.chromium.close)

    def logs_in_three_ways(self, user, first, again):
        b = self.chromium
        b.open(f"https://{APP}:{self.port}/deep/link?x=1")
        first()
        b.shows("body", "shop/app", "/deep/link")
        self.assertEqual(b.script("return location.search + document.cookie"), "?x=1")
        self.assertNotIn(COOKIE, b.text("body"))

        b.open(self.url)
        b.click("#sso")
        again()
        b.shows("body", user, "shop/app")

        def sign_in(url):
            b.open(url)
            again()
            b.shows("body", "You are logged in")

        env = self.laptop()
        code, said = self.log_in(env, sign_in)
        self.assertEqual(code, DONE, said)
        self.assertEqual(self.cluster.rows("whoami", env=env)[0]["user"], user)
        self.assertEqual(b.complaints(), [])

    @unittest.skipUnless(os.path.isdir(identity_providers.NODE_MODULES), "no oidc-provider")
    def test_oidc_provider_with_its_default_settings(self):
        provider, b = DefaultOidcProvider(self.folder / "defaults"), self.chromium
        self.addCleanup(provider.stop)
        provider.start(*self.redirects)
        self.use(provider, "--ca", provider.ca)
        self.logs_in_three_ways("ann", lambda: provider.click_through(b, "ann"), lambda: None)

        b.open(f"{self.url}/login?code=stolen&state={'0' * 64}")
        b.shows("[role=alert]", "this tab has not begun that login")
        b.open(f"{self.url}/#login=foreign.example,{'0' * 64},/")
        b.shows("[role=alert]", "not the host of a web function")

    @unittest.skipUnless(os.path.isdir(identity_providers.GLEWLWYD), "no glewlwyd")
    def test_glewlwyd(self):
        provider, b = Glewlwyd(self.folder / "glewlwyd"), self.chromium
        self.addCleanup(provider.stop)
        provider.start(*self.redirects)
        self.use(provider, "--groups-claim", "teams", "--name-claim", "login")
        self.logs_in_three_ways("test", lambda: provider.click_through(b), lambda: b.click("button", "Continue"))


@unittest.skipUnless(os.path.isdir(identity_providers.NODE_MODULES), "no oidc-provider")
class Credentials(GatewayCase):
    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        super().prepare()
        cls.deploy("shop/other", "{}")
        cls.provider = OidcProvider(cls.folder / "provider")
        cls.addClassCleanup(cls.provider.stop)
        cls.provider.start(*cls.redirects)
        cls.api = Api(cls.url, "", cls.ca)

    @classmethod
    def tearDownClass(cls):
        cls.provider.stop()
        super().tearDownClass()

    def setUp(self):
        self.use(self.provider, "--ca", self.provider.ca, "--strong", "phr")

    def test_python_alone_logs_in(self):
        for laptop, pastes in (Laptop(tempfile.mkdtemp(dir=self.folder)), False), (Laptop(tempfile.mkdtemp(dir=self.folder), like_windows=True), True):
            self.assertIn(b"python -m skep login", laptop.skep("get", "whoami", code=USAGE).stderr)
            self.assertIn(b"set --ca to", laptop.skep("login", self.url, code=USAGE).stderr)
            with laptop.start("login", self.url, "--ca", self.ca, "--no-browser", stdin=subprocess.PIPE) as process:
                self.addCleanup(process.kill)
                back = self.provider.sign_in(next(line for line in process.stderr if line.startswith(b"http")).decode().strip(), "pia", "devs", "phr")
                if not pastes:
                    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(back).close()
                out, said = process.communicate(back.encode() + b"\r\n" if pastes else b"", COMMAND_SECONDS)
            self.assertIn(b"logged in as pia", out, said)
            self.assertEqual([row["name"] for row in json.loads(laptop.skep("get", "functions").stdout)], ["shop/app", "shop/other"])

    def exchange(self, user, acr="phr", between=lambda: None, **page):
        """Returns the answer to the second request of a browser's login."""
        begun = self.api.ok("POST", "/logins", {"redirect": "dashboard"}, token="")
        back = urllib.parse.urlsplit(self.provider.sign_in(begun["url"], user, "devs", acr))
        between()
        self.last = {"redirect": "dashboard", "code": urllib.parse.parse_qs(back.query)["code"][0], "verifier": begun["verifier"], **page}
        return self.api.ask("POST", "/api/v1/logins/token", self.last, token="")

    def page_cookie(self, user):
        sent = self.get(APP, "/start", Sec_Fetch_Dest="document")
        host, proof, _ = sent.headers["Location"].partition("#login=")[2].split(",")
        made = self.exchange(user, host=host, proof=proof).json
        self.assertNotIn("token", made)
        ticket = urllib.parse.urlsplit(made["url"])
        path = f"{ticket.path}?{ticket.query}&to=//foreign.example/"
        self.assertEqual(self.get(APP, path).status, 400)
        back = self.get(APP, path, Cookie=sent.headers["Set-Cookie"].partition(";")[0])
        self.assertEqual(urllib.parse.urlsplit(back.headers["Location"]).hostname, APP)
        return back.headers["Set-Cookie"].partition(";")[0]

    def test_a_pages_cookie_works_only_at_its_host_and_ends_with_the_right(self):
        cookie = self.page_cookie("bea")
        self.assertEqual(self.get(APP, "/?skep-password", Sec_Fetch_Dest="document").status, 401)
        self.assertNotIn(COOKIE, json.dumps(self.get(APP, Cookie=cookie).json["headers"]))
        self.assertEqual(self.get(OTHER, Cookie=cookie).status, 401)
        self.assertEqual(self.get(APP, Cookie=cookie, method="POST", Origin="https://foreign.example").status, 403)
        for part in (value := cookie.partition("=")[2], *("skep_" + half for half in value.split("."))):
            self.assertEqual(self.api.ask("GET", "/api/v1/functions", token=part).status, 401)
        self.cluster.skep("user", "suspend", "bea")
        wait_for(lambda: self.get(APP, Cookie=cookie).status == 404, "the function is hidden from the suspended user")

    def test_the_rules_of_a_login_hold_at_the_gateway(self):
        weak = self.exchange("cyd", acr="pwd")
        self.assertIn(b"weaker than demanded", weak.body)
        token = self.exchange("cyd", between=lambda: self.cluster.transfer(self.cluster.followers()[0])).json["token"]
        self.assertEqual(self.get(APP, token=token).status, 200)
        self.assertGreaterEqual(self.api.ask("POST", "/api/v1/logins/token", self.last, token="").status, 400)
        for body, headers, status in (({}, {"Origin": "https://foreign.example"}, 403), ({"redirect": "https://foreign.example"}, {}, 400),
                                      ({"host": "foreign.example"}, {}, 400), ({"host": "localhost"}, {}, 400)):
            self.assertEqual(self.api.ask("POST", "/api/v1/logins", body, token="", **headers).status, status, body)
        self.cluster.skep("sso", "set", "--strong", "phrh")
        self.assertEqual(self.api.ask("GET", "/api/v1/functions", token=token).status, 401)

    def test_a_person_deploys_by_url_and_the_audit_log_names_the_person(self):
        env = self.laptop()
        saved = Path(env["SKEP_CONTEXTS"]).with_name("web.json")
        saved.write_text(json.dumps({"url": self.url, "token": "skep_of_a_program"}))
        code, said = self.log_in(env, lambda url: Session().send(self.provider.sign_in(url, "dan", "devs")))
        self.assertEqual(code, DONE, said)
        self.assertIn("skep_of_a_program", Path(re.search(r"was saved is in (.*)", said)[1]).read_text())
        (self.folder / "code/shop/other/more.py").write_text("")
        self.cluster.skep("deploy", self.folder / "code/shop/other", env=env)
        wait_for(lambda: "user/dan" in [row["who"] for row in self.cluster.rows("audit", "list", "--action", "function.deploy")], "dan's record")
        self.fails(DENIED, "node", "list", env=env, says="dan lacks")
        token = json.loads(saved.read_text())["token"]
        self.cluster.skep("logout", env=env)
        self.assertEqual(self.api.ask("GET", "/api/v1/functions", token=token).status, 401)

    def test_no_function_gets_the_host_of_the_logins(self):
        self.cluster.skep("sso", "set", "--url", f"https://{OTHER}:{self.port}")
        wait_for(lambda: b"<!doctype html>" in self.get(OTHER, "/login").body.lower(), "the dashboard has that host")
        self.assertEqual(self.get(OTHER, "/login").headers["Strict-Transport-Security"], "max-age=31536000")

    def test_a_developer_with_a_certificate_opens_their_own_app(self):
        token = self.cluster.skep("token", "personal", *self.user("eve", "developer@shop")).stdout.decode().strip()
        self.assertEqual(self.get(APP, token=token).status, 200)
        self.cluster.skep("user", "remove", "eve", "--yes")
        wait_for(lambda: self.get(APP, token=token).status == 401, "the token has ended")
