"""Runs clang-tidy on those of the files that build/clang compiles, two at once; exits with 1 when it finds something.

usage: tidy.py FILE...

A file that was found clean is not looked at again, in any clone, until something changes that clang-tidy sees: its version,
.clang-tidy, the flags, the file, or a header that it includes. The user's cache has a file for each such state, named by the
digest of what does not need the headers' names: a line with the digest of all contents, then the headers. The oldest go.
"""

import concurrent.futures
import functools
import hashlib
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys

ROOT = os.getcwd()
BUILD = "build/clang"
CLEAN = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "skep-tidy"
CLEAN_MAX = 5000
HEADER = re.compile(r"^\.+ (/.*)$", re.M)


@functools.cache
def digest(path: str) -> str:
    """Of a file's content; "" when it is not there."""
    try:
        return hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()
    except OSError:
        return ""


def digest_all(paths: list[str]) -> str:
    return hashlib.sha256("\n".join(map(digest, paths)).encode()).hexdigest()


def is_clean(path: str, flags: str, common: str) -> bool:
    """With compile_commands.json instead of the flags, clang-tidy would check a file once for each target that compiles it."""
    known = CLEAN / hashlib.sha256(f"{path}\n{common}{flags.replace(ROOT, '.')}\n{digest(path)}".encode()).hexdigest()
    if known.exists():
        contents, *headers = known.read_text(encoding="utf-8").split("\n")
        if digest_all(headers) == contents:
            known.touch()
            return True
    found = subprocess.run(["clang-tidy-22", "--quiet", path, "--", "-H", *shlex.split(flags)],
                           stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False)
    print(found.stdout, end="", flush=True)
    if found.returncode == 0 and not found.stdout:
        headers = sorted({os.path.relpath(name, ROOT) if name.startswith(ROOT + "/") else name
                          for name in HEADER.findall(found.stderr)})
        written = known.with_suffix(f".{os.getpid()}")
        written.write_text("\n".join([digest_all(headers), *headers]), encoding="utf-8")
        written.rename(known)
    return found.returncode == 0


def main() -> None:
    common = subprocess.run(["clang-tidy-22", "--version"], stdout=subprocess.PIPE, text=True, check=True).stdout
    common += digest(".clang-tidy")
    flags: dict[str, set[str]] = {}  # Several targets may compile a file.
    with open(f"{BUILD}/compile_commands.json", encoding="utf-8") as f:
        for row in json.load(f):
            path = os.path.relpath(row["file"], ROOT)
            flags.setdefault(path, set()).add(row["command"].partition(" ")[2].rpartition(" -o ")[0])
    CLEAN.mkdir(parents=True, exist_ok=True)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        runs = [pool.submit(is_clean, path, each, common) for path in sys.argv[1:] for each in flags.get(path, ())]
        clean = [run.result() for run in runs]
    for old in sorted(CLEAN.iterdir(), key=lambda known: known.stat().st_mtime)[:-CLEAN_MAX]:
        old.unlink(missing_ok=True)
    sys.exit(0 if all(clean) else 1)


if __name__ == "__main__":
    main()
