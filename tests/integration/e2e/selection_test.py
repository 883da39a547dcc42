"""How commands select their objects: namespaces, short IDs, long lists, and the settings that hold."""

import json
import pathlib

from cluster import FAILED, USAGE, ClusterCase, wait_for

BROKEN = """
def inner():
    raise KeyError("first")
def handle(p):
    try:
        inner()
    except KeyError as error:
        raise ValueError("broken") from error
"""


class Selection(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.cluster.skep("namespace", "create", "shop")
        for name in "cart", "shop/cart":
            cls.cluster.skep("secret", "set", name, "--file", "-", input=b"value")
            cls.cluster.deploy_python(name, BROKEN, retries="{max: 0}", schedules="[{name: yearly, cron: '0 0 29 2 *'}]", scaling="{idle: 10m}")
        cls.dead = {name: cls.cluster.skep("spawn", name).stdout.decode().strip() for name in ("cart", "shop/cart")}
        wait_for(lambda: len(cls.cluster.rows("dead", "list")) == 2, "two dead letters")

    def test_a_list_has_the_rows_of_one_namespace(self):
        for command in ("function list", "function failures", "function changes", "ps", "why", "invocation list", "dead list", "schedule list", "secret list"):
            for space, name in ("shop", "shop/cart"), ("default", "cart"):
                found = {row.get("function", row.get("name")) for row in self.cluster.rows(*command.split(), "--in", space)}
                self.assertEqual(found - {"bulk", "slow", "absent", "unfinished"}, {name}, command)
            said = self.cluster.skep(*command.split(), "--in", "shpo", check=False).stderr
            self.assertRegex(said, b"no namespace .*is named shpo", command)
        self.assertEqual([row["function"] for row in self.cluster.rows("function", "failures", "cart", "--namespace", "shop")], ["shop/cart"])
        self.cluster.skep("token", "create", "ci", "--in", "shop/cart")
        self.assertEqual([row["token"] for row in self.cluster.rows("token", "list", "--in", "shop")], ["ci"])
        self.assertEqual({row["scope"].partition("/")[0] for row in self.cluster.rows("access", "list", "dev", "--in", "shop")}, {"shop"})
        self.assertEqual(self.cluster.skep("cache", "list", "--in", "shop").stderr, b"")

    def test_in_guards_the_removal_of_a_domain(self):
        self.cluster.skep("domain", "add", "www.shop.test", "--in", "shop")
        self.fails(FAILED, "domain", "remove", "www.shop.test", "--in", "default", "--yes", says="namespace default has no domain www.shop.test")
        self.fails(USAGE, "domain", "remove", "www.shop.test", "--in", "", "--yes")
        self.cluster.skep("domain", "remove", "www.shop.test", "--in", "shop", "--yes")
        self.assertEqual(self.cluster.rows("domain", "list"), [])

    def test_in_is_the_scope_of_a_question_about_access(self):
        self.cluster.skep("access", "grant", "dana", "developer", "--in", "shop")
        self.cluster.skep("access", "can", "dana", "log.read", "--in", "shop")
        self.fails(FAILED, "access", "can", "dana", "log.read", "--in", "default")
        self.assertIn("dana", [row["user"] for row in self.cluster.rows("access", "who", "log.read", "--in", "shop")])
        self.fails(USAGE, "access", "who", "log.read", "cart", "--in", "shop", says="either SCOPE or --in")

    def test_every_command_takes_the_short_forms_of_an_id(self):
        cluster, whole = self.cluster, self.dead["shop/cart"]
        instance = cluster.ps("shop/cart")[0]["instance"]
        for short in whole[:-2], f"v-\u2026{whole[-6:]}", f"v-...{whole[-6:]}":
            self.assertEqual(cluster.rows("invocation", "show", short)[0]["invocation"], whole)
            self.assertEqual(cluster.rows("invocation", "attempts", short)[0]["instance"], instance)
            self.fails(FAILED, "result", short, says="broken")
            self.assertIn(b"broken", cluster.skep("logs", short, "--attempt", "1").stdout)
            self.assertIn(whole, {row["subject"] for row in cluster.rows("why", short)})
        self.assertIn(b"broken", cluster.skep("logs", f"i-\u2026{instance[-6:]}").stdout)
        self.fails(USAGE, "logs", "i-...", says="is ambiguous; it matches i-")
        self.assertIn(instance.encode(), cluster.skep("logs", "i-...", "--in", "shop").stdout)
        self.fails(FAILED, "dead", "purge", whole, "--in", "default", "--yes", says="no invocation matches .* in namespace default")
        for command in "logs", "why":
            self.fails(FAILED, command, whole, "--in", "default", says="no invocation matches .* in namespace default")
            cluster.skep(command, whole, "--in", "shop")
        self.assertEqual([row["invocation"] for row in cluster.rows("invocation", "show", "v-0", "--in", "shop")], [whole])
        self.assertEqual(cluster.rows("invocation", "attempts", "v-0", "--in", "shop")[0]["instance"], instance)
        self.fails(FAILED, "why", "v-...ZZZZZZZZ", says="no invocation matches")

    def test_a_logged_traceback_has_only_the_functions_frames(self):
        log = self.cluster.skep("logs", "cart", "-n", "100").stdout.decode()
        self.assertRegex(log, r"(?s)in inner.*KeyError.*direct cause.*in handle.*ValueError: broken")
        self.assertNotIn("skep_runner", log)
        for name, code in ("absent", "import absent\n"), ("unfinished", "def handle(\n"):
            self.cluster.deploy_python(name, code)
            self.fails(FAILED, "call", name)
            said = self.cluster.skep("logs", name).stdout.decode()
            self.assertRegex(said, r'File "/app/main.py", line 1')
            self.assertNotRegex(said, "skep_runner|importlib")
            self.cluster.skep("function", "delete", name, "--yes")
        self.assertIn(b"give --lines 20", self.cluster.skep("logs", "cart", "--tail", "20").stderr)

    def test_a_long_list_is_complete_or_says_that_it_is_cut(self):
        cluster = self.cluster
        cluster.deploy_python("bulk", "def handle(p): return p")
        ids = cluster.skep("spawn", "bulk", "--each", "--delay", "1h", input=b"1\n" * 2100).stdout.decode().split()
        urgent = cluster.skep("spawn", "bulk", "--delay", "1h", "--priority", "9").stdout.decode().strip()

        def listed(*options):
            done = cluster.skep("invocation", "list", "bulk", "-o", "json", *options)
            return [row["invocation"] for row in json.loads(done.stdout)], b"the list is cut" in done.stderr

        everything, cut = listed("--all")
        self.assertEqual((sorted(everything), cut), (sorted([*ids, urgent]), False))
        self.assertEqual(listed(), (everything[:1000], True))
        self.assertEqual(listed("--limit", "2101"), (everything, False))
        for order in "-created", "-prio":
            self.assertEqual(listed("--sort", order, "--limit", "1"), ([urgent], True))
        self.assertEqual(listed("--state", "running"), ([], False))
        self.fails(USAGE, "invocation", "list", "--state", "failed", says="not queued, delayed")
        self.assertIn(b"more invocations may match", cluster.skep("invocation", "show", "v-01").stderr)

    def test_no_wait_keeps_the_canary_release(self):
        folder = pathlib.Path(self.cluster.folder, "slow")
        folder.mkdir()
        (folder / "skep.yaml").write_text("name: slow\ncommand: [cat]\n")
        self.cluster.skep("deploy", folder, "--no-trial")
        (folder / "more").touch()
        self.assertIn(b"see skep release status slow", self.cluster.skep("deploy", folder, "--canary", "10%", "--no-wait").stderr)
        self.cluster.skep("release", "abort", "slow", "--in", "default")

    def test_a_setting_has_the_value_that_holds(self):
        cluster = self.cluster

        def value(key):
            row = cluster.rows("setting", "get", key)[0]
            return row["value"], row["source"]

        self.fails(FAILED, "setting", "set", "namespace.shpo.gpus", "0", says="no namespace is named shpo")
        self.assertEqual(cluster.skep("setting", "set", "namespace.shop.gpus", "0").stderr, b"")
        cluster.skep("setting", "set", "namespaces.running", "70")
        cluster.skep("setting", "set", "tenant.default.weight", "2")
        self.assertEqual([value(key) for key in ("namespace.shop.gpus", "namespace.shop.running", "tenant.a.b.weight")],
                         [("0", "set"), ("70", "namespaces.running"), ("2", "tenant.default.weight")])
        self.assertRegex(" ".join(value("namespace.shop.images")), r"^\d+[GT]i default$")  # It follows the disk.
        self.assertEqual(cluster.skep("setting", "get", "audit.keep").stdout, b"9600h\n")
        self.fails(USAGE, "setting", "get", "audit.kep", says="no setting is named")
        defaults = {row["key"]: row["value"] for row in cluster.rows("setting", "list", "--all") if row["source"] == "default"}
        self.assertEqual(defaults["placement.policy"], "room")
        self.assertFalse(defaults.keys() & {row["key"] for row in cluster.rows("setting", "list")})
