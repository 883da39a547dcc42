"""The commands that send one action, and print its reply."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import math
import os
import re
import secrets
import stat
import sys

from .. import _client as skep
from .._client import env_file
from . import api, console, queries, tables
from .api import Row
from .arguments import Arguments

_SECRET_BYTES_MAX = 64 << 10
_PEM_BYTES_MAX = 64 << 10
_TOKEN_DEFAULT_S = 720 * 3600
_BYTE_ORDER_MARKS = (b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf")


def print_reply(args: Arguments, name: str, reply: Row) -> None:
    command, message = args.command, reply["message"]
    text = command.done
    if message.startswith("warning: "):
        console.warn(console.one_line(message))
    elif message:
        text += f": {message}"

    fields = {"action": command.action, "name": name, "message": message, "index": reply["index"]}
    if reply["detail"]:
        text = fields["detail"] = reply["detail"]
    tables.print_done(args, fields, text)


def _sent_arguments(args: Arguments) -> dict[str, str]:
    sent = {}
    for option in args.command.options:
        if option.send and args.has(option.name):
            sent[option.name] = args.text(option.name) or option.flag_value
        elif option.send == "or_empty" and option.arg:
            sent[option.name] = ""
    if len(args.words) > 1:
        sent["value"] = args.words[1]
    return sent


def forward(args: Arguments) -> int:
    command = args.command
    reply = api.act(command.action, args.name, _sent_arguments(args), command.timeout_ms / 1000)
    print_reply(args, args.name, reply)
    return 0


def lease(args: Arguments) -> int:
    """The leader accepts an unknown lease, because programs renew theirs before a deploy."""
    message = api.act(args.command.action, args.name)["message"]
    if not message:
        raise api.error("NOT_FOUND", "no such lease; see skep function list")
    fields = {"action": args.command.action, "name": args.name, "message": message}
    tables.print_done(args, fields, message)
    return 0


def _warn_of_secret_text(value: bytes) -> None:
    is_one_line = value.endswith(b"\n") and value.count(b"\n") == 1
    is_variable = re.match(rb"[A-Z_][A-Z0-9_]*=[^=\n]", value)
    if value.startswith(_BYTE_ORDER_MARKS):
        console.warn(
            "the value starts with a byte-order mark (BOM), which is kept; "
            "save the file as UTF-8 without BOM"
        )
    elif b"\r\n" in value:
        console.warn("the value has a carriage return (a Windows line ending), which is kept")
    elif is_one_line and not is_variable:
        console.warn("the value ends with a newline, which is kept")
    if names := env_file.referring_variables(value):
        console.warn(
            f"Skep does not expand the reference to another variable in {', '.join(names)}; "
            "write that variable's value instead, or use single quotes to keep the text"
        )


def set_secret(args: Arguments) -> int:
    path = args.text("file")
    if path is None:
        raise skep.Invalid("give the value by --file FILE, or on standard input by --file -")
    value = console.read(path, _SECRET_BYTES_MAX)
    body = {"name": args.name, "value_base64": base64.b64encode(value).decode()}
    reply = api.request(api.client(), "POST", "/messages/secret_put", body=body, repeatable=False)
    version = int(reply["message"])
    fields = {"name": args.name, "version": version}
    tables.print_done(args, fields, f"secret {args.name} has version {version}")
    _warn_of_secret_text(value)
    return 0


def _read_pem(path: str | None) -> str:
    if path is None:
        return ""
    data = console.read(path, _PEM_BYTES_MAX)
    if not data or b"\0" in data:
        raise skep.Invalid(f"{path} is not a PEM file")
    return data.decode(errors="replace")


def add_domain(args: Arguments) -> int:
    if args.has("certificate") != args.has("key"):
        raise skep.Invalid("give both --certificate FILE and --key FILE, or neither")
    sent = {
        "namespace": args.namespace or "",
        "certificate": _read_pem(args.text("certificate")),
        "key": _read_pem(args.text("key")),
    }
    args.command = args.command._replace(action="domain.add", done="added")
    print_reply(args, args.name, api.act(args.command.action, args.name, sent))
    return 0


def remove_domain(args: Arguments) -> int:
    if args.namespace is not None:
        domains = [row["name"] for row in queries.selected(args, api.rows("domains"))]
        if args.name not in domains:
            raise api.error("NOT_FOUND", f"namespace {args.namespace} has no domain {args.name}")
    return forward(args)


def _keep_output_private() -> None:
    """The shell has made the file of `> FILE`, and often lets others read it."""
    with contextlib.suppress(OSError, AttributeError):  # Windows has no fchmod.
        mode = os.fstat(sys.stdout.fileno()).st_mode
        if stat.S_ISREG(mode):
            os.fchmod(sys.stdout.fileno(), mode & stat.S_IRWXU)


def _lifetime_ms(args: Arguments, default_s: float) -> str:
    seconds = args.seconds("for")
    if seconds == 0:  # It would mean no end.
        raise skep.Invalid("--for: must be above 0")
    return str(math.ceil((seconds or default_s) * 1000))


def grant_role(args: Arguments) -> int:
    user, role = args.words
    scope = args.text("in")
    if scope is None:
        raise skep.Invalid("--in is required: cluster, NAMESPACE or NAMESPACE/FUNCTION")
    sent = {
        "role": role,
        "in": scope,
        "for_ms": _lifetime_ms(args, 0),
        "reason": args.text("reason") or "",
    }
    reply = api.act("access.grant", user, sent)
    if reply["message"]:
        console.tell(reply["message"])
    binding = reply["index"]
    fields = {"id": binding, "user": user, "role": role, "scope": scope}
    tables.print_done(args, fields, f"{user} has the role {role} in {scope}: binding {binding}")
    return 0


def create_token(args: Arguments) -> int:
    """The token is made here. The cluster gets only its hash."""
    token = "skep_" + secrets.token_hex(32)
    sent = {
        "role": args.text("role") or "invoker",
        "in": args.text("in") or "default",
        "for_ms": _lifetime_ms(args, _TOKEN_DEFAULT_S),
        "hash": hashlib.sha256(token.encode()).hexdigest(),
    }
    if message := api.act("api_token.create", args.name, sent)["message"]:
        console.tell(message)
    _keep_output_private()
    tables.print_done(args, {"name": args.name, "token": token}, token)
    return 0
