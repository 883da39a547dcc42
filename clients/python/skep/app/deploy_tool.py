"""Deploys a directory: with the program skep if that has started this process, and otherwise through the cluster's builder."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

import skep

from . import cluster, output, place

PROGRAM_VARIABLE = "SKEP_PROGRAM"
CONTEXT_VARIABLE = "_SKEP_CONTEXT"  # set if SKEP_URL is a plain HTTP server on loopback, which the program skep would refuse
PLACE = "_at"  # in the keys of a function or a step: "FILE:LINE", and perhaps ": " and a title
RENEW_S = 15.0


class DeployFailed(skep.Invalid):
    def __init__(self, exit_code: int) -> None:
        super().__init__("the deploy has failed")
        self.exit_code = exit_code


def program() -> str | None:
    return os.environ.get(PROGRAM_VARIABLE) or None


def python_command() -> list[str]:
    """`python -m skep` with this very package."""
    return [sys.executable, os.path.join(place.LIBRARY, "_cli", "launch.py")]


def cache() -> Path:
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "skep", "apps")
    folder.mkdir(parents=True, exist_ok=True)
    return folder


@contextlib.contextmanager
def staging() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="skep-app-") as folder:
        yield Path(folder)


def lease_words(lease: str | None, detached: bool) -> list[str]:
    return [f"--lease={lease}", *["--lease-detached"] * detached] if lease else []


def put_secrets(secrets: dict[str, bytes], lease: str | None) -> None:
    for name, value in secrets.items():
        body = {"name": cluster.qualified(name), "value_base64": base64.b64encode(value).decode(), **({"lease": lease} if lease else {})}
        cluster.request("POST", "/messages/secret_put", body)


class Renewer:
    """Keeps a lease alive on a thread, until `stop`."""

    def __init__(self, lease: str) -> None:
        self._body, self._stopped = {"name": f"{cluster.namespace()}/{lease}"}, threading.Event()
        threading.Thread(target=self._renew, daemon=True).start()

    def _renew(self) -> None:
        has_existed = False
        while not self._stopped.wait(RENEW_S):
            try:
                exists = bool(cluster.request("POST", "/actions/lease.renew", self._body).get("message"))
            except skep.Error as error:
                place.note(f"cannot renew the lease {self._body['name']}: {error}")
                continue
            if has_existed and not exists and not self._stopped.is_set():
                place.note(f"the lease {self._body['name']} has ended, and its functions are deleted")
            has_existed = exists

    def stop(self) -> None:
        self._stopped.set()

    def end(self) -> None:
        self.stop()
        cluster.request("POST", "/actions/lease.end", self._body)


def _keep_locks(stage: Path, locks: Path, prunes: bool) -> None:
    """The name of a lock file has the digest of its input, so a file without its input is out of date."""
    inputs = {path.stem for path in stage.iterdir() if path.suffix != ".lock"}
    with contextlib.suppress(OSError):  # The program's directory may be read-only.
        for lock in stage.glob("*.lock"):
            kept = locks / lock.name
            if prunes and lock.name.startswith(("pip-", "conda-")) and lock.name.partition(".")[0] not in inputs:
                kept.unlink()
            elif not kept.exists() or kept.read_bytes() != lock.read_bytes():
                locks.mkdir(exist_ok=True)
                shutil.copyfile(lock, kept)


def _manifest_lines(functions: dict[str, dict[str, Any]]) -> list[tuple[str, str]]:
    """JSON with a line for each function and each build step. Each line comes with its place in the program, which the key PLACE has."""
    def text(keys: dict[str, Any]) -> str:
        return json.dumps({key: value for key, value in keys.items() if key != PLACE}, ensure_ascii=False)

    lines = [('{"functions": {', "")]
    for number, (name, keys) in enumerate(functions.items(), 1):
        steps, at, end = keys.get("build", {}).get("steps"), keys.get(PLACE, ""), "," * (number < len(functions))
        if not steps:
            lines.append((f'"{name}": {text(keys)}{end}', at))
            continue
        build: dict[str, Any] = {**{key: value for key, value in keys["build"].items() if key != "steps"}, "steps": []}
        lines.append((f'"{name}": ' + text({**{key: value for key, value in keys.items() if key != "build"}, "build": build}).removesuffix("]}}"), at))
        for index, step in enumerate(steps, 1):
            lines.append(("  " + (text(step) if isinstance(step, dict) else json.dumps(step)) + "," * (index < len(steps)),
                          step.get(PLACE, at) if isinstance(step, dict) else at))
        lines.append(("]}}" + end, at))
    return lines + [("}}", "")]


def manifest_of(functions: dict[str, dict[str, Any]]) -> Any:
    return json.loads("".join(line for line, _ in _manifest_lines(functions)))


def _relay(source: IO[bytes], places: list[str]) -> None:
    """The author has never seen skep.yaml, so its lines become those of the program."""
    def named(found: re.Match[str]) -> str:
        at, _, title = "".join(places[int(found[1]) - 1:int(found[1])]).partition(": ")
        return (at or "skep.yaml") + (f": {title}" if title and found[2] else found[2] or "")

    for line in source:
        text = line.decode(errors="replace")
        if re.fullmatch(r"(uploaded \d+ (of \d+ )?chunks?|.* \(cached\))\s*", text):
            continue
        if " may hold secrets " in text:
            text = re.sub(r"_skep_files/[^/]+", "", text.partition(";")[0]) + "; leave it out with ignore=, and use Secret.from_dotenv\n"
        text = text.replace('"snapshot: memory" in skep.yaml', "enable_memory_snapshot=True")
        output.show(sys.stderr, re.sub(r"\S*skep\.yaml:(\d+)(: (?:RUN|COPY) .*)?", named, text))


def run(functions: dict[str, dict[str, Any]], stage: Path, words: list[str], locks: Path | None = None, *, quiet: bool = True) -> None:
    """`locks` is the directory for an application's lock files. `quiet` drops the results, but not the progress and the warnings."""
    lines = _manifest_lines(functions)
    (stage / "skep.yaml").write_text("".join(line + "\n" for line, _ in lines), "utf-8")
    folder = locks or cache() / "locks"
    for lock in folder.glob("*.lock"):
        shutil.copyfile(lock, stage / lock.name)
    command = [tool] if (tool := program()) else python_command()
    if tool and (context := os.environ.get(CONTEXT_VARIABLE)):
        words = [*words, f"--context={context}"]
    sys.stdout.flush()
    with subprocess.Popen([*command, "deploy", str(stage), f"--in={cluster.namespace()}", *words], stdin=subprocess.DEVNULL,
                          stdout=subprocess.DEVNULL if quiet else None, stderr=subprocess.PIPE) as process:
        try:
            assert process.stderr is not None
            _relay(process.stderr, [at for _, at in lines])
            process.wait()
        except BaseException:
            process.terminate()  # It ends its build steps.
            process.communicate()
            raise
    # After a plan or a failure, the author may undo the edit that outdated a lock file.
    _keep_locks(stage, folder, prunes=locks is not None and process.returncode == 0 and not {"--plan", "--locked"} & set(words))
    if process.returncode:
        raise DeployFailed(process.returncode)
