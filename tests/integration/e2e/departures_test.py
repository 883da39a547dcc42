"""Each way in which a person or a program is let in, and the runbook's command that ends it.

Single sign-on is in sso_test.py, and the logins of release 0.2.0 are in tests/upgrade.
"""

import json
import os
import pathlib
import sys

from cluster import DENIED, DONE, USAGE, ClusterCase, run, wait_for

LIBRARY = str(pathlib.Path(__file__).resolve().parents[3] / "clients/python")

CALLER = """
import skep
def handle(payload):
    return skep.function("shop/echo").call(b"1")
"""


class Departures(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        web = pathlib.Path(cls.cluster.contexts).with_name("web.json")
        cls.web = json.loads(web.read_text())
        cls.cluster.skep("user", "emergency", "safe")
        for space in "shop", "lab":
            cls.cluster.skep("namespace", "create", space)
            cls.cluster.deploy_files(f"{space}/echo", {}, command="[cat]", resources="{cpu: 50m}")

    def machine(self, name):
        folder = os.path.join(self.cluster.folder, "machines", name)
        os.makedirs(folder, exist_ok=True)
        return {**self.cluster.environ, "SKEP_CONTEXTS": f"{folder}/contexts.yaml"}

    def bearer(self, made):
        token = made.stdout.decode().strip()
        return {**self.machine("program"), "SKEP_URL": self.web["url"],
                "SKEP_CA": self.web["ca"], "SKEP_TOKEN": token}

    def join_token(self, name):
        return self.cluster.skep("ca", "token", "--role", "user", "--name", name,
                                 "--grant", "developer@shop").stdout

    def joined(self, name):
        env = self.machine(name)
        self.cluster.skep("join", "--token-file", "-", "--name", name,
                          input=self.join_token(name), env=env)
        return env

    def issued(self, name):
        folder = os.path.join(self.cluster.folder, name)
        self.cluster.skep("ca", "issue", "user", name, "--cluster", "dev",
                          "--dir", f"{self.cluster.data}/ca", "--out", folder)
        return self.cluster.context(name, folder, ("s1", "s2", "s3"))

    def granted(self, name):
        self.cluster.skep("access", "grant", name, "developer", "--in", "shop")
        return self.issued(name)

    def in_emergency(self, name):
        self.cluster.skep("user", "emergency", name)
        env = self.issued(name)
        self.cluster.skep("access", "emergency", "--reason", "a test", env=env)
        return env

    def personal(self, name):
        return self.bearer(self.cluster.skep("token", "personal", env=self.joined(name)))

    def program(self, name):
        return self.bearer(self.cluster.skep("token", "create", name, "--in", "shop"))

    def invitation(self, name, *options, **inviter):
        (sent,) = self.cluster.rows("invite", name, "--in", "shop", *options, **inviter)
        return sent["invitation"]

    def invited(self, name, *options, **inviter):
        env = self.machine(name)
        self.cluster.skep("login", self.invitation(name, *options, **inviter), env=env)
        return env

    def calls(self, env, function="shop/echo"):
        return self.cluster.skep("call", function, "--data", "1", env=env, check=False).returncode

    def can(self, user):
        rows = self.cluster.rows("access", "can", user, "function.call", "shop/echo", check=False)
        return rows[0]["allowed"]

    def test_each_way_in_ends_by_its_command(self):
        ways = [
            (self.joined, "{}", "user remove {} --yes"),
            (self.joined, "{}", "user suspend {}"),
            (self.joined, "{}", "ca revoke user/{} --yes"),
            (self.granted, "{}", "user remove {} --yes"),
            (self.in_emergency, "{}", "user remove {} --yes"),
            (self.personal, "{}", "user remove {} --yes"),
            (self.program, "token.{}", "token revoke {}"),
            (self.invited, "{}", "user remove {} --yes"),
            (self.invited, "{}", "user suspend {}"),
            (self.invited, "{}", "token revoke {}"),
            (self.invited, "{}", "ca revoke user/{} --yes"),
        ]
        for number, (let_in, user, command) in enumerate(ways):
            name = f"{let_in.__name__.replace('_', '-')}-{number}"
            with self.subTest(name=name, command=command):
                env = let_in(name)
                self.assertEqual((self.calls(env), self.can(user.format(name))), (DONE, True))
                self.cluster.skep(*command.format(name).split())
                wait_for(lambda: self.calls(env) == DENIED, "the refusal")
                self.assertFalse(self.can(user.format(name)))

    def test_an_unused_invitation_or_join_token_ends_with_its_user(self):
        invitation, token = self.invitation("early"), self.join_token("early")
        self.cluster.skep("user", "remove", "early", "--yes")
        self.fails(DENIED, "login", invitation, env=self.machine("early"))
        self.fails(DENIED, "join", "--token-file", "-", "--name", "early", input=token,
                   env=self.machine("early"))
        self.assertFalse(self.can("early"))

    def test_a_function_loses_its_calls_with_its_binding(self):
        self.cluster.deploy_python("lab/caller", CALLER, calls="[shop/echo]")
        user = "function.lab.caller"
        self.assertEqual((self.cluster.call("lab/caller"), self.can(user)), (b"1", True))
        (binding,) = self.cluster.rows("access", "list", user)
        self.cluster.skep("access", "revoke", binding["id"])
        wait_for(lambda: self.calls(self.cluster.environ, "lab/caller") != DONE, "the refusal")
        self.assertFalse(self.can(user))

    def test_the_name_of_a_programs_token_is_not_removed_as_a_user(self):
        env = self.program("nightly")
        for command in ["remove", "--yes"], ["suspend"]:
            self.fails(USAGE, "user", *command, "nightly", says="skep token revoke nightly")
        self.assertEqual(self.calls(env), DONE)

    def test_a_team_outlasts_the_owner_who_invited_it(self):
        lead = self.invited("lead", "--role", "owner")
        kim = self.invited("kim", env=lead)
        self.cluster.skep("access", "grant", "ann", "invoker", "--in", "shop", env=lead)
        self.fails(DENIED, "invite", "dev", "--in", "shop", env=lead, says="cannot grant")
        self.fails(DENIED, "user", "remove", "kim", "--yes", env=lead, says="certificate")
        self.fails(DENIED, "call", "echo", env=kim, says="write shop/NAME")
        unused = self.invitation("bob", env=lead)

        self.assertEqual(self.calls(kim, "lab/echo"), DENIED)
        granted = self.cluster.skep("access", "grant", "kim", "invoker", "--in", "lab")
        self.assertIn(b"kim was invited by lead", granted.stderr)
        program = "from skep.app import cluster; print(cluster.namespace())"
        asked = run([sys.executable, "-c", program], env={**kim, "PYTHONPATH": LIBRARY})
        self.assertEqual(asked.stdout, b"shop\n", asked.stderr)
        said = self.cluster.skep("user", "remove", "lead", "--yes").stdout
        self.assertRegex(said, rb"review 2 users .*\(kim, ann\)")
        self.cluster.transfer(self.cluster.followers()[0])
        wait_for(lambda: self.calls(kim, "lab/echo") == DONE, "the second role")
        self.assertEqual((self.calls(kim), self.calls(lead)), (DONE, DENIED))
        self.fails(DENIED, "login", unused, env=self.machine("bob"))
        reviewed = [row["scope"] for row in self.cluster.rows("access", "review")
                    if "kim" in row["user"]]
        self.assertEqual(sorted(reviewed), ["lab", "shop"])

    def test_without_enforcement_a_login_keeps_to_its_roles(self):
        env = self.invited("olga", "--role", "owner")
        self.cluster.leave_enforce()
        self.addCleanup(self.enforce)
        self.assertEqual((self.calls(env), self.calls(env, "lab/echo")), (DONE, DENIED))
        self.fails(DENIED, "access", "grant", "olga", "owner", "--in", "lab", env=env)

    def enforce(self):
        self.cluster.skep("access", "grant", "dev", "owner", "--in", "default")
        self.cluster.skep("whoami", env=self.issued("safe"))
        command = "access", "mode", "enforce", "--force"
        wait_for(lambda: self.cluster.skep(*command, check=False).returncode == DONE, "enforce")
