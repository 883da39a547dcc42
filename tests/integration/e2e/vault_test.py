"""Code, images and logs are encrypted on a node's disk, and what the node held unencrypted goes away."""

import os
import pathlib
import signal
import tempfile

from cluster import BIN, ClusterCase, run, wait_for
from disk import files_holding, vault_of
from image_test import root_files, write_files

COMMAND = "[/bin/sh, -c, 'cat /app/text /etc/text; cat >&2']"


class Vault(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def node(self):
        return self.cluster.rows("node", "show", "n1")[0]

    def restart(self, stated, discard=False):
        boot = self.node()["boot"]
        self.cluster.kill("n1", signal.SIGTERM)
        if discard:
            run([f"{BIN}/skep-agent", "stop-instances", "--data", self.data])
        with open(os.path.join(self.cluster.data, "n1", "config.yaml"), "r+", encoding="utf-8") as f:
            lines = [line for line in f if not line.startswith("data_encrypted:")]
            f.seek(0)
            f.truncate()
            f.writelines([*lines, f"data_encrypted: {str(stated).lower()}\n"])
        self.cluster.restart("n1")
        wait_for(lambda: (n := self.node())["boot"] != boot and n["state"] == "ready", "n1 is back")

    def deploy(self, name):
        with tempfile.TemporaryDirectory() as root:
            write_files(root, root_files({"/etc/text": f"{name}-image-mark"}))
            self.cluster.skep("image", "import", name, root)
        self.cluster.deploy_files(name, {"text": f"{name}-code-mark "}, command=COMMAND, image=name, scaling="{idle: 10m}")

    def call(self, name):
        """Returns the instance, after it has read its code and image and logged its input."""
        self.assertIn(f"{name}-code-mark {name}-image-mark", self.cluster.skep("call", name, "-d", f"{name}-log-mark").stdout.decode())
        (row,) = self.cluster.ps(name)
        wait_for(lambda: f"{name}-log-mark".encode() in self.cluster.skep("logs", row["instance"]).stdout, "the log")
        return row["instance"]

    def holding(self, name):
        return files_holding(os.path.dirname(self.data), *(f"{name}-{kind}-mark" for kind in ("code", "image", "log")))

    def test_a_node_moves_from_plaintext_to_its_own_encrypted_filesystem(self):
        self.data = os.path.join(self.cluster.data, "n1", "data")
        if self.node()["encryption"] != "ephemeral":
            self.skipTest("the agent makes no encrypted filesystem on this machine")

        self.restart(stated=True, discard=True)
        self.assertEqual((self.node()["encryption"], vault_of(self.data)), ("stated", self.data))
        self.deploy("old")
        old = self.call("old")
        found = {os.path.relpath(path, self.data).split("/")[0] for path in self.holding("old")}
        self.assertEqual(found, {"code", "images"})

        self.restart(stated=False)
        self.deploy("new")
        new = self.call("new")
        self.assertEqual(self.holding("new"), [])
        self.assertNotEqual(files_holding(vault_of(self.data), "new-code-mark"), [])

        self.restart(stated=False)
        wait_for(lambda: self.node()["plaintext"] == "code of 1 revision, 1 image", "the report of what is left")
        self.assertEqual((self.call("old"), self.call("new")), (old, new))
        self.assertEqual(self.node()["encryption"], "ephemeral")

        for name in ("old", "new"):
            self.cluster.skep("function", "delete", name, "--yes")
        wait_for(lambda: not self.cluster.ps() and self.node()["plaintext"] == "", "no plaintext is left")
        self.assertEqual(self.holding("old") + self.holding("new"), [])


class NoVault(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def restart(self, config: pathlib.Path, text: str) -> None:
        """Starts the agent as after a reboot."""
        self.cluster.kill("n1", signal.SIGTERM)
        run([f"{BIN}/skep-agent", "stop-instances", "--data", str(config.with_name("data"))])
        config.write_text(text)
        self.cluster.restart("n1")

    def test_a_node_that_cannot_encrypt_takes_no_code_unless_it_is_allowed_to(self) -> None:
        cluster = self.cluster
        if cluster.rows("node", "show", "n1")[0]["encryption"] != "ephemeral":
            self.skipTest("the agent makes no encrypted filesystem on this machine")
        agent = pathlib.Path(cluster.folder, "lacking/skep-agent")
        agent.parent.mkdir()
        agent.write_text(f'#!/bin/sh\nexec {os.environ["SKEP_WITHOUT"]} fscrypt -- {BIN}/skep-agent "$@"\n')
        agent.chmod(0o755)
        cluster.programs_of["n1"] = str(agent.parent)
        config = pathlib.Path(cluster.data, "n1/config.yaml")
        allowing = config.read_text()
        cluster.deploy_files("plain", {"text": "plain-code-mark"}, command="[/bin/cat, /app/text]")

        self.restart(config, allowing.replace("allow_unencrypted: yes\n", ""))
        wait_for(lambda: "cannot encrypt" in cluster.rows("node", "list")[0].get("cells_why", ""), "the node refuses")
        invocation = cluster.skep("spawn", "plain", "--data", "x").stdout.decode().strip()
        wait_for(lambda: b"allow_unencrypted" in cluster.skep("why", "plain").stdout, "skep why names the step")
        self.assertEqual(files_holding(str(config.parent), "plain-code-mark"), [])

        self.restart(config, allowing)
        self.assertIn(b"plain-code-mark", cluster.skep("result", invocation, "--wait").stdout)
        self.assertNotEqual(files_holding(str(config.parent), "plain-code-mark"), [])
