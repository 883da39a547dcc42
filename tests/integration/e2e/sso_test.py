"""skep login against two real identity providers."""

import functools
import json
import os
import socket
import subprocess
import time
import unittest
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait

import browser
import identity_providers
from cluster import DENIED, DONE, UNKNOWN, UNREACHABLE, USAGE, ClusterCase, reserve_port, spawn, wait_for
from identity_providers import Glewlwyd, OidcProvider, Session


class LoginCase(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.port = reserve_port()
        cls.ca = f"{cls.cluster.data}/ca/ca.crt"

    def machine(self, name):
        """The environment of a machine without contexts."""
        return {**self.cluster.environ, "SKEP_CONTEXTS": os.path.join(self.cluster.folder, self.id(), name, "contexts.yaml")}

    def first(self):
        return "--address", self.cluster.address("s1"), "--ca", self.ca

    def login(self, env, sign_in, *args, paste=False):
        """Returns the exit code and all that skep login printed. sign_in takes the printed address."""
        args = args or (() if os.path.exists(env["SKEP_CONTEXTS"]) else self.first())
        with spawn([os.path.join(self.cluster.programs, "skep"), "login", "--no-browser", *args], env=env, text=True,
                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            try:
                said = ""
                while (line := process.stdout.readline()) and not line.startswith("http"):
                    said += line
                redirect = sign_in(line.strip()) if line else None
                if redirect and paste:
                    process.stdin.write(f"not an address\n{redirect}\n")
                elif redirect:
                    Session().send(redirect)
                process.stdin.close()
                said += process.stdout.read()
                return process.wait(), said
            finally:
                process.kill()

    def logs_in(self, env, sign_in, *args, **options):
        code, said = self.login(env, sign_in, *args, **options)
        self.assertEqual(code, DONE, said)
        return self.cluster.rows("whoami", env=env)[0]

    def refused(self, sign_in, says, code=DENIED):
        env = self.machine("refused")
        outcome, said = self.login(env, sign_in)
        self.assertRegex(said, says)
        self.assertEqual(outcome, code, said)
        self.assertFalse(os.path.exists(env["SKEP_CONTEXTS"]))

    def audited(self, name):
        return [row for row in self.cluster.rows("audit", "list", "--action", "login") if row["object"] == name]


@unittest.skipUnless(os.path.isdir(identity_providers.NODE_MODULES), "no oidc-provider")
class OidcProviderTest(LoginCase):
    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        super().prepare()
        cls.provider = OidcProvider(os.path.join(cls.cluster.folder, "provider"))
        cls.addClassCleanup(cls.provider.stop)
        cls.provider.start()
        cls.cluster.skep("namespace", "create", "shop")
        cls.cluster.deploy_python("shop/echo", "def handle(payload):\n    print('echoed', flush=True)\n    return payload\n")

    @classmethod
    def tearDownClass(cls):
        cls.provider.stop()
        super().tearDownClass()

    def setUp(self):
        self.cluster.skep("sso", "set", "--issuer", self.provider.issuer, "--client", "skep", "--ca", self.provider.ca, "--port", self.port,
                          "--strong", "phr", "--max-age", "1h", "--valid", "", "--client-secret-file", "", "--strength-claim", "",
                          "--map", "sre=operator@cluster", "--map", "Shop Devs=owner@shop")

    def account(self, user, **fields):
        return functools.partial(self.provider.sign_in, user=user, **fields)

    def test_a_login_has_the_roles_of_its_groups(self):
        env = self.machine("laptop")
        me = self.logs_in(env, self.account("alice", groups="Shop Devs,unmapped"))
        self.assertEqual((me["user"], me["roles"], me["login_strength"]), ("alice", "owner@shop", "acr:phr;amr:hwk,user"))
        self.assertIn(b"hello", self.cluster.call("shop/echo", '"hello"', env=env))
        self.fails(DENIED, "node", "list", env=env, says="alice lacks cluster.read")
        self.cluster.skep("token", "create", "ci", "--role", "invoker", "--in", "shop", env=env)
        self.assertIn("alice", [row["user"] for row in self.cluster.rows("access", "who", "log.read", "shop") if "group" in row])
        self.assertEqual({row["scope"] for row in self.cluster.rows("sso", "groups", "--in", "shop")}, {"shop"})
        self.assertEqual(self.cluster.rows("sso", "groups", "--in", "default"), [])
        self.assertIn(b"through group.shop-devs--", self.cluster.skep("access", "can", "alice", "log.read", "shop").stdout)
        self.assertIn("strength=acr:phr;amr:hwk,user", wait_for(lambda: self.audited("alice"), "the login's record")[0]["detail"])
        self.fails(DENIED, "ca", "renew", env=env, says="only from skep login")
        self.fails(DENIED, "ca", "token", "--role", "user", "--name", "alice", says="only from skep login")

        other = self.machine("desktop")
        self.assertEqual(self.logs_in(other, self.account("renamed", sub="id-alice"), paste=True)["user"], "alice")
        self.assertEqual(self.cluster.rows("whoami", env=env)[0]["roles"], "operator@cluster")
        self.cluster.skep("logout", "--all", env=other)
        self.fails(DENIED, "whoami", env=other, says="not logged in; run skep login")
        self.fails(DENIED, "whoami", env=env, says="not from a current login")

    @unittest.skipUnless(browser.installed(), "no chromium")
    def test_a_browser_logs_in_and_opens_the_dashboard(self):
        chromium = browser.Browser(os.path.join(self.cluster.folder, "browser"))
        self.addCleanup(chromium.close)

        def sign_in(url):
            chromium.open(url)
            for name, value in (("user", "carol"), ("groups", "Shop Devs"), ("acr", "phr")):
                chromium.type(f"[name={name}]", value)
            chromium.click("button")
            chromium.shows("body", "You are logged in")

        env = self.machine("laptop")
        self.assertEqual(self.logs_in(env, sign_in)["user"], "carol")
        with self.cluster.start_skep("dashboard", "--no-browser", env=env, stdout=subprocess.PIPE, text=True) as dashboard:
            try:
                chromium.open(dashboard.stdout.readline().strip())
                chromium.shows("body", "carol", "shop/echo")
            finally:
                dashboard.terminate()

    def test_each_refusal_names_its_cause(self):
        self.logs_in(self.machine("earlier"), self.account("dave"))
        now = int(time.time())
        for how, says in (({"claims": {"aud": "other"}}, 'aud "other"'), ({"claims": {"iss": "https://other.invalid"}}, 'iss "https://other'),
                          ({"claims": {"nonce": "other"}}, "wrong nonce"), ({"claims": {"exp": now - 3600}}, "expired"),
                          ({"claims": {"auth_time": now - 7200}}, "maximum age is 1h"), ({"alg": "none"}, 'alg "none"'),
                          ({"alg": "HS256"}, 'alg "HS256"'), ({"replay": True}, "replayed")):
            with self.subTest(how):
                self.provider.spoil(**how)
                self.refused(self.account("dave"), says)
        self.refused(self.account("weak", acr="pwd"), "weaker than demanded: its strength is acr:pwd")
        self.assertEqual(len(wait_for(lambda: self.audited("weak"), "the refusal's record")), 1)
        self.refused(self.account("stranger", groups="other"), "stranger has no role")
        self.refused(self.account("dave", sub="another"), "not linked to this account")
        self.refused(self.account(self.cluster.rows("whoami")[0]["user"]), "not linked to this account")
        self.refused(self.account("dave", deny=1), "access_denied: not assigned")

    def test_a_client_secret_an_ec_key_and_amr(self):
        self.cluster.skep("sso", "set", "--client", "skep-secret", "--strength-claim", "amr", "--strong", "hwk,sc")
        self.refused(self.account("erin"), "refused the code: HTTP 40")
        self.cluster.skep("sso", "set", "--client-secret-file", "-", input=b"a secret: 100%+\n")
        self.assertEqual(self.logs_in(self.machine("laptop"), self.account("erin"))["login_strength"], "amr:hwk,user;acr:phr")
        for command in (("sso", "show"), ("audit", "list")):
            self.assertNotIn(b"100%", self.cluster.skep(*command, "-o", "json").stdout)

    def test_an_open_connection_ends_with_its_login(self):
        env = self.machine("laptop")
        self.logs_in(env, self.account("frank", groups="Shop Devs"))
        self.cluster.call("shop/echo", "1")
        with self.cluster.start_skep("logs", "shop/echo", "--follow", env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as follower:
            try:
                self.assertIn(b"echoed", follower.stdout.readline())
                self.cluster.skep("sso", "set", "--strong", "phr,phrh")
                self.assertIn(b"run skep login", follower.communicate(timeout=60)[1])
            finally:
                follower.kill()
        self.cluster.skep("sso", "set", "--valid", "2s")
        wait_for(lambda: self.login(env, self.account("frank", groups="Shop Devs"))[0] == DONE, "a short login")
        self.fails(DENIED, "logs", "shop/echo", "--follow", env=env, says="login has expired; run skep login")
        wait_for(lambda: b"login has expired" in self.cluster.skep("whoami", env=env, check=False).stderr, "the CLI knows of the expiry")

    def test_certificates_work_while_the_provider_is_down_and_new_keys_afterwards(self):
        env = self.machine("laptop")
        self.logs_in(env, self.account("gina"))
        self.provider.stop()
        try:
            self.refused(self.account("gina"), "cannot reach the identity provider", code=UNREACHABLE)
            self.cluster.skep("node", "list", env=env)
            self.cluster.skep("user", "emergency", self.cluster.rows("whoami")[0]["user"])
            self.cluster.skep("access", "emergency", "--reason", "the provider is down")
        finally:
            self.provider.start()
        self.logs_in(env, self.account("gina"))

    def test_one_address_has_eight_logins_in_progress(self):
        with ThreadPoolExecutor(9) as pool, socket.create_server(("127.0.0.1", 0)) as silent:
            self.cluster.skep("sso", "set", "--issuer", f"https://127.0.0.1:{silent.getsockname()[1]}")
            logins = [pool.submit(self.login, self.machine(str(number)), None) for number in range(9)]
            wait(logins, return_when=FIRST_COMPLETED)
        self.assertEqual(sum("too many logins" in login.result()[1] for login in logins), 1)

    def test_a_context_without_credentials(self):
        env = self.machine("laptop")
        os.makedirs(os.path.dirname(env["SKEP_CONTEXTS"]))
        with open(env["SKEP_CONTEXTS"], "w", encoding="utf-8") as f:
            json.dump({"contexts": [{"name": "prod", "schedulers": [self.cluster.address(self.cluster.followers()[0])], "ca": self.ca}]}, f)
        self.fails(DENIED, "ps", env=env, says="context prod: you are not logged in; run skep login")
        with socket.create_server(("127.0.0.1", self.port)):
            self.assertEqual(self.logs_in(env, self.account("hana"), paste=True)["user"], "hana")
        self.assertEqual([row["name"] for row in self.cluster.rows("context", "list", env=env)], ["prod"])

    def test_a_linked_user_loses_the_old_certificate_and_keeps_the_bindings(self):
        env = self.machine("laptop")
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", "ivan", "--grant", "viewer@shop").stdout
        self.cluster.skep("join", "--token-file", "-", "--name", "ivan", "--context", "old", env=env, input=token)
        self.refused(self.account("ivan"), "skep sso link ivan --subject id-ivan")
        self.cluster.skep("sso", "link", "ivan", "--subject", "id-ivan")
        self.fails(DENIED, "whoami", env=env, says="not from a current login of ivan; run skep login")
        self.assertEqual(self.logs_in(env, self.account("ivan", groups="other"))["roles"], "viewer@shop")
        self.assertEqual([row["name"] for row in self.cluster.rows("context", "list", env=env)], ["old", "old-sso"])
        self.cluster.skep("user", "remove", "ivan", "--yes")
        self.refused(self.account("ivan"), "ivan was revoked")
        self.cluster.skep("sso", "link", "ivan")
        self.assertEqual(self.logs_in(env, self.account("ivan"))["roles"], "operator@cluster")

    def test_a_removed_user_is_refused_and_cannot_log_in_again(self):
        env, account = self.machine("laptop"), self.account("leaver", groups="Shop Devs")
        self.logs_in(env, account)
        self.assertTrue(self.cluster.rows("access", "can", "leaver", "function.call", "shop")[0]["allowed"])
        self.cluster.skep("user", "remove", "leaver", "--yes")
        # The revocation closes the user's connections, also one that has just been opened.
        self.assertIn(self.cluster.skep("call", "shop/echo", env=env, check=False).returncode, (DENIED, UNKNOWN))
        self.fails(DENIED, "call", "shop/echo", env=env)
        self.assertFalse(self.cluster.rows("access", "can", "leaver", "function.call", "shop", check=False)[0]["allowed"])
        self.refused(account, "leaver")

    def test_a_login_survives_a_leader_change(self):
        def sign_in(url):
            self.cluster.transfer(self.cluster.followers()[0])
            return self.provider.sign_in(url, "jane")

        self.assertEqual(self.logs_in(self.machine("laptop"), sign_in)["user"], "jane")

    def test_without_single_sign_on_a_certificate_is_required(self):
        env = self.machine("laptop")
        self.logs_in(env, self.account("kim"))
        self.cluster.skep("sso", "unset", "--yes")
        self.fails(DENIED, "whoami", env=env, says="not from a current login")
        self.refused(None, "no single sign-on|not set up")
        self.fails(USAGE, "login", env=self.machine("new"), says="--address HOST:PORT and --ca FILE")


@unittest.skipUnless(os.path.isdir(identity_providers.GLEWLWYD), "no glewlwyd")
class GlewlwydTest(LoginCase):
    def test_a_login_with_other_claim_names(self):
        provider = Glewlwyd(os.path.join(self.cluster.folder, "provider"))
        self.addCleanup(provider.stop)
        provider.start(f"http://127.0.0.1:{self.port}/login")
        self.cluster.skep("sso", "set", "--issuer", provider.issuer, "--client", "skep", "--port", self.port, "--map", "devs=developer@default")
        self.refused(provider.sign_in, "test_example.com has no role")
        self.cluster.skep("sso", "set", "--name-claim", "preferred_username")
        self.refused(provider.sign_in, "no claim preferred_username")
        self.cluster.skep("sso", "set", "--name-claim", "email", "--groups-claim", "teams", "--strong", "phr")
        self.refused(provider.sign_in, "weaker than demanded")
        self.cluster.skep("sso", "set", "--strength-claim", "amr", "--strong", "session")  # What glewlwyd reports for a session cookie.
        me = self.logs_in(self.machine("laptop"), provider.sign_in)
        self.assertEqual((me["user"], me["roles"]), ("test_example.com", "developer@default"))
