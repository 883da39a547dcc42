"""A W3C trace context, from each kind of caller to the handler and its children."""

import json

from cluster import USAGE, wait_for
from routes_test import RoutesCase
from web import Api

CODE = """
import skep

def handle(ask, context):
    if ask == "nested":
        child = skep.function("seer")
        return [context.trace, child.call(), child.spawn().result()]
    if ask == "retried" and context.attempt == 1:
        raise ValueError("not yet")
    return context.trace
"""
TRACE = "0123456789abcdef0123456789abcdef"
PARENT, OTHER = f"00-{TRACE}-00000000000000a1-01", f"00-{'7' * 32}-{'7' * 16}-00"
BOTH = {"traceparent": PARENT, "tracestate": "a=1,b=2"}


class Traces(RoutesCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        cls.cluster.deploy_python("seer", CODE, calls="[seer]", scaling="{concurrency: 4}", retries="{max: 1, backoff: 1ms}", web="{login: none}")
        cls.configure(functions="access_log: yes, ")
        cls.api = Api(cls.web["url"], cls.web["token"], cls.web["ca"])

    def skep(self, *args, stdin=b"", **variables):
        return json.loads(self.cluster.skep(*args, input=stdin, env={**self.cluster.environ, **variables}).stdout)

    def test_the_cli_takes_an_option_or_the_environment(self):
        self.assertEqual(self.skep("call", "seer", "--data", '"nested"', TRACEPARENT=PARENT, TRACESTATE="a=1, b=2"), [BOTH] * 3)
        self.assertEqual(self.skep("spawn", "seer", "--each", "--wait", "--traceparent", PARENT, stdin=b'"retried"\n', TRACESTATE="a=1,b=2"), BOTH)
        self.assertEqual(self.skep("call", "seer", "--traceparent", OTHER, TRACEPARENT=PARENT, TRACESTATE="a=1"), {"traceparent": OTHER})
        https = {"SKEP_URL": self.web["url"], "SKEP_TOKEN": self.web["token"], "SKEP_CA": self.web["ca"]}
        for command in (("call", "seer"), ("spawn", "seer", "--wait")):
            self.assertEqual(self.skep(*command, TRACEPARENT=PARENT, TRACESTATE="a=1,b=2", **https), BOTH)
        self.assertEqual(self.skep("call", "seer", TRACEPARENT=PARENT.upper(), TRACESTATE="a=1"), {})
        for command in ("call", "spawn"):
            self.fails(USAGE, command, "seer", "--traceparent", PARENT.upper(), says="--traceparent: expected 00-")

    def test_a_runner_without_the_feature_gets_the_call_without_its_context(self):
        self.cluster.deploy_python("older", f"import skep_runner._runner.main\nskep_runner._runner.main.FEATURES = 3\n{CODE}")
        self.assertEqual(self.skep("call", "older", "--traceparent", PARENT), {})

    def test_the_api_takes_the_headers_and_shows_the_trace_id(self):
        path = "/api/v1/functions/seer"
        self.assertEqual(self.api.ask("POST", f"{path}/call", b"", **BOTH).body, json.dumps(BOTH, separators=(",", ":")).encode())
        self.assertIn(PARENT.encode(), self.api.ask("POST", f"{path}/call", b"", Accept="application/skep-items", **BOTH).body)
        self.assertEqual(self.api.ask("POST", f"{path}/call", b"", traceparent="x" * 1000, tracestate="a=1").body, b"{}")
        self.assertEqual(self.api.ask("POST", f"{path}/call", b"", traceparent=PARENT, TraceParent=PARENT).body, b"{}")
        spawned = [self.api.ok("POST", "/functions/seer/spawn", b"", **BOTH), *self.api.ok("POST", "/functions/seer/spawns", {"items": [{}]}, **BOTH)["items"]]
        for invocation in (each["invocation"] for each in spawned):
            self.assertEqual(self.skep("result", invocation, "--wait"), BOTH)
            self.assertEqual(self.api.ok("GET", f"/invocations/{invocation}", traceparent="any")["trace_id"], TRACE)
            self.assertRegex(self.cluster.skep("invocation", "show", invocation).stdout.decode(), f"trace_id +{TRACE}\n")

    def test_a_web_function_gets_the_header_and_its_children_continue_the_trace(self):
        self.assertEqual(self.get("seer.localhost", method="POST", body=b'"nested"', **BOTH).json, [BOTH] * 3)
        wait_for(lambda: TRACE in self.cluster.log("w1"), "the access log has the trace ID")
        self.deploy("headers", "{login: none}")
        seen = wait_for(lambda: self.get("headers.localhost", traceparent="not valid").json.get("headers"), "the function has its route")
        self.assertEqual(seen["traceparent"], "not valid")
