"""volume list, ls, put, get and delete, as cli/volume/verb_volume.c has them."""

from __future__ import annotations

import os
import sys

from .. import _client as skep
from ..app import cluster, volume_command
from ..app.volume import Volume
from . import api, console, ids, tables, volume_copy
from .api import Row
from .arguments import Arguments

_ALL_VOLUMES = "*"
_TEMPORARY_PREFIX = "skep-vol-"  # of the functions of these commands
_REMEDIES = {
    "unknown": "a node has not reported to the leader, so try again in 30 seconds",
    "running": "an earlier revision still runs work, see skep ps",
    "serving": "an earlier revision still serves, see skep why",
}


def _enter_namespace(args: Arguments) -> str:
    """Makes the command's namespace that of the library, and returns the volume's plain name."""
    namespace, _, name = args.name.rpartition("/")
    namespace = namespace or args.namespace or "default"
    ids.check_name("the namespace", namespace)
    if args.words:
        ids.check_name("the volume's name", name)
    os.environ[cluster.NAMESPACE_VARIABLE] = namespace
    return name


def _path(*parts: str) -> str:
    """A path in a volume, without empty parts and dots. That of the top is empty."""
    names = [name for part in parts for name in part.split("/") if name not in ("", ".")]
    if ".." in names:
        raise skep.Invalid("a path in a volume cannot contain ..")
    return "/".join(names)


def _last_name(path: str) -> str:
    """Empty for ., .. and a path that ends in a slash: then the directory's content is copied."""
    name = os.path.basename(path)
    return "" if name in (".", "..") else name


def _uses(name: str, all_uses: list[Row]) -> list[Row]:
    return [
        use
        for use in all_uses
        if use["namespace"] == cluster.namespace()
        and use["volume"] in (name, _ALL_VOLUMES)
        and not use["function"].rpartition("/")[2].startswith(_TEMPORARY_PREFIX)
    ]


def _users(uses: list[Row]) -> str:
    return ", ".join(dict.fromkeys(use["function"] for use in uses))


def list_all(args: Arguments) -> int:
    _enter_namespace(args)
    all_uses = api.rows("shared_volumes")
    rows = [
        {
            "name": entry["name"],
            "namespace": cluster.namespace(),
            "modified_ms": entry["modified_ms"],
            "used_by": _users(_uses(entry["name"], all_uses)),
        }
        for entry in volume_command.list_volumes()
    ]
    tables.print_rows(args, rows, ("name", "modified=modified_ms", "used_by"), "no shared volumes")
    return 0


def ls(args: Arguments) -> int:
    name, path = _enter_namespace(args), _path(args.word(1))
    with volume_command.access("ls", name) as volume:
        entries = [volume_command.describe(volume, path)]
        if entries[0]["type"] == "directory":
            entries = volume_command.entries(volume, path)
    keys = ("name", "type", "bytes", "modified_ms")
    rows = [{key: entry[key] for key in keys} for entry in entries]
    tables.print_rows(
        args, rows, ("name", "type", "size=bytes", "modified=modified_ms"), "no files"
    )
    return 0


def _print_copied(args: Arguments, copy: volume_copy.Copy, target: str) -> None:
    if copy.left_out:
        raise api.error("FAILED", f"copied {copy.files} files, and left out {copy.left_out}")
    fields = {"path": target, "files": copy.files, "bytes": copy.size}
    files = console.counted(copy.files, "file")
    tables.print_done(args, fields, f"copied {files} with {copy.size} bytes to {target}")


def _is_directory(volume: Volume, path: str) -> bool:
    try:
        return bool(volume_command.describe(volume, path)["type"] == "directory")
    except FileNotFoundError:
        return False


def put(args: Arguments) -> int:
    name, source, path = _enter_namespace(args), args.word(1), _path(args.word(2))
    names_directory = not _last_name(args.word(2))
    unnamed_input = skep.Invalid("name the file that gets standard input")
    # The access creates the volume, so a mistaken command must fail before it.
    if source != "-":
        os.stat(source)
    elif names_directory:
        raise unnamed_input

    with volume_command.access("put", name) as volume:
        if names_directory or _is_directory(volume, path):
            if source == "-":
                raise unnamed_input
            path = _path(path, _last_name(source))
        copy = volume_copy.Copy(volume)
        copy.put(source, path)
    _print_copied(args, copy, _path(name, path))
    return 0


def get(args: Arguments) -> int:
    name, path, target = _enter_namespace(args), _path(args.word(1)), args.word(2, ".")
    if target != "-" and _last_name(args.word(1)) and os.path.isdir(target):
        target = os.path.join(target, _last_name(args.word(1)))

    with volume_command.access("get", name) as volume:
        if target == "-":
            output = console.Output(sys.stdout, "data")
            for piece in volume.read_file(path):
                output.write(piece)
            return 0
        copy = volume_copy.Copy(volume)
        copy.get(path, target)
    _print_copied(args, copy, target)
    return 0


def _check_unused(name: str) -> None:
    """Instances would keep the removed directory."""
    uses = _uses(name, api.rows("shared_volumes"))
    if not uses:
        return
    remedy = "remove it from their manifests first"
    if uses[-1]["volume"] == _ALL_VOLUMES:
        remedy = "shared: '*' mounts every volume, so change that manifest first"
    remedy = _REMEDIES.get(uses[-1].get("revision", ""), remedy)
    raise api.error("CONFLICT", f"the volume {name} is used by {_users(uses)}; {remedy}")


def delete(args: Arguments) -> int:
    name, path = _enter_namespace(args), _path(args.word(1))
    shown = _path(name, path)
    if path:
        args.confirm(f"Delete {shown} of the namespace {cluster.namespace()}?")
        with volume_command.access("delete", name) as volume:
            volume.remove_file(path, recursive=True)
    elif len(args.words) > 1:
        raise skep.Invalid("PATH names no entry; leave it out to delete the whole volume")
    else:
        _check_unused(name)
        args.confirm(
            f"Delete the volume {name} of the namespace {cluster.namespace()} with all its files?"
        )
        _check_unused(name)  # The prompt may have been open during a deploy.
        volume_command.delete_volume(name)
    tables.print_done(args, {"deleted": shown}, f"deleted {shown}")
    return 0


BY_VERB = {"list": list_all, "ls": ls, "put": put, "get": get, "delete": delete}
