"""Colleagues who are invited, work, and are removed. A removed colleague's login and sandbox must end for good."""

import json
import pathlib

from app import insist, rows, skep
from interruptions import INTERRUPTIONS, REQUEST_SECONDS, Interrupted, check_exit
from record import PATIENCE_SECONDS, eventually


class Colleagues:
    def __init__(self, app):
        self.app = app
        self._removed = {}  # the login of each, by name

    def piece(self, text):
        app, name = self.app, f"{text}-of-{self.app.namespace}"
        login = self._admit(name)
        with skep.Client(**login) as client:
            try:
                app.verify("echo", text, client.function(app.name("echo")).call(text, timeout=REQUEST_SECONDS))
                sandbox = client.function(app.name("box")).sandbox(timeout="1h", wait=REQUEST_SECONDS)
                sandbox.run("sleep 3600 >/dev/null 2>&1 &", timeout=REQUEST_SECONDS)
            except skep.Gone:
                raise Interrupted("Gone") from None
            finally:
                insist(app.cluster, "user", "remove", name, "--yes")
                eventually(lambda: self._try_call(login) == "refused", f"{name} is refused")
                self._removed[name] = login
        eventually(lambda: sandbox.id not in [row["invocation"] for row in rows(app.cluster, "sandbox", "list", app.name("box"))],
                   f"the sandbox of {name} ends")

    def verify_removed(self):
        for name, login in self._removed.items():
            assert eventually(lambda: self._try_call(login), "an answer") == "refused", f"{name} is in again"

    def _admit(self, name):
        """Returns the arguments of a Client."""
        cluster = self.app.cluster
        invited = cluster.skep("invite", name, "--role", "developer", "--in", self.app.namespace, "-o", "json",
                               check=False, text=True, timeout=PATIENCE_SECONDS)
        check_exit(f"invite {name}", invited.returncode, invited.stderr)
        home = pathlib.Path(cluster.folder, "homes", name)
        home.mkdir(parents=True)
        environ = {**cluster.environ, "SKEP_CONTEXTS": str(home / "contexts.yaml")}
        done = cluster.skep("login", json.loads(invited.stdout)[0]["invitation"], env=environ, check=False, text=True, timeout=PATIENCE_SECONDS)
        check_exit(f"the login of {name}", done.returncode, done.stderr)
        saved = json.loads((home / "web.json").read_text())
        return {"url": saved["url"], "token": saved["token"], "ca": str(home / saved["ca"])}

    def _try_call(self, login):
        """Returns None after an interruption."""
        try:
            with skep.Client(**login) as client:
                client.function(self.app.name("echo")).call("probe", timeout=REQUEST_SECONDS)
        except skep.Denied:
            return "refused"
        except INTERRUPTIONS:
            return None
        return "answered"
