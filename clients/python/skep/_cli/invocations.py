"""The commands that list, show and change durable invocations and dead letters."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Iterator

from .. import _client as skep
from . import actions, api, console, ids, queries, tables
from .api import Row
from .arguments import Arguments

_STATES = ("queued", "delayed", "running", "ending", "done", "dead", "canceled")
_PAGE_ROWS = 1000
_DEFAULT_ROWS = 1000
_MATCHES_MAX = 10  # that the leader sends for a short ID
_WHOLE_BACKLOG_S = 15 * 60


# ---- Lists ----


def _all_rows(args: Arguments, page_rows: int, newest_first: bool) -> Iterator[Row]:
    """In the order of the spawns, or its reverse."""
    after = None
    while True:
        page = api.rows(
            args.command.query,
            **queries.subject(args),
            state=args.text("state"),
            newest="true" if newest_first else None,
            limit=page_rows,
            after=after,
        )
        page.sort(key=lambda row: str(row["invocation"]), reverse=newest_first)
        yield from queries.selected(args, page)
        if len(page) < page_rows or page[-1]["invocation"] == after:
            return
        after = page[-1]["invocation"]


def _first_rows(args: Arguments, count: int) -> list[Row]:
    """The first rows in the order of --sort."""
    by = args.text("sort") or "created"
    if by.removeprefix("-") in ("created", "created_ms"):
        rows = _all_rows(args, min(count, _PAGE_ROWS), newest_first=by.startswith("-"))
        return list(itertools.islice(rows, count))

    kept: list[Row] = []
    for row in _all_rows(args, _PAGE_ROWS, newest_first=False):
        kept.append(row)
        if len(kept) > 2 * count:
            kept = tables.sorted_rows(kept, args.command.columns, by)[:count]
    return tables.sorted_rows(kept, args.command.columns, by)[:count]


def list_all(args: Arguments) -> int:
    if args.text("state") not in (None, *_STATES):
        raise skep.Invalid(
            f"--state {args.text('state')}: not queued, delayed, running, done, dead or canceled"
        )
    if args.has("all") and args.number("limit"):
        raise skep.Invalid("give --all or --limit, not both")
    limit = sys.maxsize - 1 if args.has("all") else args.number("limit") or _DEFAULT_ROWS

    rows = _first_rows(args, limit + 1)
    queries.print_listing(args, rows[:limit])
    if len(rows) > limit:
        advice = "give --limit N or --all"
        if not args.has("sort"):
            advice += ", or --sort -created for the newest"
        console.tell(f"the list is cut after {limit} rows; {advice}")
    return 0


def show(args: Arguments) -> int:
    name = args.name
    if args.namespace is not None:
        name = ids.find_invocation(name, args.namespace)
    rows = api.rows(args.command.query, name=name)
    if not args.command.columns and len(rows) >= _MATCHES_MAX:
        console.tell("more invocations may match; give more of the ID")
    return queries.print_listing(args, rows)


def print_input(args: Arguments) -> int:
    invocation = ids.find_invocation(args.name, args.namespace)
    data = api.download(f"/invocations/{invocation}/input")
    console.Output(sys.stdout, "data").write(data)
    return 0


# ---- Changes ----


def _reason(args: Arguments) -> dict[str, str]:
    if reason := args.text("reason"):
        return {"reason": reason}
    return {}


def _act_on(args: Arguments, invocation: str) -> None:
    api.act(args.command.action, invocation, _reason(args))
    if args.wants_json:
        console.print_json({"invocation": invocation, "done": args.command.done})
    else:
        console.say(f"{invocation} {args.command.done}")


def _act_on_each(args: Arguments, invocations: list[str]) -> int:
    code = 0
    for invocation in invocations:
        try:
            _act_on(args, invocation)
        except skep.Unreachable:
            raise
        except skep.Error as error:
            console.tell(str(error))
            code = console.exit_code(error)
    return code


def _act_on_function(args: Arguments, function: str) -> None:
    sent, seconds = {"function": function, **_reason(args)}, 0
    if args.has("all"):
        sent["all"], seconds = "yes", _WHOLE_BACKLOG_S
    actions.print_reply(args, "", api.act(args.command.action, "", sent, seconds))


def act(args: Arguments) -> int:
    """Sends the command's action for one invocation, for those on stdin, or for a function."""
    function = args.text("function")
    if (function is not None) == bool(args.words):
        raise skep.Invalid(
            "name one invocation by its id, - for ids on standard input, or --function NAME for "
            "all of a function"
        )
    if function is not None:
        _act_on_function(args, function)
        return 0
    if args.has("all"):
        raise skep.Invalid("--all needs --function NAME")
    if args.name == "-":
        return _act_on_each(args, ids.read_invocations(args.namespace))
    _act_on(args, ids.find_invocation(args.name, args.namespace))
    return 0


def purge(args: Arguments) -> int:
    if args.has("function"):
        what = f"all dead letters of function {args.text('function')}"
    elif args.name == "-" and not args.has("yes"):
        raise skep.Invalid("ids from standard input cannot be confirmed interactively: give --yes")
    else:
        what = f"dead letter {args.name}"
    args.confirm(f"Purge {what}? Its input is lost")
    return act(args)


def delete_output(args: Arguments) -> int:
    """Whoever names an invocation has usually read its output, so only a function is confirmed."""
    if args.has("function"):
        args.confirm(f"Delete the outputs of function {args.text('function')}")
    return act(args)


def renew_sandbox(args: Arguments) -> int:
    invocation = ids.find_invocation(args.name, args.namespace)
    reply = api.act(args.command.action, invocation, {"timeout": args.text("timeout") or ""})
    actions.print_reply(args, invocation, reply)
    return 0
