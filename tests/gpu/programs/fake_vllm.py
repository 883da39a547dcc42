"""fake_vllm.py serve MODEL --port PORT: answers the suite's requests to vLLM in a rehearsal, from a model on the fake driver."""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

os.environ["MODEL_MIB"] = "8"
import driver_model  # noqa: E402


class Requests(BaseHTTPRequestHandler):
    is_asleep = False

    def answer(self, status, value=None):
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.answer(200 if self.path == "/health" else 404)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path in ("/sleep?level=1", "/wake_up") and "--enable-sleep-mode" in sys.argv:
            Requests.is_asleep = self.path != "/wake_up"
            self.answer(200)
        elif self.path == "/v1/completions" and not self.is_asleep:
            request = json.loads(body)
            tokens = request["max_tokens"] * len(request["prompt"])
            self.answer(200, {"choices": [{"logprobs": driver_model.handle()}], "usage": {"completion_tokens": tokens}})
        else:
            self.answer(503)


HTTPServer(("127.0.0.1", int(sys.argv[sys.argv.index("--port") + 1])), Requests).serve_forever()
