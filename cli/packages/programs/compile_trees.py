"""Compiles the Python files of trees that will be mounted at one path: PROCESSES TARGET TREE...

Prints the bytes of all sources, and then those of each finished batch. What a process has compiled before can change its bytecode. So each
batch has files of one tree, and a new process: the result depends neither on the other trees nor on the number of processes.
"""

from __future__ import annotations

import compileall
import os
import py_compile
import signal
import sys

BATCH_FILES = 100
running: dict[int, int] = {}


def sources(tree: str) -> list[str]:
    paths = (os.path.join(folder, name) for folder, _, names in os.walk(tree) for name in names if name.endswith(".py"))
    return sorted(path for path in paths if os.path.isfile(path))


def batch_compile(tree: str, paths: list[str], target: str) -> None:
    """Packages contain files that do not compile, such as templates, so a failure is no error."""
    for path in paths:
        compileall.compile_file(path, ddir=target + os.path.dirname(path)[len(tree):], quiet=2,
                                invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH)


def batch_wait() -> None:
    pid, status = os.wait()
    print(running.pop(pid), flush=True)
    if status != 0:
        sys.exit(1)


def main(processes: int, target: str, trees: list[str]) -> None:
    found = {tree: sources(tree) for tree in trees}
    print(sum(os.path.getsize(path) for paths in found.values() for path in paths), flush=True)
    for tree, paths in found.items():
        for first in range(0, len(paths), BATCH_FILES):
            batch = paths[first:first + BATCH_FILES]
            if len(running) == processes:
                batch_wait()
            pid = os.fork()
            if pid == 0:
                try:
                    batch_compile(tree, batch, target)
                finally:
                    os._exit(0)
            running[pid] = sum(map(os.path.getsize, batch))
    while running:
        batch_wait()


os.umask(0o022)
for number in (signal.SIGTERM, signal.SIGINT):
    signal.signal(number, lambda *_: sys.exit(1))
try:
    main(int(sys.argv[1]), sys.argv[2], sys.argv[3:])
finally:
    for child in running:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)
