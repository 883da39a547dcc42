"""Where the data of a private namespace or a phi function must not go, and the revocation of a lost laptop."""

import os

from cluster import DENIED, FAILED, run, wait_for
from projects import write_files
from routes_test import RoutesCase


class Exits(RoutesCase):
    def test_the_access_log_has_no_path_of_a_phi_function(self):
        self.deploy("shop/records", "{login: none}", data_class="phi")
        self.deploy("shop/site", "{login: none}")
        self.configure(functions="access_log: yes, ")
        for host in ("records", "site"):
            self.assertEqual(self.get(f"{host}--shop.localhost", f"/of-{host}").status, 200)
        wait_for(lambda: "/of-site" in self.cluster.log("w1"), "the access log has the request")
        self.assertIn("shop/records", self.cluster.log("w1"))
        self.assertNotIn("/of-records", self.cluster.log("w1"))

    def test_logs_end_with_their_namespace(self):
        def labels():
            return run(["grep", "-rls", "--include=*.function", "^vault/", self.folder / "data/n1"]).stdout

        self.cluster.skep("namespace", "create", "vault", "--private")
        self.cluster.deploy_python("vault/f", "def handle(p):\n    print('secret', flush=True)\n")
        self.cluster.call("vault/f", "1")
        self.cluster.skep("function", "delete", "vault/f", "--yes")
        wait_for(labels, "the instance has ended")
        self.cluster.skep("namespace", "delete", "vault", "--yes")
        wait_for(lambda: not labels(), "the node has deleted the log")
        self.assertNotIn(b"secret", self.cluster.skep("logs", "vault/f", check=False).stdout)

    def test_a_guests_function_calls_only_while_the_guest_may(self):
        self.cluster.skep("namespace", "create", "clinic", "--private")
        self.cluster.deploy_python("clinic/read", "def handle(p):\n    return 'record'\n")
        guest = self.user("guest", "developer@shop")
        self.cluster.skep("access", "grant", "guest", "invoker", "--in", "clinic", "--for", "1h")
        write_files(folder := self.folder / "relay", {"skep.yaml": "name: shop/relay\nruntime: python\nhandler: main.py:handle\ncalls: [clinic/read]\n",
                                                      "main.py": "import skep\ndef handle(p):\n    return skep.function('clinic/read').call(1)\n"})
        self.assertIn(b"can call clinic/read only until", self.cluster.skep("deploy", folder, *guest).stderr)
        self.assertIn(b"record", self.cluster.call("shop/relay", "1"))
        self.cluster.skep("access", "revoke", *[row["id"] for row in self.cluster.rows("access", "list") if (row["user"], row["scope"]) == ("guest", "clinic")])
        self.fails(FAILED, "call", "shop/relay", says="no valid binding")

    def test_a_lost_laptop_is_revoked_alone(self):
        machines = [{**self.cluster.environ, "SKEP_CONTEXTS": os.path.join(self.folder, name, "contexts.yaml")} for name in ("lost", "desk")]
        for env in machines:
            token = self.cluster.skep("ca", "token", "--role", "user", "--name", "uma", "--grant", "owner@shop").stdout
            self.cluster.skep("join", "--token-file", "-", "--name", "uma", env=env, input=token)
        service = self.cluster.skep("token", "create", "web", "--role", "viewer", "--in", "shop", env=machines[0]).stdout.decode().strip()
        held = sorted((row for row in self.cluster.rows("ca", "list", "certificates") if row["user"] == "uma"), key=lambda row: row["created_ms"])
        self.assertEqual(len(held), 2)
        self.assertIn(held[0]["serial"][:16], [row for row in self.cluster.rows("user", "list") if row["user"] == "uma"][0]["certificates"])
        self.cluster.skep("ca", "revoke", held[0]["serial"], "--yes")
        self.fails(DENIED, "whoami", env=machines[0])
        self.cluster.skep("whoami", env=machines[1])
        self.assertEqual(self.get("localhost", "/api/v1/functions", token=service).status, 200)
