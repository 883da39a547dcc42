"""login: gets a personal token by single sign-on, or saves an API token. Both go into web.json, which the clients and skep read."""

from __future__ import annotations

import argparse
import contextlib
import getpass
import http.server
import json
import os
import queue
import re
import socketserver
import sys
import threading
import time
import urllib.parse
import webbrowser
from collections.abc import Iterator
from typing import Any

from .. import _client as skep
from . import api, console

_TOKEN = re.compile(r"skep_[0-9a-f]{64}")


class _Client(skep.Client):
    """Sends only the given token. One of the environment may belong to another cluster."""

    def __init__(self, url: str, ca: str | None, token: str = "") -> None:
        self._open(skep._Given(url, token, None, ca), skep._Settings(url, token, ca, "--ca", skep._environment_proxy(url)), 10.0)

    def _renew_token(self, refused: str) -> bool:
        return False


def _saved() -> dict[str, Any]:
    with contextlib.suppress(skep.Invalid, ValueError):
        if isinstance(saved := json.loads(skep._read_text(skep._web_file())), dict):
            return saved
    return {}


def _save(settings: dict[str, Any]) -> None:
    """The file may hold the only copy of an API token."""
    path, before = skep._web_file(), _saved()
    os.makedirs(os.path.dirname(path) or ".", 0o700, exist_ok=True)
    if before.get("token") not in (None, "", settings["token"]) and not before.get("personal"):
        os.replace(path, copy := f"{path}.{int(time.time())}")
        console.warn(f"skep: programs on this machine now use your login; the API token that was saved is in {copy}")
    temporary = f"{path}.{os.getpid()}.tmp"
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w", encoding="utf-8") as file:
        print(json.dumps(settings, indent=2), file=file)
    os.replace(temporary, path)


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
    if not re.fullmatch("[!-~]+", begun["url"]) or not (parts.scheme == "https" or (parts.scheme == "http" and skep._is_loopback(parts.hostname or ""))):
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


def _with_token(url: str, ca: str | None) -> None:
    if sys.stdin.isatty():
        text = getpass.getpass("API token: ")
    else:  # PowerShell may write UTF-16.
        text = sys.stdin.buffer.read(4096).replace(b"\0", b"").decode("ascii", "ignore")
    if not _TOKEN.fullmatch(token := text.strip()):
        raise skep.Invalid("that is not an API token, which is skep_ and 64 hexadecimal digits; see skep token create")
    user = api.query(_Client(url, ca, token), "whoami")[0]["user"]
    _save({"url": url, "token": token, "ca": ca or ""})
    console.say(f"logged in as {user}, at {url}")


def _with_provider(url: str, ca: str | None, args: argparse.Namespace) -> None:
    client, wait_s = _Client(url, ca), skep._seconds("--timeout", args.timeout)
    try:
        begun = api.request(client, "POST", "/logins", body={})
    except (skep.Invalid, skep.Denied) as error:
        raise skep.Invalid(f"{error}; to log in with an API token, add --with-token") if error._status else error from None
    code = _provider_code(begun, not args.no_browser, wait_s)
    made = api.request(client, "POST", "/logins/token", body={"code": code, "verifier": begun["verifier"]}, repeatable=False)
    _save({"url": url, "token": made["token"], "ca": ca or "", "personal": True})
    console.say(f"logged in as {made['user']} until {time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(made['until_ms'] / 1000))}, at {url}")


def run(args: argparse.Namespace) -> int:
    saved = _saved()
    saved_url = str(saved.get("url") or "").strip().rstrip("/")
    url = (args.url or os.environ.get("SKEP_URL") or saved_url).strip().rstrip("/")
    if not url:
        raise skep.Invalid("name the address of skep-web: python -m skep login https://HOST")
    ca = args.ca or os.environ.get("SKEP_CA") or (skep._saved_ca(skep._web_file(), saved["ca"]) if url == saved_url and saved.get("ca") else None)
    ca = ca and os.path.abspath(os.path.expanduser(ca))
    if args.with_token:
        _with_token(url, ca)
    else:
        _with_provider(url, ca, args)
    overriding = [name for name in ("SKEP_URL", "SKEP_TOKEN", "SKEP_TOKEN_FILE") if os.environ.get(name, "").rstrip("/") not in ("", url)]
    if overriding:
        console.warn(f"skep: to use this login, unset {' and '.join(overriding)}")
    return 0
