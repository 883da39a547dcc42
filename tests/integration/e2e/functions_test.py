"""A manifest with several functions, from the command line to classes, named arguments and batches in cells."""

import json
import os

from cluster import FAILED, USAGE
from projects import ProjectCase, write_files

CODE = """
import skep

class Model:
    def __init__(self):
        import top
        self.version = top.VERSION

    def predict(self, text, n=1):
        return [[t * k, len(text), self.version] for t, k in zip(text, n)]

def front(texts):
    return list(skep.function("model").map([{"text": text, "n": 2} for text in texts]))
"""
MANIFEST = """
runtime: python
arguments: named
packages: {python: [top]}
scaling: {max: 1}
functions:
  front: {handler: "main.py:front", calls: [model]}
  model: {handler: "main.py:Model.predict", batch: {max: 2, wait: 1m}}
"""
NUMBERS = """
import os, time

def handle(inputs):
    if "crash" in inputs:
        os._exit(9)
    if "hang" in inputs:
        time.sleep(600)
    return [int(x) for x in inputs]
"""


class Functions(ProjectCase):
    def write(self, manifest):
        folder = os.path.join(self.cluster.folder, "app")
        write_files(folder, {"main.py": CODE, "skep.yaml": manifest})
        return folder

    def dead_letters(self, name, inputs, **settings):
        """Spawns the inputs in batches, checks that all numbers succeed, and returns the dead letters."""
        c = self.cluster
        c.deploy_python(name, NUMBERS, scaling="{max: 1}", retries="{max: 1, backoff: 10ms}", limits="{poison: 2}", **settings)
        self.addCleanup(c.skep, "function", "delete", name, "--yes")
        lines = "".join(f"{json.dumps(value)}\n" for value in inputs).encode()
        outputs = c.skep("spawn", name, "--each", "--wait", input=lines, check=False).stdout.split()
        self.assertEqual(outputs, [b"%d" % value if isinstance(value, int) else b"-" for value in inputs])
        return c.rows("dead", "list", name)

    def test_20_bad_inputs_among_1000_batched_jobs_give_20_dead_letters(self):
        self.assertEqual(len(self.dead_letters("raises", ["bad" if at % 50 == 7 else at for at in range(1000)], batch="{max: 16}")), 20)

    def test_an_input_that_crashes_its_batch_dies_alone(self):
        self.assertEqual(len(self.dead_letters("crashes", ["crash", *range(7)], batch="{max: 8, wait: 10s}")), 1)

    def test_an_input_that_hangs_its_batch_dies_alone(self):
        self.assertEqual(len(self.dead_letters("hangs", ["hang", *range(7)], batch="{max: 8, wait: 1s}", timeout="2s", stop_grace="100ms")), 1)

    def test_a_deploy_warns_of_mistyped_callees_and_directories(self):
        folder = self.write("runtime: python\nhandler: main.py:front\nfunctions:\n"
                            "  a: {calls: [a, b, modle], volumes: {/data: {directory: absent}}}\n  b: {}\n")
        for options in ["--plan"], []:
            said = self.cluster.skep("deploy", "--no-trial", folder, *options).stderr.decode()
            self.assertEqual([line for line in said.splitlines() if line.startswith("warning")],
                             ["warning: an instance would fit on no node", "warning: a calls modle, which is not deployed"])
        for name in "ab":
            self.cluster.skep("function", "delete", name, "--yes")

    def test_functions_are_checked_together_and_share_one_build(self):
        c = self.cluster
        folder = self.write(MANIFEST + "  last: {command: [cat], arguments: named}\n")
        self.fails(USAGE, "deploy", folder, says=r"arguments: requires runtime: python \(function last\)")
        self.write(MANIFEST + "  last: {handler: 'main.py:front', secrets: [absent]}\n")
        said = self.fails(FAILED, "deploy", folder, "--verbose", says="(?s)no secret absent.*nothing was deployed")
        self.assertEqual([said.count(text) for text in ("packing the layer", "packages.python: uploaded", "uploaded 1 chunk")], [1, 1, 1])
        self.assertLess(said.index("packages.python: uploaded"), said.index("uploaded 1 chunk"), "code that waits for a layer may be collected")
        self.assertEqual(c.rows("function", "list"), [])

        self.write(MANIFEST)
        self.assertEqual([row["name"] for row in c.rows("deploy", folder)], ["model", "front"])
        self.assertEqual(json.loads(c.call("front", '{"texts": ["a", "b"]}')), [["aa", 2, "1.0"], ["bb", 2, "1.0"]])
        self.fails(FAILED, "call", "model", "--data", '{"txt": "a"}', says='unknown key "txt"')

        self.write(MANIFEST.replace("wait: 1m", "wait: 1ms"))
        self.assertEqual({row["name"]: row["changed"] for row in c.rows("deploy", folder, "--plan")}, {"front": False, "model": True})
        self.fails(USAGE, "deploy", folder, "--check-index", "0", says="choose it with --function")
        self.fails(USAGE, "deploy", folder, "--function", "nobody", says="front, model")
        self.assertEqual([row["name"] for row in c.rows("deploy", folder, "--function", "model")], ["model"])
        self.assertEqual(json.loads(c.call("model", '{"text": "a"}')), ["a", 1, "1.0"])
