"""HTTP requests to a web function of a development cluster."""

import contextlib
import http.client
import pathlib
import urllib.parse

from cluster import wait_for

RESPONSE_SECONDS = 120  # A first response may wait for a start and a snapshot under gVisor.
EXAMPLE = (pathlib.Path(__file__).resolve().parents[2] / "docs/examples/fastapi/app.py").read_text()


class Site:
    """A function with `login: none`. skep-web may learn of its route after the deploy has returned."""

    def __init__(self, cluster, name):
        url = urllib.parse.urlsplit(wait_for(lambda: cluster.rows("function", "show", name)[0].get("url"), f"{name} has a URL"))
        self.host, self.port = url.netloc, url.port

    @contextlib.contextmanager
    def open(self, method, target, body=None, **headers):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=RESPONSE_SECONDS)) as connection:
            connection.request(method, target, body, {"Host": self.host, **{name.replace("_", "-"): value for name, value in headers.items()}})
            with connection.getresponse() as response:
                yield response

    def request(self, method, target, body=None, **headers):
        with self.open(method, target, body, **headers) as response:
            response.body = response.read()
        return response

    def wait_routed(self):
        wait_for(lambda: self.request("GET", "/").status == 200, f"{self.host} answers")
        return self
