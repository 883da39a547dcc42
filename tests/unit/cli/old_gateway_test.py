"""skep sends no request through a gateway from before release 0.3.0. The argument is the program."""
import http.server
import os
import ssl
import subprocess
import sys
import tempfile
import threading
import unittest

SKEP = sys.argv.pop(1)
# An envelope with the request number of the CLI's first request, and a reply without an error.
REPLY = b"\x08\x01\x10" + b"\xff" * 9 + b"\x01\x8a\x01\x00"


class Gateway(http.server.BaseHTTPRequestHandler):
    """Answers the CLI's first request, and denies each action."""

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        self.server.asked.append(self.path.rsplit("/", 1)[1])
        is_query = self.server.asked[-1] == "query"
        body = len(REPLY).to_bytes(4, "little") + REPLY if is_query else b'{"code": "DENIED", "detail": "not for you"}'
        self.send_response(200 if is_query else 403)
        self.send_header("content-type", "application/skep-messages" if is_query else "application/problem+json")
        self.send_header("content-length", len(body))
        self.send_header("skep-version", self.server.version)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


class OldGateway(unittest.TestCase):
    def cordon(self, version):
        """Returns the command's errors, and the types of the messages that the gateway got."""
        folder = self.enterContext(tempfile.TemporaryDirectory())
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test",
                        "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "cert"], cwd=folder, check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{folder}/cert", f"{folder}/key")
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Gateway))
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.version, server.asked = version, []
        server.handle_error = lambda *_: None  # The CLI may exit during an answer.
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        environ = {name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}
        environ |= {"HOME": folder, "SKEP_URL": f"https://127.0.0.1:{server.server_port}", "SKEP_CA": f"{folder}/cert", "SKEP_TOKEN": "skep_" + "0" * 64}
        done = subprocess.run([SKEP, "node", "cordon", "n1"], env=environ, capture_output=True, text=True, timeout=60, check=False)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr, set(server.asked)

    def test_an_older_gateway_is_refused_with_both_ways(self):
        said, asked = self.cordon(20)
        self.assertRegex(said, "older than 0.3.0: upgrade the cluster to 0.3.0 .*; or stop all daemons")
        self.assertEqual(asked, {"query"})

    def test_a_gateway_of_the_oldest_release_gets_the_request(self):
        said, asked = self.cordon(21)
        self.assertIn("not for you", said)
        self.assertIn("admin", asked)


if __name__ == "__main__":
    unittest.main()
