"""skep cluster up FILE and skep cluster export, without hosts. tests/hosts/from_file.py has the hosts."""

import json

from cluster import DONE, FAILED, USAGE
from routes_test import RoutesCase
from web import Api

FILE = """\
# Zürich
cluster: dev
settings:
  isolation.interval: 0s
  namespaces.queued: 5000
roles:
  caller: [function.call]
access:
  operator: [olga]
namespaces:
  ml:
    cpu: 8
    memory: 16Gi
    logs: journal
    access:
      developer: [ann, group.ml]
      caller: bob
  hr:
    private: yes
    access: {owner: [hanna]}
domains:
  www.ml.test: {in: ml, certificate: www.ml.test.90.crt, key: www.ml.test.90.key}
pools:
  gpu:
    min: 0
    max: 4
    idle: 600s
    labels: {tier: fast}
    options: {type: "big: 2", tags: "a=b,c=d"}
backup:
  to: file:BACKUPS
  every: 6h
  keep: 3
"""


class ClusterFile(RoutesCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        super().prepare()
        cls.cluster.skep("setting", "set", "volumes.shared", "")
        cls.certificate("www.ml.test")
        (cls.folder / "backups").mkdir()
        cls.text = FILE.replace("BACKUPS", str(cls.folder / "backups"))
        cls.first = cls.up(cls.text)

    @classmethod
    def save(cls, text):
        path = cls.folder / "dev.yaml"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return path

    @classmethod
    def up(cls, text, *options, code=DONE):
        """Returns the changes, without the objects that the command keeps."""
        done = cls.cluster.skep("cluster", "up", cls.save(text), *options, "-o", "json", check=False)
        assert done.returncode == code, done
        return [(row["action"], row["kind"], row["name"]) for row in json.loads(done.stdout) if row["action"] != "keep"]

    def exported(self):
        return self.cluster.skep("cluster", "export").stdout.decode()

    def test_a_reserved_node_moves_between_namespaces(self):
        def owner():
            return self.cluster.rows("node", "list")[0].get("reserved_for")

        def text(ml="", hr=""):
            return self.text.replace("  ml:\n", f"  ml:\n{ml}").replace("  hr:\n", f"  hr:\n{hr}")

        def changed(*args):
            return [name.removeprefix("namespace.") for _, _, name in self.up(*args) if name.endswith((".nodes", ".confined"))]

        self.addCleanup(self.up, self.text, "--prune")
        own = "    confined: true\n    nodes: [n1, pool/gpu]\n"
        self.assertEqual(changed(text(hr=own)), ["hr.nodes", "hr.confined"])
        self.assertEqual(owner(), "hr")
        self.assertEqual(self.up(self.exported(), "--plan", "--no-hosts"), [])
        for twice in text(own, own), text(ml=own):
            self.fails(USAGE, "cluster", "up", self.save(twice), says=r"dev.yaml:\d+: .*n1 is also in the setting namespace")
        self.assertEqual(changed(text(ml=own), "--prune"), ["hr.confined", "ml.nodes", "hr.nodes", "ml.confined"])
        api = Api(self.web["url"], self.web["token"], self.web["ca"])
        self.assertEqual(api.ok("GET", "/nodes/n1")["reserved_for"], "ml")
        self.assertRegex(json.dumps(api.ok("GET", "/namespaces")), '"nodes": "n1,pool/gpu", "confined": true')
        self.up(text(ml="    nodes: [n1]\n", hr="    nodes: [n2]\n"), "--prune")
        swapped = text(ml="    nodes: [n2]\n", hr="    nodes: [n1]\n")
        self.assertEqual(changed(swapped), ["ml.nodes", "hr.nodes", "ml.nodes"])
        self.assertIn(b"n2,n1", self.cluster.skep("audit", "list", "-o", "json").stdout, "ml keeps n1 until hr takes it")
        self.cluster.transfer(self.cluster.followers()[0])
        self.assertEqual((owner(), changed(swapped)), ("hr", []))
        self.assertCountEqual(changed(self.text, "--prune"), ["hr.nodes", "ml.nodes"])
        self.assertIsNone(owner())

    def test_the_file_is_applied_once_also_under_another_leader(self):
        self.assertEqual({kind for _, kind, _ in self.first}, {"setting", "role", "access", "namespace", "domain", "pool", "backup"})
        self.shown("www.ml.test", self.folder / "www.ml.test.90.crt")
        self.assertEqual([(p["max"], p["idle_ms"]) for p in self.cluster.rows("pool", "show", "gpu")], [(4, 600000)])
        self.assertEqual([b["user"] for b in self.cluster.rows("access", "list") if b["scope"] == "hr"], ["hanna"])
        self.cluster.transfer(self.cluster.followers()[0])
        self.assertEqual(self.up(self.text), [])

    def test_a_host_has_labels_and_its_mistakes_name_their_line(self):
        text = "cluster: dev\nhosts:\n  agents:\n    - {host: n1, %s}\n"
        changed = [("change", "labels", "n1")]
        self.assertEqual(self.up(text % "labels: {zone: a, row: '1'}", "--no-hosts"), changed)
        self.assertEqual(self.up(text % "labels: {zone: a}", "--no-hosts"), [])
        self.assertEqual(self.up(text % "labels: {zone: b}", "--no-hosts", "--prune"), changed)
        self.assertEqual(self.cluster.rows("node", "show", "n1")[0]["label_sources"].count("operator"), 1)
        self.assertEqual(self.up(text % "labels: {}", "--no-hosts", "--prune"), changed)
        for wrong, says in [("lables: {}", "labels"), ("remove: maybe", "yes or no"), ("address: 'a:1'", "without a port"), ("config: {web: {}}", "not listed"),
                            ("config: {agent: {lisen: x}}", "lisen"), ("labels: {a: 'b c'}", "labels.a")]:
            self.fails(USAGE, "cluster", "up", self.save(text % wrong), "--no-hosts", says=f"dev.yaml:4: .*{says}")

    def test_editors_forms_are_the_same_file(self):
        crlf = self.text.replace("\n", "\r\n")
        for form in crlf.encode(), crlf.encode("utf-8-sig"), crlf.encode("utf-16"), b"\xfe\xff" + crlf.encode("utf-16-be"), self.text.rstrip().encode():
            self.assertEqual(self.up(form, "--plan"), [])

    def test_an_export_has_no_difference_and_no_secret(self):
        text = self.exported()
        self.assertIn("www.ml.test", text)
        self.assertNotIn("BEGIN", text)
        self.assertEqual(self.up(text, "--plan", "--prune"), [])

    def test_a_plan_changes_nothing(self):
        before, changed = self.exported(), self.text.replace("max: 4", "max: 6").replace("cpu: 8", "cpu: 9")
        wanted = [("change", "setting", "namespace.ml.cpu"), ("change", "pool", "gpu")]
        self.assertEqual(self.up(changed, "--plan", code=FAILED), wanted)
        self.assertEqual(self.exported(), before)
        self.assertEqual(self.up(changed), wanted)
        self.assertEqual(self.up(self.text), wanted)

    def test_a_mistake_names_its_line_and_changes_nothing(self):
        before = self.exported()
        for right, wrong, says in [("keep: 3", "kep: 3", "keep"), ("idle: 600s", "idle: soon", "idle"), ("memory: 16Gi", "memory: lots", "memory"),
                                   ("caller: bob", "coller: bob", "no role"), ("{in: ml,", "{in: hr,", "another namespace"),
                                   ("[function.call]", "[invite]", "invite"),
                                   ("namespaces.queued", "namespaces.qued", "qued"), ("private: yes", "private: maybe", "yes or no")]:
            line = self.text[:self.text.index(right)].count("\n") + 1
            path = self.save(self.text.replace(right, wrong).replace("[olga]", "[olga, otto]"))
            self.fails(USAGE, "cluster", "up", path, says=f"dev.yaml:{line}: .*{says}")
        self.assertEqual(self.exported(), before)

    def test_one_run_makes_a_namespace_private_and_keeps_its_export(self):
        text = "cluster: dev\nnamespaces: {legal: {logs: journal, private: %s}}"
        self.up(text % "no")
        self.addCleanup(self.cluster.skep, "namespace", "delete", "legal", "--yes")
        self.up(text % "yes")
        self.assertEqual(self.up(text % "yes", "--plan"), [])

    def revoke(self, *users: str) -> None:
        for binding in self.cluster.rows("access", "list"):
            if binding["user"] in users:
                self.cluster.skep("access", "revoke", str(binding["id"]))

    def test_access_ends_with_its_last_line(self) -> None:
        text = "cluster: dev\nnamespaces: {default: {%s}}"
        self.up(text % "access: {developer: leaver}, functions: {f: {access: {owner: leaver}}}")
        self.assertEqual(self.up(text % "", "--plan", code=FAILED), [])
        self.assertEqual(self.up(text % "", "--prune"), [("remove", "access", "leaver as developer in default")])
        self.assertEqual(self.up(text % "functions: {}", "--prune"), [("remove", "access", "leaver as owner in default/f")])

    def test_any_other_access_is_drift(self) -> None:
        path = self.save(self.exported())
        self.addCleanup(self.revoke, "extra", "pool-runner.x")
        for user, role, scope, *more in ("extra", "root", "cluster", "--for", "8760h"), ("extra", "owner", "ml/f"), ("pool-runner.x", "viewer", "cluster"):
            self.cluster.skep("access", "grant", user, role, "--in", scope, *more)
            plan = self.cluster.skep("cluster", "up", path, "--plan", "--prune", check=False)
            self.assertEqual(plan.returncode, FAILED)
            self.assertIn(f"{user} as {role} in {scope}", plan.stdout.decode())
            self.assertIn(user, self.exported())
            self.revoke(user)
        self.token("ci", "viewer", "ml")
        self.assertRegex(self.cluster.skep("cluster", "up", path, "--plan", "--prune").stdout.decode(), "keep .*token.*ci as viewer in ml until")

    def test_access_that_the_caller_cannot_read_fails_the_plan(self) -> None:
        self.addCleanup(self.revoke, "oscar")
        oscar = self.user("oscar", "operator@cluster")
        plan = self.cluster.skep("cluster", "up", self.save("cluster: dev\nnamespaces: {ml: {access: {}}}"), "--plan", *oscar, check=False)
        self.assertEqual(plan.returncode, FAILED)
        self.assertIn(b"you lack the permission access.read", plan.stdout)
        self.assertEqual(self.up("cluster: dev\nnamespaces: {ml: {cpu: 8}}", "--plan", *oscar), [])

    def test_prune_ends_rights_and_keeps_data(self):
        self.addCleanup(self.up, self.text)
        self.deploy("shop/app", "{}")
        self.cluster.skep("access", "grant", "mallory", "developer", "--in", "ml")
        self.cluster.skep("domain", "add", "old.test", "--in", "ml")
        self.assertEqual(self.up(self.text), [])
        self.assertEqual(self.up(self.text, "--prune"), [("remove", "domain", "old.test"), ("remove", "access", "mallory as developer in ml")])
        self.assertNotIn("mallory", self.exported())
        self.assertEqual([f["name"] for f in self.cluster.rows("function", "list")], ["shop/app"])
