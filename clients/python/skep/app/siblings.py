"""Lets an instance reach the public URLs of its application's web functions.

The network often keeps an instance from the gateways. For such a URL, a thread of the instance
listens on the loopback, and passes each request to the function's base URL (`calls` in the
manifest). So this opens no way to a gateway, or to any other function. The relay asks for no
token, so only a public function is served like that. Its base URL has no secret path:
agent/runners/http/api_urls.c.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import importlib.util
import json
import os
import re
import shutil
import socket
import ssl
import sys
import tempfile
import threading
import time
from typing import NamedTuple
from urllib.parse import urlsplit

from . import sibling_names

_LOOPBACK = "127.0.0.1"
_OWN_HOSTS = (_LOOPBACK, "::1", "localhost")
_PROBE_S = 1.0
_PIECE_BYTES = 64 << 10  # also the limit of a request's head
_TRUST_VARIABLES = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
_SYSTEM_BUNDLES = ("/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt")
# A gateway drops these too: scheduler/web/proxy/function_headers.c.
_DROPPED_HEADERS = (b"connection:", b"forwarded:", b"x-forwarded-", b"x-real-ip:", b"proxy:")


class Sibling(NamedTuple):
    name: str
    scheme: str
    host: str
    port: int
    base_port: int | None  # of its base URL; None if its requests must pass a gateway


def sibling_of(name: str, url: str, callee: str | None) -> Sibling:
    """`callee` is the name in `calls`, if requests may go there."""
    parts = urlsplit(url)
    base_port = None
    if callee is not None:
        variable = "SKEP_URL_" + re.sub("[^A-Z0-9]", "_", callee.upper().replace("/", "__"))
        base_port = urlsplit(os.environ.get(variable, "")).port
    port = parts.port or (443 if parts.scheme == "https" else 80)
    return Sibling(name, parts.scheme, parts.hostname or "", port, base_port)


def _unreachable(siblings: list[Sibling]) -> list[Sibling]:
    """The others keep their way through a gateway. The resolver may hang, so threads ask.

    A sibling without a base URL has only that way, and keeps it if a gateway is slow or restarts.
    """
    probed = [sibling for sibling in siblings if not sibling.host.endswith(".localhost")]
    kept = {each for each in probed if each.base_port is None and each.host not in _OWN_HOSTS}

    def probe(sibling: Sibling) -> None:
        try:
            socket.create_connection((sibling.host, sibling.port), _PROBE_S).close()
        except OSError as error:
            if not isinstance(error, (socket.timeout, ConnectionError)):
                kept.discard(sibling)
        else:
            kept.add(sibling)

    threads = [threading.Thread(target=probe, args=(sibling,), daemon=True) for sibling in probed]
    for thread in threads:
        thread.start()
    end = time.monotonic() + _PROBE_S
    for thread in threads:
        thread.join(max(0.0, end - time.monotonic()))
    return [sibling for sibling in siblings if sibling not in kept]


# ---- Requests ----


def _refusal(status: str, text: str) -> bytes:
    print(f"skep: {text}", file=sys.stderr, flush=True)
    body = text.encode() + b"\n"
    head = f"HTTP/1.1 {status}\r\ncontent-type: text/plain\r\ncontent-length: {len(body)}\r\n"
    return head.encode() + b"connection: close\r\n\r\n" + body


def _header(lines: list[bytes], name: bytes) -> str:
    values = (line[len(name) + 1 :] for line in lines if line.lower().startswith(name + b":"))
    return next(values, b"").strip().decode("latin-1")


def _forwarded(lines: list[bytes], scheme: str) -> bytes:
    """A connection carries one request, so only its first head needs to be read."""
    connection = b"upgrade" if _header(lines, b"upgrade") else b"close"
    kept = [
        line for line in lines if not line.lower().replace(b"_", b"-").startswith(_DROPPED_HEADERS)
    ]
    added = [
        b"connection: " + connection,
        b"x-forwarded-for: " + _LOOPBACK.encode(),
        b"x-forwarded-host: " + _header(lines, b"host").encode("latin-1"),
        b"x-forwarded-proto: " + scheme.encode(),
    ]
    return b"\r\n".join([*kept, *added, b"", b""])


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(_PIECE_BYTES):
            writer.write(data)
            await writer.drain()


async def _relay(
    siblings: list[Sibling], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    lines = (await reader.readuntil(b"\r\n\r\n"))[:-4].split(b"\r\n")
    host = urlsplit("//" + _header(lines, b"host")).hostname
    sibling = next((each for each in siblings if each.host == host), None)
    if sibling is None:
        text = f"{host} is not a web function whose URL this function's code asks for"
        writer.write(_refusal("404 Not Found", text))
    elif sibling.base_port is None:
        text = (
            f"a request to {sibling.name} must pass a gateway, and this instance reaches none; "
            "requires_proxy_auth=False or --public opens the function"
        )
        writer.write(_refusal("401 Unauthorized", text))
    else:
        far_reader, far_writer = await asyncio.open_connection(_LOOPBACK, sibling.base_port)
        far_writer.write(_forwarded(lines, sibling.scheme))
        await asyncio.gather(_copy(reader, far_writer), _copy(far_reader, writer))


async def _serve_connection(
    siblings: list[Sibling], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    broken = (OSError, EOFError, ValueError, asyncio.LimitOverrunError)
    with contextlib.closing(writer), contextlib.suppress(*broken):
        await _relay(siblings, reader, writer)


def _listen(port: int) -> socket.socket:
    """On the URL's own port, unless the function's server needs that port."""
    if str(port) != os.environ.get("PORT"):
        with contextlib.suppress(OSError):
            return socket.create_server((_LOOPBACK, port))
    return socket.create_server((_LOOPBACK, 0))


async def _serve(
    listeners: dict[int, socket.socket], siblings: list[Sibling], tls: ssl.SSLContext | None
) -> None:
    servers = []
    for port, listener in listeners.items():
        own = [sibling for sibling in siblings if sibling.port == port]
        server = await asyncio.start_server(
            functools.partial(_serve_connection, own),
            sock=listener,
            ssl=tls if own[0].scheme == "https" else None,
            limit=_PIECE_BYTES,
        )
        servers.append(server.serve_forever())
    await asyncio.gather(*servers)


# ---- Settings of clients ----


def _write(folder: str, name: str, content: bytes) -> str:
    path = os.path.join(folder, name)
    with open(path, "wb") as file:
        file.write(content)
    return path


def _read(path: str | None) -> bytes:
    try:
        with open(path or "", "rb") as file:
            return file.read() + b"\n"
    except OSError:
        return b""


def _usual_bundle() -> bytes:
    """What Python, curl, requests and pip trust without a variable."""
    paths = [ssl.get_default_verify_paths().openssl_cafile, *_SYSTEM_BUNDLES]
    for package, file in (("certifi", "cacert.pem"), ("pip", "_vendor/certifi/cacert.pem")):
        spec = importlib.util.find_spec(package)
        if spec is not None and spec.origin:
            paths.append(os.path.join(os.path.dirname(spec.origin), file))
    # Each client parses the whole bundle, and the files mostly have the same certificates.
    text = b"".join(map(_read, paths))
    return b"".join(dict.fromkeys(re.findall(rb"(?s)-----BEGIN .*?-----END [^\n]*\n", text)))


def _trust(folder: str, certificate: bytes) -> None:
    """Adds the certificate to those that clients have trusted so far."""
    bundle = _write(folder, "bundle.pem", _usual_bundle() + certificate)
    if "CURL_CA_BUNDLE" in os.environ:  # requests falls back on that variable.
        os.environ.setdefault("REQUESTS_CA_BUNDLE", os.environ["CURL_CA_BUNDLE"])
    if "SSL_CERT_FILE" in os.environ:  # So does curl, on this variable.
        os.environ.setdefault("CURL_CA_BUNDLE", os.environ["SSL_CERT_FILE"])
    for name in _TRUST_VARIABLES:
        if name not in os.environ:
            os.environ[name] = bundle
        elif chosen := _read(os.environ[name]):
            os.environ[name] = _write(folder, f"{name}.pem", chosen + certificate)
    extra = _read(os.environ.get("NODE_EXTRA_CA_CERTS")) + certificate
    os.environ["NODE_EXTRA_CA_CERTS"] = _write(folder, "node.pem", extra)


def _tls(folder: str) -> ssl.SSLContext:
    """The agent has made these texts for this instance: agent/instance/loopback_tls.h."""
    ca, certificate, key = (
        os.environ.pop(f"_SKEP_LOOPBACK_{name}").encode() for name in ("CA", "CERTIFICATE", "KEY")
    )
    _trust(folder, ca)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    path = _write(folder, "server.pem", certificate + key)
    context.load_cert_chain(path)
    os.unlink(path)
    return context


def _has_own_host(sibling: Sibling) -> bool:
    """Otherwise the URL has a gateway's host name, whose other ports must stay reachable."""
    return sibling.port in (80, 443) or sibling.name in sibling.host.partition(".")[0]


def _redirect(folder: str, routes: list[tuple[str, int, int]], own_hosts: set[str]) -> None:
    """routes: a URL's host and port, and the port on the loopback.

    /etc/hosts serves any program, but may be read-only, and cannot redirect an address or a port.
    So Python and curl also get the routes in their own ways.
    """
    names = {host for host, port, own_port in routes if port == own_port} & own_hosts
    with contextlib.suppress(OSError), open("/etc/hosts", "a", encoding="utf-8") as hosts:
        hosts.writelines(f"{_LOOPBACK} {name}\n" for name in sorted(names))

    os.environ[sibling_names.VARIABLE] = json.dumps(routes)
    sibling_names.install()
    shutil.copyfile(sibling_names.__file__, os.path.join(folder, "sitecustomize.py"))
    os.environ["PYTHONPATH"] = os.pathsep.join([folder, os.environ["PYTHONPATH"]])

    curl_home = os.environ.get("CURL_HOME") or os.path.expanduser("~")
    settings = _read(os.path.join(curl_home, ".curlrc"))
    for host, port, own_port in routes:
        bracketed = f"[{host}]" if ":" in host else host
        settings += f'connect-to = "{bracketed}:{port}:{_LOOPBACK}:{own_port}"\n'.encode()
    _write(folder, ".curlrc", settings)
    os.environ["CURL_HOME"] = folder


def open_urls(urls: dict[str, str], callees: dict[str, str | None]) -> None:
    """Both arguments are by the functions' names. Call this once, and not before a snapshot."""
    siblings = _unreachable([sibling_of(name, urls[name], callees[name]) for name in callees])
    if not siblings:
        return
    folder = tempfile.mkdtemp(prefix=".skep-urls-", dir="/tmp")
    os.chmod(folder, 0o755)  # A subprocess may run as another user.
    tls = _tls(folder) if any(sibling.scheme == "https" for sibling in siblings) else None
    listeners = {port: _listen(port) for port in {sibling.port for sibling in siblings}}
    routes = [(each.host, each.port, listeners[each.port].getsockname()[1]) for each in siblings]
    _redirect(folder, routes, {sibling.host for sibling in siblings if _has_own_host(sibling)})
    run = asyncio.SelectorEventLoop().run_until_complete
    serving = _serve(listeners, siblings, tls)
    threading.Thread(target=run, args=(serving,), name="skep-urls", daemon=True).start()
