"""login: accepts an invitation, gets a personal token by single sign-on, or saves an API token. The token goes into web.json, which the clients
and skep read."""

from __future__ import annotations

import contextlib
import getpass
import hashlib
import http.server
import json
import os
import queue
import re
import secrets
import socketserver
import ssl
import sys
import threading
import time
import urllib.parse
import webbrowser
from collections.abc import Iterator
from typing import Any

from .. import _client as skep
from .._caller import waiting
from .._client import settings
from .._client.connection import Deadline
from .._client.session import common_headers
from .._client.waiting import BLOCKING
from . import api, console, invitation
from .arguments import Arguments

_TOKEN = re.compile(r"skep_[0-9a-f]{64}")
_CA_BYTES_MAX = 64 << 10
_CA_WAIT_S = 60.0
_LOGIN_WAIT_S = 600.0


class _Client(skep.Client):
    """Sends only the given token. One of the environment may belong to another cluster."""

    def __init__(self, url: str, ca: str | None, token: str = "") -> None:
        self._open(settings.Given(url, token, None, ca), settings.Settings(url, token, ca, "--ca", settings.environment_proxy(url)), 10.0)

    def _renew_token(self, refused: str) -> bool:
        return False


class _UnverifiedClient(_Client):
    """Has no token, and trusts any certificate."""

    def __init__(self, url: str) -> None:
        super().__init__(url, None)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname, self._tls.verify_mode = False, ssl.CERT_NONE

    async def read_ca(self) -> bytes:
        connection = await self._reach_patiently(BLOCKING, Deadline(time.monotonic() + _CA_WAIT_S, 0.0))
        with connection.sock:
            await connection.send(f"GET {self._base.removesuffix('/api/v1')}/ca.crt HTTP/1.1\r\n{common_headers(connection)}\r\n".encode())
            _, status, headers = await connection.head()
            if status != 200 or not 0 < (size := int(headers.get("content-length", "0"))) <= _CA_BYTES_MAX:
                raise ValueError(f"the answer (HTTP {status}) is not from skep-web")
            return await connection.take(size)


def _saved() -> dict[str, Any]:
    with contextlib.suppress(skep.Invalid, ValueError):
        if isinstance(saved := json.loads(settings.read_text(settings.web_file())), dict):
            return saved
    return {}


def _replace(path: str, data: bytes) -> None:
    temporary = f"{path}.{os.getpid()}.tmp"
    with open(temporary, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.write(data)
    os.replace(temporary, path)


def _save(login: dict[str, Any]) -> None:
    """The file may hold the only copy of an API token."""
    path, before = settings.web_file(), _saved()
    os.makedirs(os.path.dirname(path) or ".", 0o700, exist_ok=True)
    if before.get("token") not in (None, "", login["token"]) and not before.get("personal"):
        os.replace(path, copy := f"{path}.{int(time.time())}")
        console.warn(f"skep: programs on this machine now use your login; the API token that was saved is in {copy}")
    _replace(path, f"{json.dumps(login, indent=2)}\n".encode())


def _answer_of(address: str, state: str) -> dict[str, str] | None:
    """The provider's answer, if the address belongs to this login."""
    fields = dict(urllib.parse.parse_qsl(address.strip().strip("\"'").partition("/login?")[2].partition("#")[0]))
    return fields if fields.get("state") == state else None


@contextlib.contextmanager
def _listening(port: int, state: str, answers: queue.Queue[dict[str, str]]) -> Iterator[None]:
    class Redirect(http.server.BaseHTTPRequestHandler):
        timeout = 10

        def do_GET(self) -> None:
            answer = _answer_of(self.path, state)
            self.send_response(200 if answer else 404)
            self.send_header("Content-Type", "text/plain")
            self.end_headers()
            self.wfile.write(b"Return to your terminal.\n" if answer else b"This address belongs to another login.\n")
            if answer:
                answers.put(answer)

        def log_message(self, format: str, *args: object) -> None:
            pass

    class Server(socketserver.ThreadingTCPServer):
        daemon_threads = True
        allow_reuse_address = os.name != "nt"  # There it would let another program take the port.

    try:
        server = Server(("127.0.0.1", port), Redirect)
    except OSError as error:
        console.warn(f"skep: cannot listen on 127.0.0.1:{port}: {error.strerror}")
        yield
        return
    with server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def _read_pasted(state: str, answers: queue.Queue[dict[str, str]]) -> None:
    """A thread that waits in sys.stdin would hold a lock that Python needs for its exit."""
    with contextlib.suppress(OSError), open(0, "rb", buffering=0, closefd=False) as lines:
        for line in lines:
            if answer := _answer_of(line.decode(errors="replace"), state):
                return answers.put(answer)
            if line.strip():
                console.warn("skep: expected the address of this login, which begins with http://127.0.0.1:PORT/login?")


def _provider_code(begun: dict[str, Any], opens_browser: bool, wait_s: float) -> str:
    answers: queue.Queue[dict[str, str]] = queue.Queue()
    parts, until = urllib.parse.urlsplit(begun["url"]), time.monotonic() + wait_s
    if not re.fullmatch("[!-~]+", begun["url"]) or not (parts.scheme == "https" or (parts.scheme == "http" and settings.is_loopback(parts.hostname or ""))):
        raise skep.Error("skep-web sent an unusable login address")
    with _listening(begun["port"], begun["state"], answers):
        console.warn(f"Sign in at this address:\n\n{begun['url']}\n\nIf the browser cannot load the last page, paste that page's address here.")
        threading.Thread(target=_read_pasted, args=(begun["state"], answers), daemon=True).start()
        if opens_browser and (sys.platform != "linux" or {"DISPLAY", "WAYLAND_DISPLAY", "BROWSER"} & os.environ.keys()):
            threading.Thread(target=webbrowser.open, args=(begun["url"],), daemon=True).start()
        while answers.empty():  # On Windows, Ctrl-C does not end a wait for a queue.
            if time.monotonic() >= until:
                raise skep.Timeout("the login was not completed in time; see --timeout")
            time.sleep(0.05)
    answer = answers.get()
    if "error" in answer or "code" not in answer:
        raise skep.Denied(f"the identity provider refused the login: {answer.get('error', 'no code')} {answer.get('error_description', '')}".strip())
    return answer["code"]


def _read_secret(prompt: str) -> str:
    if sys.stdin.isatty():
        return getpass.getpass(prompt)
    return sys.stdin.buffer.read(4096).replace(b"\0", b"").decode("ascii", "ignore")  # PowerShell may write UTF-16.


def _date(unix_ms: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(unix_ms / 1000))


def _ca_file(given: str | None) -> str | None:
    ca = given or os.environ.get("SKEP_CA")
    return ca and os.path.abspath(os.path.expanduser(ca))


def _fetch_ca(url: str, digest: bytes, directory: str) -> str:
    """Returns the path of the CA's file. Its name comes from its content, so the CA of another login stays."""
    try:
        ca = waiting.run(_UnverifiedClient(url).read_ca())
    except (OSError, ValueError) as error:
        raise skep.Unreachable(f"{url}/ca.crt: {error}") from None
    if hashlib.sha256(ca).digest() != digest:
        raise skep.Denied(f"{url} does not have the CA that the invitation names, so nothing was sent; another server may answer there, "
                          "or the CA was replaced")
    _replace(path := os.path.join(directory, f"ca-{digest.hex()[:16]}.crt"), ca)
    return path


def _with_invitation(args: Arguments) -> str:
    """Returns the URL."""
    invited = invitation.parse(_read_secret("Invitation: ") if args.name == "-" else args.name)
    directory = os.path.abspath(os.path.dirname(settings.web_file()))
    os.makedirs(directory, 0o700, exist_ok=True)
    if not os.access(directory, os.W_OK):  # The invitation works only once.
        raise skep.Invalid(f"{directory}: the login cannot be saved there")
    ca = _fetch_ca(invited.url, invited.ca, directory) if invited.ca else _ca_file(args.text("ca"))
    seed = secrets.token_bytes(32)
    token = invited._replace(secret=seed, for_ms=0).token()  # The leader derives the same token.
    client = _Client(invited.url, ca, token)
    arguments = {"secret": invited.secret.hex(), "for_ms": str(invited.for_ms), "seed": seed.hex()}
    try:
        api.request(_Client(invited.url, ca, invited.token()), "POST", "/actions/invitation.accept", body={"args": arguments}, repeatable=False)
    except skep.Unknown as lost:  # The new token shows whether the leader has accepted the invitation.
        try:
            api.query(client, "whoami")
        except skep.Error:
            raise lost from None
    except skep.Denied as error:
        raise skep.Denied("the invitation was used, has expired or was revoked; ask for a new invitation") if error._status == 401 else error from None
    _save({"url": invited.url, "token": token, "ca": ca or "", "invited": True})
    console.say(f"logged in as {api.query(client, 'whoami')[0]['user']} until {_date(time.time() * 1000 + invited.for_ms)}, at {invited.url}")
    if ca:
        console.say(f"for curl: --cacert {ca}")
    return invited.url


def _with_token(url: str, ca: str | None) -> None:
    if not _TOKEN.fullmatch(token := _read_secret("API token: ").strip()):
        raise skep.Invalid("that is not an API token, which is skep_ and 64 hexadecimal digits; see skep token create")
    user = api.query(_Client(url, ca, token), "whoami")[0]["user"]
    _save({"url": url, "token": token, "ca": ca or ""})
    console.say(f"logged in as {user}, at {url}")


def _with_provider(url: str, ca: str | None, args: Arguments) -> None:
    client, wait_s = _Client(url, ca), args.seconds("timeout") or _LOGIN_WAIT_S
    try:
        begun = api.request(client, "POST", "/logins", body={})
    except (skep.Invalid, skep.Denied) as error:
        raise skep.Invalid(f"{error}; to log in with an API token, add --with-token") if error._status else error from None
    code = _provider_code(begun, not args.has("no-browser"), wait_s)
    made = api.request(client, "POST", "/logins/token", body={"code": code, "verifier": begun["verifier"]}, repeatable=False)
    _save({"url": url, "token": made["token"], "ca": ca or "", "personal": True})
    with contextlib.suppress(skep.Error):  # The response names the gateways.
        api.query(_Client(url, ca, made["token"]), "whoami")
    console.say(f"logged in as {made['user']} until {_date(made['until_ms'])}, at {url}")


def _at_url(args: Arguments) -> str:
    """Returns the URL."""
    saved = _saved()
    saved_url = str(saved.get("url") or "").strip().rstrip("/")
    url = (args.name or os.environ.get("SKEP_URL") or saved_url).strip().rstrip("/")
    if not url:
        raise skep.Invalid("name your invitation, or the address of skep-web: python -m skep login https://HOST")
    ca = _ca_file(args.text("ca")) or _ca_file(settings.saved_ca(settings.web_file(), saved["ca"]) if url == saved_url and saved.get("ca") else None)
    if args.has("with-token"):
        _with_token(url, ca)
    else:
        _with_provider(url, ca, args)
    return url


def print_token(args: Arguments) -> int:
    token = settings.read_saved(settings.web_file()).get("token")
    if not token:
        raise skep.Denied("no token is saved; run python -m skep login")
    console.say(token)
    return 0


def run(args: Arguments) -> int:
    url = _with_invitation(args) if args.name == "-" or args.name.startswith(invitation.PREFIX) else _at_url(args)
    overriding = [name for name in ("SKEP_URL", "SKEP_TOKEN", "SKEP_TOKEN_FILE") if os.environ.get(name, "").rstrip("/") not in ("", url)]
    if overriding:
        console.warn(f"skep: to use this login, unset {' and '.join(overriding)}")
    return 0
