"""Two real OpenID Connect providers on loopback, which deploy/install-deps.sh --trust installs.

sign_in(url, ...) does what a user does in a browser, and returns the address of the last redirect, which leads to skep login.
"""

import glob
import json
import os
import shutil
import socket
import sqlite3
import ssl
import urllib.error
import urllib.parse
import urllib.request
from contextlib import closing

from cluster import reserve_port, run, spawn, wait_for

NODE_MODULES = "/var/cache/skep-oidc-provider/node_modules"
GLEWLWYD = "/var/cache/skep-glewlwyd"
START_SECONDS = 60


class _NoRedirect(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


class Session:
    """An HTTP client with cookies, which follows no redirect."""

    def __init__(self, ca=None):
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(), _NoRedirect,
                                                  urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=ca)))

    def send(self, url, value=None, method=None):
        """Returns the redirect's address, or else the body."""
        body = None if value is None else json.dumps(value).encode()
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"} if body else {}, method=method)
        try:
            response = self.opener.open(request, timeout=START_SECONDS)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            assert response.status < 400, f"{url}: {response.status} {response.read()[:500]}"
            return urllib.parse.urljoin(url, response.headers["Location"]) if "Location" in response.headers else response.read().decode()


class _Provider:
    def __init__(self, folder, address="127.0.0.1"):
        os.makedirs(folder)
        self.folder, self.address, self.port, self.process = folder, address, reserve_port(), None

    def _run(self, command):
        path = os.path.join(self.folder, "log")
        with open(path, "wb") as log:
            self.process = spawn(command, stdout=log, stderr=log, cwd=self.folder, env={**os.environ, "ADDRESS": self.address})

        def started():
            with open(path, encoding="utf-8") as f:
                assert self.process.poll() is None, f.read()
            with socket.socket() as probe:
                return probe.connect_ex((self.address, self.port)) == 0

        wait_for(started, "the provider listens", START_SECONDS)

    def _openssl(self, *args):
        assert run(["openssl", *args], cwd=self.folder).returncode == 0

    def stop(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()


class OidcProvider(_Provider):
    """npm's oidc-provider, by HTTPS with a private CA."""

    SCRIPT = "oidc_provider.mjs"

    def __init__(self, folder, address="127.0.0.1"):
        super().__init__(folder, address)
        self.issuer, self.ca = f"https://{address}:{self.port}", os.path.join(folder, "cert.pem")
        self._openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", "key.pem", "-out", "cert.pem",
                      "-subj", "/CN=provider", "-addext", f"subjectAltName=IP:{address}")

    def start(self, *redirect_uris):
        self._run(["node", os.path.join(os.path.dirname(__file__), self.SCRIPT), NODE_MODULES, self.port, "cert.pem", "key.pem", *redirect_uris])

    def spoil(self, **how):
        Session(self.ca).send(f"{self.issuer}/spoil", how)

    def sign_in(self, url, user, groups="sre", acr="phr", **more):
        session = Session(self.ca)
        form = session.send(url)
        return session.send(session.send(f"{form}?{urllib.parse.urlencode(dict(user=user, groups=groups, acr=acr, **more))}"))


class DefaultOidcProvider(OidcProvider):
    """oidc-provider with its default settings and its own login pages, which accept any password. Each user is in the group devs."""

    SCRIPT = "oidc_provider_defaults.mjs"

    def click_through(self, chromium, user):
        chromium.type("[name=login]", user)
        chromium.type("[name=password]", "any")
        chromium.click("button", "Sign-in")
        chromium.click("button", "Continue")


class Glewlwyd(_Provider):
    """Debian's glewlwyd, by HTTP. Its one user has a password, an email address and two groups."""

    USER = {"username": "test", "password": "test-test"}

    def start(self, *redirect_uris):
        origin = f"http://127.0.0.1:{self.port}"
        self.api, self.issuer = f"{origin}/api", f"{origin}/api/oidc"
        with open(f"{GLEWLWYD}/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3", encoding="utf-8") as schema, \
                closing(sqlite3.connect(os.path.join(self.folder, "state.db"))) as database:
            database.executescript(schema.read())
        os.mkdir(os.path.join(self.folder, "empty"))
        (modules,) = [os.path.dirname(path) for path in glob.glob(f"{GLEWLWYD}/usr/lib/**/glewlwyd/plugin", recursive=True)]
        self._copy_pages(origin)
        texts = {"static_files_path": "pages/", "bind_address": "127.0.0.1", "external_url": origin, "login_url": "login.html", "api_prefix": "api",
                 "log_mode": "console",
                 "session_key": "session", "admin_scope": "g_admin", "profile_scope": "g_profile", "hash_algorithm": "SHA512",
                 "user_module_path": f"{modules}/user", "user_middleware_module_path": "empty", "client_module_path": f"{modules}/client",
                 "user_auth_scheme_module_path": f"{modules}/scheme", "plugin_module_path": f"{modules}/plugin"}
        with open(os.path.join(self.folder, "config"), "w", encoding="utf-8") as f:
            f.write(f'port={self.port}\ncookie_secure=0\ndatabase={{type="sqlite3"; path="state.db";}};\n')
            types = {".html": "text/html", ".js": "application/javascript", ".css": "text/css", ".json": "application/json"}
            f.write("static_files_mime_types=(%s)\n" % ",".join(f'{{extension="{end}"; mime_type="{kind}";}}' for end, kind in types.items()))
            f.writelines(f'{key}="{value}"\n' for key, value in texts.items())
        self._run([f"{GLEWLWYD}/usr/bin/glewlwyd", "-c", "config"])
        self._configure(redirect_uris)

    def _copy_pages(self, origin):
        """glewlwyd serves no link that leaves its directory."""
        share, pages = f"{GLEWLWYD}/usr/share/glewlwyd", os.path.join(self.folder, "pages")
        shutil.copytree(f"{share}/webapp", pages, ignore=lambda at, names: [name for name in names if not os.path.exists(f"{at}/{name}")])
        with open(f"{share}/templates/config.json", encoding="utf-8") as template, open(f"{pages}/config.json", "w", encoding="utf-8") as f:
            json.dump({**json.load(template), "GlewlwydUrl": f"{origin}/"}, f)

    def _key_pair(self):
        self._openssl("genrsa", "-out", "key", "2048")
        self._openssl("rsa", "-in", "key", "-pubout", "-out", "cert")
        for name in ("key", "cert"):
            with open(os.path.join(self.folder, name), encoding="ascii") as f:
                yield name, f.read()

    def _configure(self, redirect_uris):
        admin = Session()
        admin.send(f"{self.api}/auth/", {"username": "admin", "password": "password"})  # The documented account of a new database.
        users = json.loads(admin.send(f"{self.api}/mod/user/database"))
        users["parameters"]["data-format"]["teams"] = {"multiple": True, "read": True, "write": True}
        admin.send(f"{self.api}/mod/user/database", users, "PUT")
        admin.send(f"{self.api}/mod/user/database/reset", method="PUT")
        flows = {"code": True, "id-token": True, "refresh": True, "token": False, "none": False, "password": False, "client": False}
        admin.send(f"{self.api}/mod/plugin/", {"module": "oidc", "name": "oidc", "parameters": {
            **dict(self._key_pair()), **{f"auth-type-{flow}-enabled": enabled for flow, enabled in flows.items()},
            "iss": self.issuer, "jwt-type": "rsa", "jwt-key-size": "256", "jwks-show": True, "pkce-allowed": True, "allow-non-oidc": False,
            "access-token-duration": 3600, "refresh-token-duration": 3600, "code-duration": 600, "subject-type": "public", "email-claim": "mandatory",
            "claims": [{"name": "teams", "user-property": "teams", "type": "string", "mandatory": True},
                       {"name": "login", "user-property": "username", "type": "string", "mandatory": True}]}})
        admin.send(f"{self.api}/user/", {**self.USER, "email": "Test@example.com", "teams": ["sre", "devs"], "scope": ["openid", "g_profile"],
                                         "enabled": True})
        admin.send(f"{self.api}/client/", {"client_id": "skep", "redirect_uri": list(redirect_uris), "authorization_type": ["code"], "scope": [],
                                           "confidential": False, "enabled": True})

    def sign_in(self, url):
        session = Session()
        session.send(f"{self.api}/auth/", self.USER)
        session.send(f"{self.api}/auth/grant/skep", {"scope": "openid"}, "PUT")
        return session.send(f"{url}&g_continue")

    def click_through(self, chromium):
        chromium.type("#username", self.USER["username"])
        chromium.type("#password", self.USER["password"])
        chromium.click("#loginbut")
        chromium.click("button", "Continue")
