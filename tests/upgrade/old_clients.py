"""The Python and Node clients of the previous release, and its CLI over HTTPS."""

import importlib
import json
import sys
from pathlib import Path

from cluster import DONE, run
from contents import NODES, expect, write_project
from previous_release import PROGRAMS, SOURCE

PYTHON_CLIENT = str(SOURCE / "clients/python")
NODE_PROGRAM = """
const { fn } = await import(process.argv[1]);
const echo = fn("shop/echo");
const outputs = [await echo.call(1), await (await echo.spawn(2)).result()];
for await (const output of echo.map([3, 4])) outputs.push(output);
console.log(JSON.stringify(outputs));
"""
DEPLOY_SECONDS = 240


class OldClients:
    def __init__(self, cluster, tokens):
        self.cluster, self.tokens, self.deploys = cluster, tokens, 0
        self.web = json.loads(Path(cluster.contexts).with_name("web.json").read_text())
        sys.path.insert(0, PYTHON_CLIENT)
        self.skep = importlib.import_module("skep")
        expect.assertIn(SOURCE, Path(self.skep.__file__).parents)
        self.sandboxes = {node: self.function(f"shop/box-{node}").sandbox() for node in NODES}
        for node, sandbox in self.sandboxes.items():
            sandbox.write("/tmp/node", node)

    def function(self, name, token="app"):
        client = self.skep.Client(self.web["url"], self.tokens[token], ca=self.web["ca"])
        return client.function(name)

    def _run(self, *command):
        environ = {**self.cluster.environ, "SKEP_URL": self.web["url"], "SKEP_CA": self.web["ca"],
                   "SKEP_TOKEN": self.tokens["ci"], "PYTHONPATH": PYTHON_CLIENT}
        done = run(command, env=environ, timeout=DEPLOY_SECONDS)
        expect.assertEqual(done.returncode, DONE, f"{command}: {done.stderr.decode()}")
        return done.stdout

    def python_skep(self, *args):
        return self._run(sys.executable, "-m", "skep", *args)

    def https_skep(self, *args):
        return self._run(f"{PROGRAMS}/skep", *args)

    def check(self):
        for node, sandbox in self.sandboxes.items():
            expect.assertEqual(sandbox.run("cat /tmp/node").stdout, node.encode())
        echo = self.function("shop/echo")
        expect.assertEqual([echo.call(1), echo.spawn(2).result(60), *echo.map([3, 4])],
                           [1, 2, 3, 4])
        expect.assertRaises(self.skep.Denied, self.function("lab/cat").call, 1)
        expect.assertRaises(self.skep.Denied, self.function("shop/echo", "retired").call, 1)
        outputs = self._run("node", "--input-type=module", "--eval", NODE_PROGRAM,
                            SOURCE / "clients/node/skep.mjs")
        expect.assertEqual(json.loads(outputs), [1, 2, 3, 4])
        for skep in self.https_skep, self.python_skep:
            self.deploys += 1
            code = f"def handle():\n    yield from ['revision', '{self.deploys}']\n"
            skep("deploy", write_project(self.cluster, "shop/pushed", code))
            expect.assertEqual(list(self.function("shop/pushed").stream()),
                               ["revision", str(self.deploys)])
            expect.assertEqual(skep("exec", "shop/pushed", "--", "cat", "/app/main.py"),
                               code.encode())
