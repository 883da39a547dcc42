"""No directory of the product calls upward. Reads the symbols of the built objects, so a declaration in a shared header hides no call.

usage: layers.py BUILD           checks
       layers.py BUILD --print   prints which directory uses which, lowest first, and the largest cycle of files in the core
"""

import collections
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import folders

CORE = "scheduler/core"
# The subdirectories of each library, lowest first. The library's own directory is above them all.
LAYERS = {
    CORE: ("base", "stats", "model", "access", "scaling", "invocations", "nodes", "pools", "cluster", "actions", "query"),
    "scheduler/server": ("base", "members", "deploy", "archive", "metrics"),
}
# Directories that hold one subject of a layer, with that layer. The directories of one layer may call each other.
SUBJECTS = {f"{CORE}/{subject}": f"{CORE}/scaling" for subject in ("health", "holds", "releases")}
CORE_CYCLE_FILES_MAX = 35


class Reference(NamedTuple):
    user: str  # a source file
    symbol: str
    owner: str  # the source file that defines the symbol


def output(*command: str) -> str:
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def objects_of(build: str) -> dict[str, str]:
    """The source of each object, for the sources that are compiled in their own top-level directory. Tests compile some a second time."""
    with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as f:
        rows = json.load(f)
    objects = {}
    for row in rows:
        source, target = os.path.relpath(os.path.realpath(row["file"])), re.findall(r" -o (\S+)", row["command"])[0]
        if source.startswith(folders.PRODUCT) and source.split("/")[0] == target.split("/")[0]:
            objects[os.path.join(build, target)] = source
    return objects


def references(objects: Mapping[str, str]) -> list[Reference]:
    """A call of a libc function is no reference, although some programs override the function. Of several definitions, the nearest counts."""
    libc = set(output("nm", "-Dj", "--defined-only", "--without-symbol-versions", output("gcc", "-print-file-name=libc.so.6").strip()).split())
    owners, uses = collections.defaultdict(list), set()
    for name, symbol, kind in re.findall(r"^(.*): (\S+) (\S)", output("nm", "-APg", *objects), re.M):
        if kind in "Uwv":
            uses.add((objects[name], symbol))
        elif symbol not in libc:
            owners[symbol].append(objects[name])
    return [Reference(user, symbol, max(owners[symbol], key=lambda owner: len(os.path.commonpath([owner, user]))))
            for user, symbol in sorted(uses) if symbol in owners]


def layer_of(source: str) -> str:
    directory = os.path.dirname(source)
    return SUBJECTS.get(directory, directory)


def heights(library: str) -> dict[str, int]:
    return {name: height for height, name in enumerate([*(f"{library}/{layer}" for layer in LAYERS[library]), library])}


def check_directories(sources: Iterable[str]) -> Iterator[str]:
    for directory in sorted(set(map(layer_of, sources))):
        if any(directory.startswith(library + "/") and directory not in heights(library) for library in LAYERS):
            yield f"{directory}: unknown-layer: add it to LAYERS in tests/lint/layers.py, and to ARCHITECTURE.md"


def upward(found: Sequence[Reference]) -> Iterator[str]:
    for height in map(heights, LAYERS):
        for user, symbol, owner in found:
            if height.get(layer_of(user), len(height)) < height.get(layer_of(owner), 0):
                yield f"{user}: call-upward: {symbol} is in {owner}: move it down, or move its caller up"


def directory_uses(found: Sequence[Reference]) -> folders.Places:
    places: folders.Places = {}
    for user, symbol, owner in found:
        if layer_of(user) != layer_of(owner):
            places.setdefault(layer_of(user), {}).setdefault(layer_of(owner), f"{user} uses {symbol}")
    return places


def largest_core_cycle(found: Sequence[Reference]) -> list[str]:
    """The largest set of the core's files that all reach each other."""
    reach: dict[str, set[str]] = {}
    for user, _, owner in found:
        if user.startswith(CORE + "/"):
            reach.setdefault(user, set()).add(owner)
    for middle in reach:
        for reached in reach.values():
            if middle in reached:
                reached |= reach[middle]
    return max((sorted(other for other in reach[path] if path in reach.get(other, ())) for path in reach), key=len, default=[])


def check(found: Sequence[Reference]) -> Iterator[str]:
    if calls := list(upward(found)):
        yield from calls
        return  # The cycles would only repeat these calls.
    places = directory_uses(found)
    if cycle := folders.find_cycle(places):
        yield f"{cycle[0]}: directory-cycle: {' -> '.join(cycle)}: {', '.join(places[a][b] for a, b in zip(cycle, cycle[1:]))}"
    if len(files := largest_core_cycle(found)) > CORE_CYCLE_FILES_MAX:
        yield f"{CORE}: file-cycle: {len(files)} files call each other, at most {CORE_CYCLE_FILES_MAX}: {' '.join(files)}"


def main() -> None:
    if len(sys.argv) < 2 or sys.argv[1].startswith("-") or sys.argv[2:] not in ([], ["--print"]):
        sys.exit("usage: layers.py BUILD [--print]")
    build = os.path.abspath(sys.argv[1])
    os.chdir(os.path.join(folders.HERE, "..", ".."))
    objects = objects_of(build) if os.path.exists(os.path.join(build, "compile_commands.json")) else {}
    if not objects or not all(map(os.path.exists, objects)):
        sys.exit(f"layers.py: {sys.argv[1]} has no complete build of this tree: run `cmake --build --preset release` first")
    found = references(objects)
    if sys.argv[2:]:
        places = directory_uses(found)
        for directory in folders.in_order(places):
            print(f"{directory}: {' '.join(sorted(places.get(directory, {}))) or '-'}")
        print(f"largest cycle in the core: {len(largest_core_cycle(found))} files")
        return
    wrong = [*check_directories(set(objects.values())), *check(found)]
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
