"""The commands that print the answer to a query."""

from __future__ import annotations

import contextlib
import json

from .. import _client as skep
from . import api, cells, console, ids, readable, tables
from .api import Row
from .arguments import Arguments

_RECENT_ROWS_MAX = 1000
_RECENT_DEFAULT_S = 15 * 60
_RELEASE_LABELS = {
    "function": "function",
    "released_with": "with",
    "state": "state",
    "share": "share",
    "steps": "steps",
    "by": "by",
    "waits_for": "waits for",
    "ended_by": "ended by",
    "reason": "reason",
    "error": "last error",
}
_SIDE_COLUMNS = "side revision calls failures p50=p50_us p99=p99_us instances".split()
_APPLICATION_COLUMNS = (
    "function=name health revision deployed=deployed_ms ready queued ?durable=durable_queued "
    "?dead ?url"
).split()
_GPU_COLUMNS = (
    "gpu model mig_profile health memory_bytes memory_used_bytes busy_percent temperature_c "
    "power_w processes pci uuid used_by why dirty ?fix"
).split()


def _is_in_namespace(args: Arguments, row: Row) -> bool:
    if scope := row.get("namespace") or row.get("scope"):
        return bool(scope.partition("/")[0] == args.namespace)
    name = row.get("function") or row.get("name")
    if not name or (args.command.is_of_images and "/" not in name):
        return False
    return ids.namespace_of(name) == args.namespace


def selected(args: Arguments, rows: list[Row]) -> list[Row]:
    """The rows in the namespace of --in. With a name, the cluster has selected them."""
    if args.namespace is None or args.has_name:
        return rows
    return [row for row in rows if _is_in_namespace(args, row)]


def subject(args: Arguments) -> dict[str, str | None]:
    """The parameters of a query that selects by a name, or else by a namespace."""
    if args.words:
        return {"name": args.name}
    return {"space": args.namespace}


def _warn_of_unknown_namespace(args: Arguments) -> None:
    namespace = (args.namespace or "default").partition("/")[0]
    if namespace in ("default", "cluster"):
        return
    with contextlib.suppress(skep.Error):
        if all(row["namespace"] != namespace for row in api.rows("namespaces")):
            console.warn(f"warning: no namespace that you can see is named {namespace}")


def _count_hidden(args: Arguments, hidden: list[Row]) -> None:
    if args.command.is_of_images:
        size = readable.number("bytes", sum(row["bytes"] for row in hidden))
        counted = f"{console.counted(len(hidden), 'cached build step')} ({size})"
    else:
        counted = f"{console.counted(len(hidden), 'row')} of Skep's own functions"
    console.tell(f"not shown without --all: {counted}")


def print_listing(args: Arguments, rows: list[Row]) -> int:
    """Prints rows as the command's row in the table describes."""
    command = args.command
    rows = tables.sorted_rows(rows, command.columns, args.text("sort"))
    if not rows:
        _warn_of_unknown_namespace(args)
    hidden: list[Row] = []
    if not (args.wants_json or args.has("all") or args.has_name):
        hidden = [row for row in rows if row.get("internal")]
        rows = [row for row in rows if not row.get("internal")]
    if command.has_computed_cells and not args.wants_json:
        rows = [row | cells.BY_QUERY[command.query](row) for row in rows]
    tables.print_rows(args, rows, command.columns, command.none)
    if hidden:
        _count_hidden(args, hidden)
    return 0


def forward(args: Arguments) -> int:
    return print_listing(args, selected(args, api.rows(args.command.query, name=args.name)))


def why(args: Arguments) -> int:
    parameters = subject(args)
    if ids.is_meant_as_id(args.name):
        parameters["name"] = ids.find_subject(args.name, args.namespace)
    rows = api.rows("why", **parameters)
    if not args.wants_json and not args.has("sort"):  # Scripts rely on the leader's order.
        rows.sort(key=cells.decision_rank)
    return print_listing(args, rows)


def recent(args: Arguments) -> int:
    """stats, function failures and function changes."""
    seconds = args.seconds("since")
    if seconds == 0:
        raise skep.Invalid("--since: must be from 1m to 168h")
    rows = api.rows(
        args.command.query,
        **subject(args),
        node=args.text("node"),
        limit=_RECENT_ROWS_MAX,
        range_ms=round((seconds or _RECENT_DEFAULT_S) * 1000),
    )
    if len(rows) >= _RECENT_ROWS_MAX and args.command.name != "stats":
        console.tell("only the newest 1,000 rows are shown; name a function or a namespace")
    code = print_listing(args, rows)
    if rows and rows[-1].get("range_p50_us") and not args.wants_json:
        p50, p99 = (tables.cell(rows[-1], key) for key in ("range_p50_us", "range_p99_us"))
        console.tell(f"over the whole range, p50 is {p50} and p99 is {p99}")
    return code


def _release_side(release: Row, side: str, prefix: str) -> Row:
    keys = [tables.Column.parse(column).key for column in _SIDE_COLUMNS]
    return {key: release.get(prefix + key, "") for key in keys} | {"side": side}


def release(args: Arguments) -> int:
    if not args.words:
        return forward(args)
    rows = api.rows("release", name=args.name)
    if args.wants_json or len(rows) != 1:
        tables.print_rows(args, rows, (), "")
        return 0

    for key, label in _RELEASE_LABELS.items():
        if text := tables.cell(rows[0], key):
            console.say(f"{label:10} {text}")
    console.say("")
    sides = [_release_side(rows[0], "canary", ""), _release_side(rows[0], "old", "old_")]
    tables.print_table(sides, _SIDE_COLUMNS)
    return 0


def snapshots(args: Arguments) -> int:
    rows = selected(args, api.rows(args.command.query, name=args.name))
    if args.has("node"):
        rows = [row for row in rows if row["node"] == args.text("node")]
    if not rows and not args.command.columns:
        raise api.error("NOT_FOUND", "that node has no memory snapshot of the function")
    if args.command.columns or args.wants_json:
        return print_listing(args, rows)

    for at, row in enumerate(rows):
        if at > 0:
            console.say("")
        tables.print_record(row)
    return 0


def node(args: Arguments) -> int:
    row = api.rows("node", name=args.name)[0]
    gpus = api.rows("gpus", name=args.name) if row.get("gpu_state") else []
    if args.wants_json:
        console.print_json([row | {"gpus": gpus}], indent=2)
        return 0
    tables.print_record(row)
    if gpus:
        console.say("")
        tables.print_table(gpus, _GPU_COLUMNS)
    return 0


def application(args: Arguments) -> int:
    row = api.rows("application", name=args.name)[0]
    functions = api.rows("application_functions", name=args.name)
    if args.wants_json:
        console.print_json([row | {"function_list": functions}], indent=2)
        return 0
    row.pop("url", None)  # The table of functions has every URL.
    tables.print_record(row)
    console.say("")
    tables.print_table(functions, _APPLICATION_COLUMNS)
    return 0


def setting(args: Arguments) -> int:
    if not args.name:
        raise skep.Invalid("name the setting")
    row = api.rows("settings", name=args.name)[0]
    source = row["source"]
    if source == "default" and not args.wants_json:
        console.tell("the key is not set; this is its default")
    elif source != "set" and not args.wants_json:
        console.tell(f"the key is not set; this is the value of {source}")
    tables.print_done(args, row, str(row["value"]))
    return 0


def settings(args: Arguments) -> int:
    if not args.has("all"):
        return forward(args)
    args.command = args.command._replace(columns=("key", "value", "source"))
    rows = api.rows("settings", state="all")
    return print_listing(args, sorted(rows, key=lambda row: str(row["key"])))


def get(args: Arguments) -> int:
    parameters = {}
    for word in args.words[1:]:
        key, equals, value = word.partition("=")
        if equals:
            parameters[key] = value
        else:
            parameters["name"] = api.plain_name(word)
    console.say(json.dumps(api.query(api.client(), args.name, parameters), indent=2))
    return 0
