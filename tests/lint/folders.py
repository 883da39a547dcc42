"""The folders of the product include each other in one direction only: a cycle is an error, and so is a path that is not rooted.

layers.py checks the calls, which needs a build.

usage: folders.py
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping

HERE = os.path.dirname(os.path.abspath(__file__))
PRODUCT = ("common/", "proto/", "scheduler/", "agent/", "cli/", "simulations/")
INCLUDE = re.compile(r'^\s*#\s*include\s+"([^"]+)"', re.M)

Places = dict[str, dict[str, str]]  # folder -> folder that it includes -> the first file that does


def library_of(path: str) -> str:
    """The directory of a file. The layers of the core share one struct, and so do the server's, so their headers may include each other."""
    return next((root for root in ("scheduler/core", "scheduler/server") if path.startswith(root + "/")), os.path.dirname(path))


def included(texts: Mapping[str, str]) -> Places:
    """Which folder includes which. texts: the content of each file by its path."""
    places: Places = {}
    for path, text in sorted(texts.items()):
        folder = library_of(path)
        places.setdefault(folder, {})
        for name in INCLUDE.findall(text):
            target = library_of(name)
            if target and target != folder:
                places[folder].setdefault(target, path)
    return places


def unrooted(texts: Mapping[str, str]) -> Iterator[str]:
    """Includes of a neighbour without its folder, by which a moved file would find another one or none."""
    for path, text in sorted(texts.items()):
        for name in INCLUDE.findall(text):
            beside = os.path.normpath(os.path.join(os.path.dirname(path), name))
            if name not in texts and beside in texts:
                yield f'{path}: include-rooted: "{name}": write "{beside}"'


def find_cycle(places: Places) -> list[str]:
    """The folders of one cycle in their order, the first one again at the end; empty when there is none."""
    done: set[str] = set()

    def walk(folder: str, way: list[str]) -> list[str]:
        if folder in way:
            return [*way[way.index(folder):], folder]
        if folder in done:
            return []
        for target in sorted(places.get(folder, {})):
            cycle = walk(target, [*way, folder])
            if cycle:
                return cycle
        done.add(folder)
        return []

    for start in sorted(places):
        cycle = walk(start, [])
        if cycle:
            return cycle
    return []


def check(texts: Mapping[str, str]) -> Iterator[str]:
    yield from unrooted(texts)
    places = included(texts)
    cycle = find_cycle(places)
    if cycle:
        steps = [f"{places[a][b]} includes {b}" for a, b in zip(cycle, cycle[1:])]
        yield f"{places[cycle[0]][cycle[1]]}: folder-cycle: {' -> '.join(cycle)}: {', '.join(steps)}"


def in_order(places: Places) -> Iterator[str]:
    """The folders, each behind all that it includes."""
    told: set[str] = set()

    def tell(folder: str) -> Iterator[str]:
        if folder not in told:
            told.add(folder)
            for target in sorted(places.get(folder, {})):
                yield from tell(target)
            yield folder

    for start in sorted(places):
        yield from tell(start)


def product_files() -> dict[str, str]:
    listing = subprocess.run([os.path.join(HERE, "files.sh"), "c"], stdout=subprocess.PIPE, text=True, check=True)
    texts = {}
    for path in listing.stdout.splitlines():
        if path.startswith(PRODUCT):
            with open(path, encoding="utf-8", errors="replace") as f:
                texts[path] = f.read()
    return texts


def main() -> None:
    os.chdir(os.path.join(HERE, "..", ".."))
    wrong = list(check(product_files()))
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
