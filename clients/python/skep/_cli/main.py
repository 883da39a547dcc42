"""The command line, and the commands that send one request."""

from __future__ import annotations

import argparse
import base64
import errno
import json
import os
import re
import signal
import sys
import time
from collections.abc import Callable, Mapping

from .. import _client as skep
from . import api, console, logs

_SECRET_BYTES_MAX = 64 << 10
_ROLLOUT_WAIT_S = 60.0
_EXIT_CODES = {"INVALID": 2, "UNSUPPORTED": 2, "UNAVAILABLE": 3, "NOT_LEADER": 3, "DENIED": 4, "UNKNOWN": 5}  # as of skep


def _read(path: str, size_max: int) -> bytes:
    with open(0 if path == "-" else path, "rb", closefd=path != "-") as file:
        data = file.read(size_max + 1)
    if len(data) > size_max:
        raise skep.Invalid(f"{'standard input' if path == '-' else path} has more than {size_max} bytes")
    return data


def _call(args: argparse.Namespace) -> int:
    sources = [each for each in (args.data, args.file, args.stdin) if each is not None]
    if len(sources) > 1:
        raise skep.Invalid("give only one of --data, --file and -")
    payload = _read(sources[0], skep._PAYLOAD_BYTES_MAX) if sources and args.data is None else (args.data or "").encode(errors="surrogateescape")
    result = api.client().function(api.plain_name(args.name), output="bytes").call(payload, timeout=args.timeout, revision=args.revision)
    console.Output(sys.stdout, "data").write(result + b"\n" * (sys.stdout.isatty() and not result.endswith(b"\n")))
    return 0


def _rollback(args: argparse.Namespace) -> int:
    arguments = {**({"revision": args.revision} if args.revision else {}), **({"application": True} if args.application else {})}
    client, name = api.client(), api.plain_name(args.name)
    reply = api.request(client, "POST", "/actions/function.rollback", body={"name": name, "args": arguments}, repeatable=False)
    console.say(f"rolled back: {reply['message']}")
    until = time.monotonic() + _ROLLOUT_WAIT_S
    while time.monotonic() < until:
        row = api.query(client, "function", {"name": name})[0]
        if row["start"] == "failed":
            raise skep.Error(f"{name}: the revision did not start: {row['failed_why']}")
        if row["start"] != "starting" and row["rollout"] != "running":
            break
        time.sleep(0.1)
    if "waiting" in (row["start"], row["rollout"]) or time.monotonic() >= until:
        console.warn(f"skep: {name}: the rollout is not finished, so the previous revision may still answer; see python -m skep get why {name}")
    return 0


def _secret_set(args: argparse.Namespace) -> int:
    name, value = api.plain_name(args.name), _read(args.file, _SECRET_BYTES_MAX)
    reply = api.request(api.client(), "POST", "/messages/secret_put", body={"name": name, "value_base64": base64.b64encode(value).decode()}, repeatable=False)
    console.say(f"secret {name} has version {reply['message']}")
    if value.startswith((b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf")):
        console.warn("the value starts with a byte-order mark (BOM), which is kept; save the file as UTF-8 without BOM")
    elif b"\r\n" in value:
        console.warn("the value has a carriage return (a Windows line ending), which is kept")
    elif value.endswith(b"\n") and value.count(b"\n") == 1 and not re.match(rb"[A-Z_][A-Z0-9_]*=[^=\n]", value):
        console.warn("the value ends with a newline, which is kept")
    return 0


def _get(args: argparse.Namespace) -> int:
    parameters = dict(word.partition("=")[::2] if "=" in word else ("name", api.plain_name(word)) for word in args.words)
    console.say(json.dumps(api.query(api.client(), args.query, parameters), indent=2))
    return 0


def _duration(text: str) -> str:
    try:
        skep._seconds("", text)
    except skep.Invalid:
        raise argparse.ArgumentTypeError(f"{text} is not a duration such as 30s or 1h30m") from None
    return text


def _parser() -> tuple[argparse.ArgumentParser, Mapping[str, argparse.ArgumentParser]]:
    """Also returns the parser of each command."""
    from . import deploy, login, shell  # Running an application needs none of them, and starts sooner.

    parser = argparse.ArgumentParser(prog="python -m skep", description="Deploy and use the functions of a Skep cluster over HTTPS.", allow_abbrev=False)
    parser.add_argument("--version", action="version", version=f"skep-client {skep.__version__}")
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)

    def command(name: str, run: Callable[[argparse.Namespace], int], summary: str, *, named: bool = True, what: str = "a function",
                verb: str = "") -> Callable[..., object]:
        added = commands.add_parser(name, help=summary, description=summary[0].upper() + summary[1:] + ".", allow_abbrev=False)
        added.set_defaults(run=run)
        if verb:
            added.add_argument("verb", choices=[verb])
        if named:
            added.add_argument("name", metavar="NAME", help=f"{what}, as NAME or NAMESPACE/NAME")
            added.add_argument("--in", "--namespace", dest="namespace", metavar="NAMESPACE", help="the namespace of NAME")
        return added.add_argument

    add = command("login", login.run, "log in with an invitation or by single sign-on, or save an API token", named=False)
    add("url", metavar="URL|INVITATION", nargs="?",
        help="the address of skep-web (default: that of the last login), or an invitation; - reads the invitation from standard input")
    add("--ca", metavar="FILE", help="the CA certificate of that address")
    add("--with-token", action="store_true", help="ask for an API token, or read it from standard input")
    add("--no-browser", action="store_true", help="only print the address at which to sign in")
    add("--timeout", metavar="TIME", type=_duration, default="10m", help="how long to wait for the sign-in")

    command("token", login.print_token, "print the token of your login, for curl or a browser", named=False, verb="print")

    for name, summary in (("run", "run an application in a Python file"), ("serve", "serve such an application, and reload it after each edit")):
        command(name, _needs_python_file, summary, named=False)("file", metavar="FILE.py", help="with the file, --help lists all options")

    add = command("deploy", deploy.run, "deploy a directory or a Python file, and build its packages in the cluster", named=False)
    add("directory", metavar="DIR", nargs="?", default=".")
    for name, text in deploy.TEXT_OPTIONS.items():
        add(f"--{name}", dest=name, help=text)
    for name, text in deploy.FLAGS.items():
        add(f"--{name}", dest=name, action="store_true", help=text)
    add("--canary", metavar="STEPS", action="append", default=[], help="make a canary release, in steps such as 10%% or 10%%,50%%")
    add("--build-env", metavar="NAME[=VALUE]", action="append", default=[], help="variable for the package tools; may be repeated")
    add("-o", "--output", choices=["json"])

    add = command("call", _call, "call a function and print its result")
    add("stdin", nargs="?", choices=["-"], help="read the payload from standard input")
    add("-d", "--data", help="the payload")
    add("-f", "--file", help="a file with the payload")
    add("-t", "--timeout", metavar="TIME", type=_duration, help="time limit of the call")
    add("--revision", metavar="DIGEST", help="call only this revision")

    add = command("logs", logs.run, "print the log of a function, or of an instance or invocation by its ID", what="an ID, or a function")
    add("-f", "--follow", action="store_true", help="keep printing new lines")
    add("-n", "--lines", metavar="N", type=int, help="print only the last N lines")
    add("--since", metavar="TIME", type=_duration, help="print only the lines of this last duration, such as 10m")
    add("--grep", metavar="TEXT", help="search all retained lines for this text")
    add("-o", "--output", choices=["json"])

    add = command("rollback", _rollback, "roll a function back to an earlier revision")
    add("--revision", metavar="DIGEST", help="the revision or its first digits (default: what served before)")
    add("--application", action="store_true", help="undo the last deploy of its manifest, in all functions")

    add = command("secret", _secret_set, "store a new version of a secret", what="the secret", verb="set")
    add("-f", "--file", required=True, help="a file with the value; - is standard input")

    for name, run, summary in (("shell", shell.run_shell, "open a shell"), ("exec", shell.run_exec, "run a command")):
        add = command(name, run, f"{summary} in a new instance of a function, or in your sandbox with that ID")
        add("--timeout", metavar="TIME", type=_duration, help="time limit of the instance (default: 12h)")
        add("--tty", action="store_true", help="give the command a terminal in any case")
        add("--revision", metavar="DIGEST", help="run this revision: the current or the canary revision")
        add("--saved", metavar="NAME", help="start with the files of your saved sandbox")
        add("--save-as", metavar="NAME", help="save the files if the command exits with 0" if name == "exec" else "save the files when the shell exits")
        add("--subdirectory", metavar="NAME", help="mount only this subdirectory of the volumes")
    add("command", metavar="COMMAND", nargs="*", help="put -- before a command with options")

    add = command("get", _get, "print the rows of a query as JSON, such as functions, function NAME, history NAME or why NAME", named=False)
    add("query", metavar="QUERY")
    add("words", metavar="NAME | KEY=VALUE", nargs="*")
    return parser, commands.choices


def _parse(words: list[str]) -> argparse.Namespace:
    """argparse drops or misplaces the words after --, depending on Python's version."""
    parser, commands = _parser()
    end = words.index("--") if words[:1] == ["exec"] and "--" in words else len(words)
    args = commands[words[0]].parse_intermixed_args(words[1:end]) if words and words[0] in commands else parser.parse_args(words)
    if words[:1] == ["exec"]:
        args.command = args.command + words[end + 1:]
        if not args.command:
            parser.error("exec needs a command")
    if getattr(args, "namespace", None) is not None and not logs.is_id(args.name):
        namespace, _, name = args.name.rpartition("/")
        if namespace not in ("", args.namespace):
            parser.error(f"{args.name} is not in the namespace {args.namespace} of --in")
        args.name = f"{args.namespace}/{name}"
    return args


def _application_at(words: list[str]) -> int | None:
    """The position of a Python file or module among the words of run, serve or deploy."""
    has_manifest = any(os.path.exists(os.path.join(word, "skep.yaml")) for word in words[1:])
    for at, word in enumerate(words[1:] if words[:1] in (["run"], ["serve"], ["deploy"]) else (), 1):
        is_file = word.partition("::")[0].endswith(".py") and not word.startswith("-") and not os.path.isdir(word)
        if words[at - 1] == "-m" or (is_file and not (has_manifest and words[at - 1].startswith("-"))):  # It may be an option's value.
            return at
    return None


def _run_application(words: list[str], at: int) -> int:
    from . import apps

    return apps.run(words, at)


def _needs_python_file(args: argparse.Namespace) -> int:
    raise skep.Invalid(f"{args.file} is not a Python file; to deploy a directory, use python -m skep deploy")


def _exit_by(number: int, _: object) -> None:
    raise SystemExit(128 + number)


def main(words: list[str]) -> int:
    at = _application_at(words)
    args = _parse(words) if at is None else argparse.Namespace(run=lambda _: _run_application(words, at))
    for name in ("SIGTERM", "SIGHUP"):  # An exception also ends the instance that a command holds.
        if hasattr(signal, name) and signal.getsignal(getattr(signal, name)) != signal.SIG_IGN:
            signal.signal(getattr(signal, name), _exit_by)
    try:
        return int(args.run(args))
    except KeyboardInterrupt:
        return 130
    except UnicodeEncodeError:
        console.warn("skep: an argument is not valid UTF-8")
        return 2
    except skep.Error as error:
        console.warn(f"skep: {error}")
        return _EXIT_CODES.get(error.code, 1)
    except OSError as error:
        if isinstance(error, BrokenPipeError) or (os.name == "nt" and error.errno == errno.EINVAL and not error.filename):
            os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # Python would flush it again at its exit.
            return 141
        console.warn(f"skep: {error.filename}: {error.strerror}" if error.filename else f"skep: {error}")
        return 1
