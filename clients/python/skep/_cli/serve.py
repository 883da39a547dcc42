"""serve: keeps a run alive under names that stay the same for you, and deploys it again after each edit."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

from ..app import cluster, deploy_tool, place, session
from ..app.application import App

_POLL_S = 0.1


def _stamps(paths: Iterable[str]) -> dict[str, int]:
    """A directory's time changes when it gets a file."""
    folders = tuple(path + os.sep for path in paths if os.path.isdir(path))
    stamps = {}
    for path in {*paths, *(os.path.dirname(path) for path in paths if path.startswith(folders))}:
        with contextlib.suppress(OSError):
            stamps[path] = os.stat(path).st_mtime_ns
    return stamps


def _reload(run: session.Run, words: list[str], watched: set[str]) -> set[str]:
    """A new process imports the edited files. If it fails, the previous revision goes on serving."""
    with tempfile.TemporaryDirectory(prefix="skep-serve-") as folder:
        result = Path(folder, "result")
        if subprocess.run([*deploy_tool.python_command(), *words, f"--reload-to={result}"], stdin=subprocess.DEVNULL).returncode:
            print("skep: the previous version still serves", file=sys.stderr)
            return watched
        functions, paths = json.loads(result.read_text())
    run.followers.follow(functions)
    return set(paths)


def run(app: App, choices: session.Choices, words: list[str], reload_to: str | None) -> None:
    choices.suffix = "-dev-" + place.slug(cluster.query("whoami")[0]["user"].removeprefix("token."), limit=14)
    if reload_to is not None:
        names = session.names_of(app, choices, choices.suffix)
        plan = session.send(app, names, choices, os.environ["_SKEP_LEASE"])
        session.tell_urls(plan)
        Path(reload_to).write_text(json.dumps([list(map(names.qualified, plan.functions)), list(plan.watched)]))
        return
    served = session.Run(app, choices)
    try:
        began = time.time_ns()
        served.start()
        os.environ["_SKEP_LEASE"], watched = served.names.of(), served.plan.watched
        print("skep: serving until Ctrl-C", file=sys.stderr)
        seen = {path: min(stamp, began) if os.path.isfile(path) else stamp for path, stamp in _stamps(watched).items()}
        while True:
            time.sleep(max(_POLL_S, len(watched) / 5000))
            if seen != (seen := _stamps(watched)):
                watched = _reload(served, words, watched)
                seen = {**_stamps(watched), **{path: stamp for path, stamp in seen.items() if path in watched}}
    finally:
        served.end()
