"""deploy: sends the directory to a builder, in which the real `skep deploy` runs. docs/internals/builders.md describes the exchange."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import sys
import time
from collections.abc import Iterable
from typing import Any

from .. import _client as skep
from .._caller import waiting
from .._client.waiting import BLOCKING
from ..app import credential_file
from . import api, archive, console, ignore, manifest, project_path
from .arguments import Arguments

_CUDA_VARIABLE = "CONDA_OVERRIDE_CUDA"
_RESULT_FILE = "/tmp/result.json"
_RUNS_MAX = 20
_INSTANCE_WAIT_S = 600.0
_SILENT_WAIT_S = 3.0
_PROGRESS_S = 10.0


def _words(args: Arguments) -> list[str]:
    """The builder's options. It gets the variables separately, and is remote in any case."""
    return args.option_words(without=("build-env", "remote"))


def _variables(args: Arguments) -> list[str]:
    variables = []
    for variable in [_CUDA_VARIABLE] * (_CUDA_VARIABLE in os.environ) + args.options.get("build-env", []):
        if "=" not in variable and variable not in os.environ:
            raise skep.Invalid(f"--build-env {variable}: the variable is not set")
        variables.append(variable if "=" in variable else f"{variable}={os.environ[variable]}")
    return variables


def _hold(client: skep.Client, builder: str) -> skep.Sandbox:
    """Says why it waits, while the namespace has too many deploys or the cluster no capacity."""
    key, until, told = os.urandom(16).hex(), time.monotonic() + _INSTANCE_WAIT_S, False
    box = skep.Sandbox(client.function(builder))
    try:
        while True:
            try:
                return waiting.run(box._open(BLOCKING, "24h", key, _SILENT_WAIT_S, None))
            except (skep.Busy, skep.Timeout) as error:
                if time.monotonic() >= until:
                    raise
                if not told:
                    console.warn(f"skep: waiting for {builder}: {str(error).removeprefix('the sandbox got no instance in time: ')}")
                told = True
                time.sleep(1 if isinstance(error, skep.Busy) else 0)
    except BaseException:
        with contextlib.suppress(skep.Error):
            box.close()
        raise


def _follow(process: skep.Process, pieces: Iterable[bytes]) -> int:
    """The first interrupt goes to the builder, so that it ends its installer and the lock files still come back."""
    outputs = console.Output(sys.stdout, "data"), console.Output(sys.stderr)
    interrupted = False
    with contextlib.suppress(BrokenPipeError):  # It has refused the options or the archive, and says why.
        sent, told = 0, time.monotonic()
        for piece in pieces:
            process.write(piece)
            sent += len(piece)
            if time.monotonic() > told + _PROGRESS_S:
                console.warn(f"sent {sent >> 20} MiB")
                told = time.monotonic()
        process.write(b"", end=True)
    while process.code is None:
        try:
            for output, part in zip(outputs, process.read()):
                with contextlib.suppress(OSError):  # A closed pipe must not end the deploy halfway.
                    output.write(part)
        except KeyboardInterrupt:
            if interrupted:
                raise
            interrupted = True
            process.signal(2)
    return 130 if interrupted else process.code


def _write_lock(directory: str, path: str, text: str) -> None:
    """Whatever the builder says, only lock files inside the directory are written."""
    target = os.path.join(directory, *path.split("/"))
    parent, name = os.path.realpath(os.path.dirname(target)), os.path.basename(target)
    temporary = os.path.join(parent, f".lock.{os.getpid()}.tmp")
    if not archive.is_inside(parent, os.path.realpath(directory)) or ":" in name or not (name.endswith(".lock") or name == "package-lock.json"):
        return console.warn(f"warning: {path} is not a lock file in the directory, and was not written")
    try:
        with open(temporary, "xb") as file:
            file.write(text.encode())
        with contextlib.suppress(FileNotFoundError):
            shutil.copymode(target, temporary)
        os.replace(temporary, os.path.join(parent, name))
    except OSError as error:
        console.warn(f"warning: cannot write {path}: {error.strerror}")
        with contextlib.suppress(OSError):
            os.remove(temporary)


def _run_once(client: skep.Client, builder: str, words: list[str], pieces: Iterable[bytes]) -> tuple[int, dict[str, Any]]:
    api.request(client, "POST", "/actions/builder.prepare", body={"name": builder})
    with _hold(client, builder) as box:
        process = skep.Process(box, ["deploy", ".", *words], None, None, None)
        process._first.append(("attached", True))
        try:
            code = _follow(process, pieces)
            with contextlib.suppress(FileNotFoundError):
                return code, json.loads(box.read(_RESULT_FILE))
            return code, {}
        except (skep.Gone, skep.Unreachable) as error:
            raise skep.Unknown(f"the deploy may have been done; run it again: {error}") from None


def _tell_of_credentials(source: archive.Archive, told: set[str]) -> None:
    if paths := sorted(set(source.credentials) - told):
        console.warn(f"{credential_file.left_out(paths)}; use skep secret set, or add the line !{paths[0]} to {ignore.FILE} to upload that file")
        told.update(paths)


def run(args: Arguments) -> int:
    words, variables, needed = _words(args), _variables(args), set[str]()
    directory, with_modules, withholds = args.word(0, "."), False, True
    project_path.check(directory)
    source = archive.Archive(directory, with_modules, withholds, paths=[])
    client = api.client()
    builder = api.plain_name(f"{manifest.namespace(directory, args.namespace, args.text('function'))}/skep.deploy")
    runs = 0  # since the last run that stored a layer of files
    told = set[str]()
    while runs < _RUNS_MAX:
        runs += 1
        _tell_of_credentials(source, told)
        code, result = _run_once(client, builder, words, source.pieces(variables, needed))
        for path, text in result.get("files", {}).items():
            _write_lock(directory, path, text)
        if "rerun_in" not in result or code == 130:
            return code
        builder = result["rerun_in"]
        if any(result.get(key) for key in ("needs_modules", "needs_one_archive", "needs_paths", "files")):
            with_modules, withholds = with_modules or "needs_modules" in result, withholds and "needs_one_archive" not in result
            paths = None if source.paths is None else source.paths + result.get("needs_paths", [])
            source = archive.Archive(directory, with_modules, withholds, paths)
        if stored := needed.intersection(result.get("drops_files", ())):
            needed -= stored
            runs = 0
        for path in sorted(source.files.keys() & set(result.get("needs_files", ())) - needed):
            console.warn(f"sending {path} ({source.files[path]['bytes'] >> 20} MiB)")
            needed.add(path)
    raise skep.Timeout("the cluster has had no capacity for the build")
