"""Sends Python's connections to the URLs of siblings.py to the loopback.

Subprocesses get a copy of this file as their sitecustomize.py, so it imports nothing of Skep.
"""

from __future__ import annotations

import json
import os
import socket
import sys
from typing import Any

VARIABLE = "_SKEP_URL_ROUTES"  # JSON: a URL's host and port, and the port on the loopback
_STAND_IN = "127.83.75.1"  # what the hosts resolve to; some clients keep only the address


def _key(host: object, port: object) -> tuple[str, str]:
    name = host.decode("latin-1") if isinstance(host, bytes) else str(host)
    return name.lower(), str(port)


def install() -> None:
    """Does nothing without the variable, or for a second time."""
    if VARIABLE not in os.environ or hasattr(socket.getaddrinfo, "skep_routes"):
        return
    routes = {}
    for host, port, own_port in json.loads(os.environ[VARIABLE]):
        routes[_key(host, port)] = routes[_key(_STAND_IN, port)] = own_port
    plain_getaddrinfo, plain_connect = socket.getaddrinfo, socket.socket.connect

    def getaddrinfo(host: Any, port: Any, *args: Any, **kwargs: Any) -> Any:
        host = _STAND_IN if _key(host, port) in routes else host
        return plain_getaddrinfo(host, port, *args, **kwargs)

    def connect(self: socket.socket, address: Any) -> None:
        if self.family == socket.AF_INET and isinstance(address, tuple) and len(address) == 2:
            if own_port := routes.get(_key(*address)):
                address = "127.0.0.1", own_port
        plain_connect(self, address)

    vars(getaddrinfo)["skep_routes"] = routes
    socket.getaddrinfo = getaddrinfo
    socket.socket.connect = connect  # type: ignore[assignment]


def _run_next_sitecustomize() -> None:
    sys.path.remove(os.path.dirname(__file__))
    own = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own)


if __name__ == "sitecustomize":
    install()
    _run_next_sitecustomize()
