"""Which commands of the full program this package has, and the function that runs each.

A command without code of its own only sends the query or the action of its row in the table.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from .. import _client as skep
from . import (
    actions,
    call,
    command_table,
    deploy,
    functions,
    invocations,
    login,
    logs,
    project_path,
    queries,
    results,
    shell,
    spawn,
)
from .arguments import Arguments
from .syntax import Command, Option


def _forward(args: Arguments) -> int:
    if args.command.query:
        return queries.forward(args)
    return actions.forward(args)


def _volume(args: Arguments) -> int:
    from . import volume  # Other commands start sooner without the library.

    return volume.BY_VERB[args.command.verb](args)


def _as_modal(args: Arguments) -> int:
    from . import as_modal

    return as_modal.run(args)


def _needs_python_file(args: Arguments) -> int:
    """main.py has taken the command lines that name a Python file."""
    if os.path.isfile(args.name):
        project_path.check(args.name)
    raise skep.Invalid(f"{args.name} is not a Python file; to deploy a directory, use skep deploy")


_FUNCTIONS: dict[str, Callable[[Arguments], int]] = {
    "access grant": actions.grant_role,
    "app logs": logs.run_of_application,
    "app show": queries.application,
    "as-modal": _as_modal,
    "call": call.run,
    "cancel": invocations.act,
    "dead list": invocations.list_all,
    "dead purge": invocations.purge,
    "dead redrive": invocations.act,
    "dead show": invocations.show,
    "deploy": deploy.run,
    "domain add": actions.add_domain,
    "domain remove": actions.remove_domain,
    "exec": shell.run_exec,
    "function changes": queries.recent,
    "function delete": functions.delete,
    "function failures": queries.recent,
    "function restart": functions.restart,
    "function rollback": functions.rollback,
    "function show": queries.forward,
    "get": queries.get,
    "invocation attempts": invocations.show,
    "invocation input": invocations.print_input,
    "invocation list": invocations.list_all,
    "invocation show": invocations.show,
    "lease end": actions.lease,
    "lease renew": actions.lease,
    "login": login.run,
    "logs": logs.run,
    "node show": queries.node,
    "output delete": invocations.delete_output,
    "release promote": functions.promote,
    "release status": queries.release,
    "result": results.run,
    "run": _needs_python_file,
    "sandbox renew": invocations.renew_sandbox,
    "secret set": actions.set_secret,
    "serve": _needs_python_file,
    "setting get": queries.setting,
    "setting list": queries.settings,
    "shell": shell.run_shell,
    "snapshot list": queries.snapshots,
    "snapshot show": queries.snapshots,
    "snapshot why": queries.snapshots,
    "spawn": spawn.run,
    "stats": queries.recent,
    "token create": actions.create_token,
    "token print": login.print_token,
    "volume delete": _volume,
    "volume get": _volume,
    "volume list": _volume,
    "volume ls": _volume,
    "volume put": _volume,
    "why": queries.why,
}

# Options that only the full program has, besides --context.
_MISSING_OPTIONS = {
    "login": ("address", "output"),
    "token create": ("save", "url", "ca"),
    "token print": ("output",),
}

SPELLINGS = command_table.SPELLINGS | {"rollback": "function rollback"}
JOBS = command_table.JOBS | {"get": "Print any query as JSON"}

ALL = {command.name: command for command in command_table.COMMANDS}
ALL["get"] = Command(
    "get",
    args="QUERY [NAME|KEY=VALUE...]",
    summary="Print the rows of any query of the HTTP API as JSON",
    example="history greet",
    section=command_table.COMMANDS[-1].section,
    has_code=True,
)


def _adapt(name: str, **fields: Any) -> None:
    ALL[name] = ALL[name]._replace(**fields)


_adapt(
    "run",
    args="FILE.py[::NAME]",
    summary="Run a Python application in your cluster",
    details="Its functions get temporary names, and end with this command. "
    "skep run --help FILE.py lists the options.",
    example="app.py",
    options=(),
)
_adapt("deploy", args="[DIR|FILE.py]")
_adapt(
    "call",
    details="With -, the payload is read from stdin. "
    "With --stream, what a handler yields is printed at once.",
)
_adapt(
    "logs",
    details="Merges running and exited instances by time, and says on stderr what it leaves out. "
    "Each line has its timestamp, also without --times. -o json prints one object per line.",
)
_adapt(
    "login",
    details="With an invitation of skep invite, or - to read that from stdin, gets an API token. "
    "With the URL of skep-web, gets a short-lived personal token. Later logins need no options.",
    options=(
        *ALL["login"].options,
        Option("with-token", help="Ask for an API token, or read it from stdin"),
    ),
)

AVAILABLE = {name: _forward for name, command in ALL.items() if not command.has_code} | _FUNCTIONS


def options_of(command: Command) -> list[Option]:
    """The options that work in this package."""
    missing = ("context", *_MISSING_OPTIONS.get(command.name, ()))
    return [option for option in command.options if option.name not in missing]


def of_noun(noun: str) -> list[Command]:
    """The commands of two words that begin with the noun."""
    return [command for command in ALL.values() if command.noun == noun and command.verb]
