"""Roles hold on a real cluster, and docs/operate/access-control.md tells the truth: its commands are read from the page and run."""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import unittest
from typing import Any

from cluster import BIN, BROKEN, DENIED, DONE, FAILED, USAGE, ClusterCase, free_ports, run, spawn, wait_for

ROOT = os.path.normpath(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../.."))
with open(os.path.join(ROOT, "docs/operate/access-control.md"), encoding="utf-8") as page:
    SECTIONS = re.split(r"^## ", page.read(), flags=re.M)
COMMAND = re.compile(r"^(?: {4}|\$ )+(skep .*)$", re.M)

TELLS = """
import os
def handle(p):
    print("heard", p, flush=True)
    return os.environ["SKEP_FUNCTION"].encode()
"""


def words(command: str) -> list[str]:
    """The arguments of a command of the page, whose paths are the tree's."""
    return [os.path.join(ROOT, w) if w.startswith("docs/") else w for w in shlex.split(command)[1:]]


def commands(part: str) -> list[list[str]]:
    """The commands of the first section that has a command with this text, whatever its heading is."""
    lines = next(lines for lines in map(COMMAND.findall, SECTIONS) if any(part in line for line in lines))
    return [words(line) for line in lines]


class Team(ClusterCase):
    """Three schedulers, because a follower must not answer what the leader would refuse."""

    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls) -> None:
        first, *rest = commands("skep dev")
        assert first == ["dev", "--detach"] and len(rest) == 9, rest
        for args in rest:
            to = args[-1] if ">" in args else None
            done = cls.cluster.skep(*(args[:-2] if to else args), cwd=cls.cluster.folder)
            if to:
                with open(os.path.join(cls.cluster.folder, to), "wb") as f:
                    f.write(done.stdout)
        assert cls.cluster.rows("whoami")[0]["user"] == "dana"
        cls.cluster.skep("context", "use", "dev")
        cls.cluster.skep("namespace", "create", "lab")
        cls.cluster.deploy_python("shop/tells", TELLS)

    def by(self, user: str, *args: object) -> str:
        return self.cluster.skep(*args, "--context", user).stdout.decode()

    def rows(self, user: str, *args: object) -> list[dict[str, Any]]:
        return self.cluster.rows(*args, "--context", user)

    def denied(self, user: str, *args: object, says: str = "lacks") -> str:
        return self.fails(DENIED, *args, "--context", user, says=says)

    def join(self, user: str, grant: str) -> int:
        """Returns the binding."""
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", user, "--grant", grant).stdout
        self.cluster.skep("join", "--token-file", "-", "--name", user, "--context", user, input=token)
        self.cluster.skep("context", "use", "dev")
        return self.rows("dev", "access", "list", user)[0]["id"]

    def folder(self, name: str, manifest: str = "") -> str:
        path = tempfile.mkdtemp(dir=self.cluster.folder)
        for file, text in (("main.py", TELLS), ("skep.yaml", f"name: {name}\nruntime: python\nhandler: main.py:handle\n{manifest}")):
            with open(os.path.join(path, file), "w", encoding="utf-8") as f:
                f.write(text)
        return path

    def test_each_of_the_three_may_what_the_page_says_and_no_more(self) -> None:
        table = re.findall(r"^\| (Dana|Otto|Audrey) \| (.*) \| (.*) \|$", "".join(SECTIONS), re.M)
        self.assertEqual(len(table), 3)
        for who, may, may_not in table:
            for command in re.findall(r"`(.*?)`", may):
                self.by(who.lower(), *words(command))
            for command in re.findall(r"`(.*?)`", may_not):
                self.denied(who.lower(), *words(command), says=f"{who.lower()} lacks .*dev can grant it")
        self.assertIn("yes: dana is developer in shop", self.by("audrey", "access", "can", "dana", "log.read", "shop"))
        self.fails(FAILED, "access", "can", "otto", "log.read", "shop")
        self.assertIn("access: enforce\n", self.by("dana", "cluster", "status"))

    def test_the_page_has_the_roles_of_the_cluster(self) -> None:
        text = next(text for text in SECTIONS if "\n| `developer` |" in text)
        roles: dict[str, set[str]] = {}
        for name, may in re.findall(r"^\| `([a-z-]+)` \| (.*) \|$", text, re.M):
            named = re.findall(r"^\| `(\w+\.\w+)`", text, re.M) if may == "all" else re.findall(r"`(.*?)`", may)
            roles[name] = {p for word in named for p in roles.get(word, [word])}
        self.assertEqual(roles, {r["role"]: set(r["may"].split(",")) for r in self.rows("dana", "role", "list") if r["built_in"]})

    def test_a_developer_needs_nothing_outside_of_his_namespace(self) -> None:
        folder = self.folder("work", "schedules: [{name: tick, cron: '@every 1s'}]\nplacement: {anti_affinity: [other]}\n")
        for args in (("deploy", folder, "--in", "shop", "--plan"), ("deploy", folder, "--in", "shop")):
            self.by("dana", *args)
        self.assertEqual(self.by("dana", "call", "shop/work", "--data", "one"), "shop/work")
        own = self.by("dana", "spawn", "shop/work", "--data", "two").strip()
        self.assertEqual(self.by("dana", "result", own, "--wait"), "shop/work")
        wait_for(lambda: "heard" in self.by("dana", "logs", "shop/work"), "its log")
        self.assertEqual(self.rows("dana", "function", "show", "shop/work")[0]["anti_affinity"], "shop/other")
        fired = wait_for(lambda: [r["invocation"] for r in self.rows("dana", "invocation", "list", "shop/work")
                                  if r["tenant"] == "schedules" and r["state"] == "done"], "the schedule has fired")
        self.denied("dana", "result", fired[0], says="lacks payload.read in shop")
        self.assertEqual(self.by("dev", "result", fired[0]), "shop/work")
        for args in (("ps", "shop/work"), ("why", "shop/work"), ("schedule", "list"), ("dead", "list"), ("snapshot", "list"), ("image", "list"),
                     ("invocation", "show", own), ("function", "history", "shop/work"), ("namespace", "show", "shop")):
            self.by("dana", *args)
        self.by("dana", "deploy", self.folder("shop/work"), "--at-once")
        self.by("dana", "function", "rollback", "shop/work")
        self.by("dana", "deploy", self.folder("shop/work"), "--at-once")
        self.by("dana", "cancel", self.by("dana", "spawn", "shop/work", "--delay", "1h").strip())
        self.by("dana", "cancel", "--function", "shop/work")
        self.by("dana", "function", "delete", "shop/work", "--yes")
        self.denied("dana", "deploy", self.folder("shop/pushy", "placement: {priority: 9}\n"), says="lacks placement.priority")

    def test_another_namespace_is_not_there_for_him(self) -> None:
        self.cluster.deploy_python("lab/hidden", TELLS)
        invocation = self.by("dev", "spawn", "lab/hidden", "--data", "x").strip()
        self.by("dev", "result", invocation, "--wait")
        instance = self.cluster.ps("lab/hidden")[0]["instance"]
        for args in (("function", "list"), ("ps",), ("why",), ("invocation", "list"), ("namespace", "list"), ("access", "list")):
            self.assertNotRegex(self.by("dana", *args, "-o", "json"), r'"lab|hidden', args)
        for args in (("call",), ("spawn",), ("logs",), ("function", "show"), ("function", "delete", "--yes"), ("cancel", "--function")):
            self.assertEqual(self.denied("dana", *args, "lab/hidden"), self.denied("dana", *args, "lab/never"))
        for args in (("result", invocation), ("cancel", invocation), ("invocation", "show", invocation[:20])):
            other = args[-1][:5] + "Z" + args[-1][6:-1] + ("0" if args[-1][-1] != "0" else "1")
            self.assertEqual(self.fails(FAILED, *args, "--context", "dana").replace(args[-1], other),
                             self.fails(FAILED, *args[:-1], other, "--context", "dana"))
        self.denied("dana", "logs", instance)
        call = self.cluster.call_json("lab/hidden")["invocation"]
        self.assertEqual(len({self.denied("dana", "logs", v) for v in (invocation, call, "v-01M86CCB7FXB2906H009VXA3PB")}), 1)
        self.by("dev", "function", "delete", "lab/hidden", "--yes")
        wait_for(lambda: instance not in self.by("dev", "ps"), "the instance has ended")
        self.assertIn("heard", wait_for(lambda: self.cluster.skep("logs", instance, check=False).stdout.decode(), "its log is kept"))
        self.assertNotRegex(self.denied("dana", "logs", instance), "lab|hidden")
        self.by("dev", "namespace", "delete", "lab", "--yes")
        self.by("dev", "namespace", "create", "lab")
        self.assertIn(b"no such durable invocation", self.cluster.skep("result", invocation, check=False).stderr)

    def test_a_log_stays_with_its_namespace_under_a_new_leader(self) -> None:
        self.by("dev", "namespace", "create", "yard")
        self.join("yuri", "developer@yard")
        self.cluster.deploy_python("yard/gone", "import os\ndef handle(data):\n    print('last words', flush=True)\n    os._exit(3)\n")
        self.cluster.skep("call", "yard/gone", check=False)
        instance = wait_for(lambda: re.findall(r"instance (i-\w+) on \S+ ended", self.by("yuri", "why", "yard/gone")), "the instance has ended")[0]
        self.by("dev", "cluster", "transfer")
        for selector in (instance, "yard/gone"):
            wait_for(lambda: b"last words" in self.cluster.skep("logs", selector, "--context", "yuri", check=False).stdout, f"the log of {selector}")
        self.assertNotIn("yard", self.denied("dana", "logs", instance))
        self.assertIn("user/yuri", {r["who"] for r in self.rows("dev", "audit", "list", "--object", "yard/", "--action", "logs")})
        self.by("dev", "function", "delete", "yard/gone", "--yes")
        wait_for(lambda: self.cluster.skep("namespace", "delete", "yard", "--yes", check=False).returncode == 0, "the namespace is deleted")
        self.by("dev", "namespace", "create", "yard", "--owner", "yuri")
        self.cluster.deploy_python("yard/gone", TELLS)
        self.denied("yuri", "logs", instance)
        self.assertNotIn(b"last words", self.cluster.skep("logs", "yard/gone", "--context", "yuri", check=False).stdout)
        self.assertNotIn(b"last words", self.cluster.skep("logs", instance, "--context", "dev", check=False).stdout)

    def test_a_reader_can_plan_a_manifest_with_env(self) -> None:
        right, wrong = (self.folder("shop/pin", f"env: {{PIN: '{pin}'}}\n") for pin in (1234, 4321))
        self.by("dana", "deploy", "--no-trial", right)
        self.assertIn("no changes", self.by("otto", "deploy", right, "--plan"))
        plan = self.by("otto", "deploy", wrong, "--plan")
        self.assertNotRegex(plan, "no changes|PIN")

    def test_a_name_finds_its_namespace(self) -> None:
        self.fails(FAILED, "deploy", self.folder("nowhere/f"), says="no namespace is named nowhere")
        self.fails(USAGE, "deploy", self.folder("lab/f"), "--in", "shop", says="skep.yaml names the function lab/f")
        self.fails(USAGE, "deploy", self.folder("f" * 59), "--in", "shop", says="64 bytes, at most 63")
        self.assertEqual(self.rows("dev", "deploy", self.folder("default/shop"), "--in", "default", "--at-once")[0]["name"], "shop")
        self.assertEqual(self.rows("dev", "function", "show", "default/shop")[0]["name"], "shop")
        self.denied("dana", "call", "shop", says="lacks function.call in default")
        self.by("dev", "function", "delete", "default/shop", "--yes")
        self.by("dev", "namespace", "create", "brief", "--owner", "audrey")
        self.assertRegex(self.by("dev", "namespace", "list"), r"\nbrief +audrey +0 ")
        self.by("dev", "setting", "set", "namespace.brief.queued", "5")
        self.by("audrey", "deploy", "--no-trial", self.folder("f"), "--in", "brief")
        usage = {row["resource"]: row for row in self.rows("audrey", "namespace", "usage", "brief")}
        self.assertEqual((usage["functions"]["used"], usage["code_bytes"]["used"] > 0), (1, True))
        self.fails(FAILED, "namespace", "delete", "brief", "--yes", says="has functions")
        self.by("audrey", "function", "delete", "brief/f", "--yes")
        self.by("dev", "namespace", "delete", "brief", "--yes")
        self.assertNotIn("brief", self.by("dev", "ps") + self.by("dev", "setting", "list"))
        self.assertEqual(self.rows("audrey", "whoami")[0]["roles"], "auditor@cluster")

    def test_a_person_without_a_binding_gets_nothing(self) -> None:
        self.by("dev", "access", "end", self.join("nobody", "viewer@shop"))
        self.assertEqual(self.rows("nobody", "whoami")[0]["roles"], "")
        for args in (("cluster", "status"), ("cluster", "status", "--wait"), ("function", "list"), ("call", "shop/tells"), ("logs", "shop/tells"),
                     ("node", "list"), ("metrics",), ("role", "list"), ("access", "emergency", "--reason", "none"), ("token", "create", "mine"),
                     ("deploy", self.folder("f")), ("backup", "create", os.path.join(self.cluster.folder, "all"))):
            self.denied("nobody", *args)

    def test_a_role_of_one_permission_is_enough_for_its_verb(self) -> None:
        self.by("dev", "role", "put", "one", "--may", "function.deploy")
        binding = self.join("single", "one@cluster")
        self.by("single", "deploy", self.folder("lab/pushed"), "--at-once")
        self.by("single", "function", "delete", "lab/pushed", "--yes")
        self.by("dev", "role", "put", "one", "--may", "backup.read")
        self.by("single", "backup", "create", os.path.join(self.cluster.folder, "backup"))
        self.denied("single", "deploy", self.folder("lab/pushed"))
        self.fails(FAILED, "role", "delete", "one", says="single has role one")
        self.by("dev", "access", "end", binding)
        self.by("dev", "role", "delete", "one")

    def follows_until(self, user: str, *ending: object) -> str:
        """The command ends the user's logs --follow; returns what he is told."""
        self.by("dev", "call", "shop/tells", "--data", user)
        with tempfile.TemporaryFile() as out:
            follower = self.cluster.start_skep("logs", "shop/tells", "--follow", "--context", user, stdout=out, stderr=subprocess.PIPE)
            with follower:
                try:
                    wait_for(lambda: user.encode() in os.pread(out.fileno(), 1 << 20, 0), f"{user} follows")
                    self.by("dev", *ending)
                    told = follower.communicate(timeout=30)[1].decode()
                finally:
                    follower.kill()
        self.assertEqual(follower.returncode, DENIED, told)
        return told

    def test_following_ends_with_the_binding(self) -> None:
        self.join("helper", "viewer@shop")
        put, grant = commands("support --may")
        self.by("dev", *put)
        binding = self.rows("dev", *["helper" if word == "otto" else word for word in grant])[0]["id"]
        self.assertRegex(self.by("dev", "access", "list", "helper"), rf"\n{binding} +helper +support +shop .* dev +ticket 4711\n")
        self.assertIn("helper lacks log.read in shop", self.follows_until("helper", "access", "end", binding))

    def test_following_ends_with_a_suspension(self) -> None:
        self.join("sam", "developer@shop/tells")
        self.assertIn("sam is suspended", self.follows_until("sam", "user", "suspend", "sam"))
        self.denied("sam", "call", "shop/tells", says="sam is suspended")
        self.assertRegex(self.by("audrey", "user", "list"), r"\nsam +person +suspended +developer@shop/tells")
        self.by("dev", "user", "resume", "sam")
        self.by("sam", "call", "shop/tells")
        self.denied("sam", "call", "shop/wordcount")

    def test_a_user_who_leaves_keeps_nothing(self) -> None:
        remove, *review = commands("user remove")
        self.join("kim", "security@cluster")
        self.by("dev", "access", "grant", "kim", "invoker", "--in", "shop")
        spare = self.by("kim", "ca", "token", "--role", "user", "--name", "kim").encode()
        self.by("kim", "token", "create", "job", "--in", "shop")
        self.by("dev", "token", "create", "job", "--in", "lab")
        self.assertEqual({r["user"] for r in self.rows("dev", "token", "list") if r["token"] == "job"}, {"token.job", "token.lab.job"})
        self.by("dev", "token", "revoke", "job", "--in", "lab")
        self.fails(FAILED, "user", "suspend", "kmi", says="but user/kim is")
        self.by("dev", "user", "suspend", "kim")
        wait_for(lambda: b"kim is suspended" in self.cluster.skep("ca", "renew", "--context", "kim", check=False).stderr, "a renewal is refused")
        self.assertIn("1 API token", self.by("dev", *remove, "--yes"))
        self.fails(DENIED, "join", "--token-file", "-", "--name", "kim", "--context", "again", input=spare, says="has ended")
        shown = "".join(self.by("dev", *args) for args in review)
        self.assertRegex(shown, r"\nkim +person +revoked ")
        self.assertRegex(shown, r" kim .* kim .* revoked +its user was suspended")

    def test_each_newcomer_ends_the_former_holder_of_the_name(self) -> None:
        for holder in ("lee-1", "lee-2", "lee-3"):
            token = self.by("dev", "ca", "token", "--role", "user", "--name", "lee", "--grant", "viewer@shop").encode()
            self.cluster.skep("join", "--token-file", "-", "--name", "lee", "--context", holder, input=token)
            self.cluster.skep("context", "use", "dev")
            self.assertIn("viewer@shop", self.by(holder, "whoami"))
            self.by("dev", "access", "revoke", str(self.rows("dev", "access", "list", "lee")[0]["id"]))
        for former in ("lee-1", "lee-2"):
            wait_for(lambda: self.cluster.skep("whoami", "--context", former, check=False).returncode == DENIED, f"{former} is refused")

    def test_a_token_is_shown_once(self) -> None:
        create, listing, end, rotate = commands("token create")
        token = self.by("dev", *create).strip()
        self.assertRegex(token, r"^skep_[0-9a-f]{64}$")
        self.assertRegex(self.by("dev", *listing), r"\nci +invoker +shop +active ")
        for secret in (token, hashlib.sha256(token.encode()).hexdigest()):
            self.assertNotIn(secret, self.by("dev", *listing, "-o", "json") + self.cluster.logs(100000))
        self.assertIn("token.ci", self.by("dana", "access", "who", "function.call", "shop"))
        self.fails(FAILED, *create, says="token ci already exists")
        self.fails(USAGE, "token", "create", "ever", "--for", "0s", says="--for")
        self.denied("dana", "token", "create", "hers", "--in", "shop")
        self.assertRegex(self.by("dev", *rotate), rf"^(?!{token})skep_[0-9a-f]{{64}}\n$")
        self.denied("dana", *rotate)
        self.by("dev", *end)
        self.assertNotIn("token.ci", self.by("dana", "access", "who", "function.call", "shop"))

    def test_a_saved_token_lies_beside_the_contexts(self) -> None:
        environ = self.cluster.context("saver", os.path.join(self.cluster.data, "user"))
        path = os.path.join(self.cluster.folder, "web.json")

        def saved(name: str, *args: str) -> dict[str, str]:
            self.assertNotIn(b"skep_", self.cluster.skep("token", "create", name, "--save", *args, env=environ).stdout)
            self.assertEqual(os.stat(path).st_mode & 0o777, 0o600)
            with open(path, encoding="utf-8") as f:
                return json.load(f)

        self.fails(USAGE, "token", "create", "first", "--save", env=environ, says="--save needs --url")
        self.fails(USAGE, "token", "create", "first", "--save", "--url", "web:1", env=environ, says="--url: not an address")
        first, second = saved("first", "--url", "https://web.example:8443"), saved("second")
        self.assertEqual((first["url"], first["ca"]), ("https://web.example:8443", os.path.join(self.cluster.data, "user", "ca.crt")))
        self.assertNotEqual(first.pop("token"), second.pop("token"))
        self.assertEqual(first, second)
        self.assertNotIn("ca", saved("third", "--ca", ""))
        with open(path, "w", encoding="utf-8") as f:
            f.write('{"url": 1}')
        self.fails(USAGE, "token", "create", "fourth", "--save", env=environ, says="web.json: url: not a text")

    def test_further_users_of_a_development_cluster_are_roots(self) -> None:
        cluster = self.cluster
        token = cluster.skep("ca", "token", "--role", "user").stdout
        environ = {**cluster.environ, "SKEP_CONTEXTS": os.path.join(cluster.folder, "heir", "contexts.yaml")}
        cluster.skep("join", "--token-file", "-", "--name", "heir", input=token, env=environ)
        self.assertIn("root@cluster", cluster.rows("whoami", env=environ)[0]["roles"])
        for user, roles in (("signed", "root@cluster"), ("dana", "developer@shop")):
            out = os.path.join(cluster.folder, user)
            cluster.skep("ca", "issue", "user", user, "--cluster", "dev", "--dir", os.path.join(cluster.data, "ca"), "--out", out)
            self.assertEqual(cluster.rows("whoami", env=cluster.context(user, out))[0]["roles"], roles)


class Handwritten(unittest.TestCase):
    """One scheduler whose configuration an operator has written."""

    USERS = ("alice", "bob", "carol", "safe-1", "safe-2")
    OPEN = {"access": {"mode": "off"}, "seal": {"cluster_key": "none"}}

    def setUp(self) -> None:
        self.folder = folder = tempfile.mkdtemp(prefix="skep-e2e.")
        self.addCleanup(shutil.rmtree, folder)
        self.environ = {**os.environ, "SKEP_CONTEXTS": os.path.join(folder, "contexts.yaml")}
        address = f"127.0.0.1:{free_ports(1)[0]}"
        for args in (("init",), ("issue", "scheduler", "s1", "--out", "s1"), *(("issue", "user", user, "--out", user) for user in self.USERS)):
            self.skep(None, "ca", *args, "--cluster", "prod", "--dir", "ca")

        def identity(name: str) -> dict[str, str]:
            return {"ca": f"{folder}/{name}/ca.crt", "cert": f"{folder}/{name}/cert.pem", "key": f"{folder}/{name}/key.pem"}

        self.config = {"cluster": "prod", "id": "s1", "listen": address, "data": f"{folder}/data", **identity("s1"),
                       "raft": {"free_min": "0B", "ballast": "0B"}, "peers": [{"id": "s1", "address": address}]}
        self.write("contexts.yaml", {"contexts": [{"name": user, "schedulers": [address], **identity(user)} for user in self.USERS]})

    def command(self, **sections: Any) -> list[str]:
        self.write("scheduler.yaml", self.config | sections)
        return [os.path.join(BIN, "skep-scheduler"), "--config", f"{self.folder}/scheduler.yaml"]

    def start(self, **sections: Any) -> subprocess.Popen[bytes]:
        with open(os.path.join(self.folder, "log"), "wb") as log:
            scheduler = spawn(self.command(**sections), stdout=log, stderr=log)
        self.addCleanup(self.stop, scheduler)
        wait_for(lambda: re.search(r"cluster version ([5-9]|\d\d)", self.skep("alice", "cluster", "status", code=None)), "the cluster has its version")
        return scheduler

    def stop(self, scheduler: subprocess.Popen[bytes]) -> None:
        scheduler.terminate()
        code = scheduler.wait()
        with open(os.path.join(self.folder, "log"), encoding="utf-8", errors="replace") as f:
            log = f.read()
        self.assertNotRegex(log, BROKEN)
        self.assertEqual(code, 0, log)

    def write(self, name: str, content: dict[str, Any]) -> None:
        with open(os.path.join(self.folder, name), "w", encoding="utf-8", opener=lambda p, f: os.open(p, f, 0o600)) as f:
            json.dump(content, f)

    def skep(self, user: str | None, *args: str, code: int | None = DONE) -> str:
        """All that it prints."""
        done = run([os.path.join(BIN, "skep"), *args, *(["--context", user] if user else [])], env=self.environ, cwd=self.folder)
        text = (done.stdout + done.stderr).decode()
        self.assertIn(code, (None, done.returncode), f"{user}: skep {' '.join(args)}: {text}")
        return text

    def test_a_new_cluster_enforces_roles_and_encrypts(self) -> None:
        self.skep(None, "key", "create", "cluster.key")
        access, seal = {"root": ["alice"]}, {"cluster_key": f"file:{self.folder}/cluster.key"}
        for sections, says in (({}, "access.root.*seal.cluster_key"), ({"access": access}, "needs seal.cluster_key"), ({"seal": seal}, "needs access.root")):
            refused = run(self.command(**sections))
            self.assertEqual(refused.returncode, FAILED)
            self.assertRegex(refused.stderr.decode(), f"{says}.*may_bootstrap: no")
            self.assertFalse(os.path.exists(f"{self.folder}/data"))
        self.start(access=access, seal=seal)
        self.skep("bob", "namespace", "create", "shop", code=DENIED)
        self.skep("alice", "namespace", "create", "shop")
        self.assertRegex(self.skep("alice", "key", "status"), r"cluster +cluster +encrypted")

    def test_a_stored_cluster_keeps_its_state_without_the_sections(self) -> None:
        scheduler = self.start(**self.OPEN)
        self.skep("bob", "namespace", "create", "shop")
        self.stop(scheduler)
        self.start()
        self.assertRegex(self.skep("bob", "cluster", "status"), r"(?s)(?=.*access: off)(?=.*encryption: off)")
        self.assertIn("shop", self.skep("bob", "namespace", "list"))

    def test_from_off_to_enforce(self) -> None:
        self.start(**self.OPEN)
        look, apply, *prepare, report, enforce = commands("access adopt")
        _unpack, mark, issue, emergency = commands("access emergency")
        deploy = ("deploy", os.path.join(ROOT, "docs/examples/wordcount"), "--at-once")
        self.assertIn("access: off", self.skep("alice", "cluster", "status"))
        self.assertNotIn("enforce", self.skep("bob", *deploy))
        noted = r"\nbob +developer +default +function.read,function.deploy "  # A deploy also reads the function's scale override.
        wait_for(lambda: re.search(noted, self.skep("alice", *look)), "bob's deploy is noted", 60)
        self.assertNotIn("bob", self.skep("alice", "access", "list"))
        self.assertRegex(self.skep("alice", *apply), r"granted (\d+) of \1\n")
        self.assertIn("needs 2 break-glass users", self.skep("alice", *enforce, code=FAILED))
        self.assertIn(mark, prepare)
        self.skep(None, *["safe-1-anew" if before == "--out" else word for before, word in zip(["", *issue], issue)])
        for args in (*prepare, report):
            self.skep("alice", *args)

        self.assertNotIn("enforce", self.skep("bob", *deploy))
        told = self.skep("carol", "node", "list")
        self.assertIn("skep: mode enforce will refuse this: carol lacks cluster.read", told)
        for user in ("safe-1", "safe-2"):
            self.assertIn("emergency", self.skep(user, "whoami"))
        wait_for(lambda: "carol" in self.skep("alice", *look), "carol's look at the nodes is noted", 60)
        wait_for(lambda: "carol has used cluster.read" in self.skep("alice", *enforce, code=FAILED), "only carol is in the way", 60)
        self.assertRegex(self.skep("alice", *enforce, "--force"), r"\nbinding +alice +root +cluster +alice ")

        self.assertEqual(self.skep("bob", "access", "mode"), "enforce\n")
        self.skep("bob", *deploy)
        self.skep("carol", "node", "list", code=DENIED)
        self.skep("safe-1", "node", "list", code=DENIED)
        self.assertIn("only a break-glass user", self.skep("alice", *report, code=DENIED))
        self.skep("safe-1", *emergency)
        wait_for(lambda: "emergency/safe-1" in self.skep("alice", "alerts"), "the emergency is an alert")
        self.skep("alice", "backup", "create", "enforced")
        self.skep("safe-1", *report)
        self.skep("carol", "node", "list")
        self.skep("alice", "function", "delete", "wordcount", "--yes")
        self.assertIn("must be ended again", self.skep("alice", "backup", "restore", "enforced", "--yes"))
        self.assertEqual(self.skep("bob", "access", "mode"), "enforce\n")
