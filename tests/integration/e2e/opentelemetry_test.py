"""The OpenTelemetry SDK in a caller and in handlers: their spans form one trace."""

import json
import os
import shutil
import sys
import unittest
from pathlib import Path

from cluster import ClusterCase, run, sanitized, wait_for

SDK = "/var/cache/skep-opentelemetry"
ROOT = Path(__file__).resolve().parents[3]
SETUP = """
import skep
from opentelemetry import propagate, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

provider, exporter = TracerProvider(), InMemorySpanExporter()
provider.add_span_processor(BatchSpanProcessor(exporter))
tracer = provider.get_tracer("test")

def exported(span):
    provider.force_flush()
    (s,) = (s for s in exporter.get_finished_spans() if s.context.span_id == span.context.span_id)
    return {"trace": s.context.trace_id, "id": s.context.span_id, "parent": s.parent and s.parent.span_id, "state": s.context.trace_state.to_header()}
"""
HANDLER = SETUP + """
with tracer.start_as_current_span("load"):
    pass

def handle(way: bytes, context):
    with tracer.start_as_current_span("handle", context=propagate.extract(context.trace)) as span:
        own = skep.function(NAME)
        below = own.call() if way.startswith(b"call") else own.spawn(b" " * len(way)).result() if way.startswith(b"spawn") else []
    return [exported(span), *below]
"""
CALLER = SETUP + """
import json, sys
f = skep.function(sys.argv[1])
ways = (lambda: f.call(b"call"), lambda: f.spawn(b"spawn" + bytes(5 << 20)).result(), lambda: next(f.map([b"call" + bytes(1 << 20)])),
        lambda: next(f.stream(b"spawn")))
for way in ways:
    with tracer.start_as_current_span("caller", context=propagate.extract({"traceparent": f"00-{7:032x}-{8:016x}-01", "tracestate": "a=1"})) as span:
        below = way()
    print(json.dumps([exported(span), *below]))
"""


@unittest.skipUnless(os.path.isdir(SDK), "no OpenTelemetry SDK")
class OneTrace(ClusterCase):
    AGENTS, GVISOR = 1, True

    def deploy(self, name, isolation):
        folder = Path(self.cluster.folder, name)
        shutil.copytree(SDK, folder, ignore=shutil.ignore_patterns("pip*", "setuptools*", "wheel*", "__pycache__"))
        (folder / "main.py").write_text(f"NAME = {name!r}{HANDLER}")
        (folder / "skep.yaml").write_text(f"name: {name}\nruntime: python\nhandler: main.py:handle\ncalls: [{name}]\nisolation: {isolation}\n"
                                          "snapshot: memory\nresources: {memory: 256Mi}\nscaling: {concurrency: 4, idle: 1s}\n")
        self.cluster.skep("deploy", "--no-trial", folder, timeout=280)

    def restored_span(self, name):
        """Of a call without a context, in a new instance from the snapshot."""
        def attempt():
            wait_for(lambda: not self.cluster.ps(name), "the instance stops")
            answer = self.cluster.call_json(name)
            return answer["origin"] in ("restored", "standby") and json.loads(answer["output"])[0]

        return wait_for(attempt, "a restored instance", deadline=120)

    def check(self, name, isolation):
        self.deploy(name, isolation)
        if isolation == "gvisor" or not sanitized():
            first, second = self.restored_span(name), self.restored_span(name)
            self.assertEqual((first["parent"], second["parent"]), (None, None))
            self.assertNotEqual(first["trace"], second["trace"])
        environ = {**self.cluster.environ, "PYTHONPATH": f"{ROOT}/clients/python:{SDK}", "no_proxy": "*"}
        done = run([sys.executable, "-B", "-c", CALLER, name], env=environ, timeout=280)
        self.assertEqual(done.returncode, 0, done.stderr.decode())
        chains = [json.loads(line) for line in done.stdout.splitlines()]
        self.assertEqual(len(chains), 4)
        for caller, handler, nested in chains:
            self.assertEqual([span["parent"] for span in (caller, handler, nested)], [8, caller["id"], handler["id"]])
            self.assertEqual({(span["trace"], span["state"]) for span in (caller, handler, nested)}, {(7, "a=1")})

    def test_in_a_cell(self):
        self.check("celled", "cell")

    @unittest.skipUnless(os.path.exists("/usr/bin/runsc"), "no runsc")
    def test_under_gvisor(self):
        self.check("guarded", "gvisor")
