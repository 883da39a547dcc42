"""Turns what an installer wrote into the tree of a Python layer.

    take VENV WORK ALL      moves the environment's packages to WORK/parts. Prints the directories that must be built again: editable
                            installations, or with ALL every directory, since a tool may have used a cached build
    finish WORK OWN PLACE VERSION BASE SYSTEM
                            merges WORK/parts into the virtual environment WORK/tree, and prints `directory` or `file` for each package from
                            this machine

The files are hard links into uv's cache, so they are replaced, and never written in place.
"""

from __future__ import annotations

import csv
import json
import os
import re
import shutil
import sys
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

# These files of a package's metadata hold URLs with credentials, paths of this machine, times, or how the package was chosen.
LOCAL_RECORDS = ("direct_url.json", "uv_cache.json", "uv_build.json", "REQUESTED")
SCRIPT = "#!/usr/bin/env python3\nimport sys\nfrom {module} import {head}\nsys.exit({function}())\n"


def record_read(info: Path) -> list[list[str]]:
    with open(info / "RECORD", encoding="utf-8", newline="") as file:
        return [row for row in csv.reader(file) if row]


def record_write(info: Path, rows: list[list[str]]) -> None:
    (info / "RECORD").unlink(missing_ok=True)
    with open(info / "RECORD", "w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows(rows)


def fresh(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    return path


def origin_of(info: Path) -> dict[str, Any]:
    path = info / "direct_url.json"
    return dict(json.loads(path.read_text(encoding="utf-8"))) if path.exists() else {}


def move(source: Path, target: Path) -> None:
    if source.is_dir() and not source.is_symlink() and target.is_dir():
        for entry in sorted(source.iterdir()):
            move(entry, target / entry.name)
    elif os.path.lexists(source):
        target.parent.mkdir(parents=True, exist_ok=True)
        os.replace(source, target)


def take(venv: Path, work: Path, rebuilds_all: bool) -> None:
    """Programs and data files go to the top of the tree, as with uv's --target."""
    site, part = next(venv.glob("lib/python*/site-packages")), work / "parts/environment"
    for info in sorted(site.glob("*.dist-info")):
        origin, rows = origin_of(info), record_read(info)
        if "dir_info" in origin and (rebuilds_all or origin["dir_info"].get("editable")):
            print(os.path.normpath(os.path.join(unquote(urlsplit(origin["url"]).path), origin.get("subdirectory", ""))))
            continue
        kept = []
        for row in rows:
            path = Path(os.path.normpath(site / row[0]))
            if path.is_relative_to(venv) and "__pycache__" not in path.parts:
                name = path.relative_to(site if path.is_relative_to(site) else venv)
                move(path, part / name)
                kept.append(row if path.is_relative_to(site) else [str(name), "", ""])
        record_write(part / info.name, sorted(kept))


def own_add(tree: Path, own: dict[str, Any]) -> None:
    """The project's code is in /app, so it gets what an editable installation would."""
    stem = own["name"].replace("-", "_")
    if any(info.name.lower().startswith(f"{stem}-") for info in tree.glob("*.dist-info")):
        return
    info = f"{stem}-{own['version'].replace('/', '_')}.dist-info"
    groups = ("".join([f"[{group}]\n", *(f"{key} = {value}\n" for key, value in points.items())]) for group, points in own["entry_points"].items())
    files = {f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {own['name']}\nVersion: {own['version']}\n", f"{info}/entry_points.txt": "".join(groups)}
    for name, target in own["entry_points"]["console_scripts"].items():
        module, _, function = (word.strip() for word in target.split("[")[0].partition(":"))
        files[f"bin/{os.path.basename(name)}"] = SCRIPT.format(module=module, head=function.split(".")[0], function=function)
    for name, text in files.items():
        fresh(tree / name).write_text(text, encoding="utf-8")
        (tree / name).chmod(0o755 if name.startswith("bin/") else 0o644)


def compiled_modules(tree: Path) -> list[str]:
    """The top-level modules with code for one Python version only, except those that other packages need only under a condition."""
    infos = sorted(tree.glob("*.dist-info"))
    optional: dict[str, bool] = {}
    for info in infos:
        for name, rest in re.findall(r"(?m)^Requires-Dist: ([\w.-]+)(.*)", (info / "METADATA").read_text(encoding="utf-8", errors="replace")):
            name = re.sub(r"[-_.]+", "_", name).lower()
            optional[name] = optional.get(name, True) and ";" in rest
    names = {re.split("[./]", row[0])[0] for info in infos if not optional.get(info.name.split("-")[0].lower())
             for row in record_read(info) if re.search(r"\.cpython-[^/]*\.so$", row[0])}
    return sorted(name for name in names if name.isidentifier() and not name.startswith("_") and "__" not in name)


def environment_add(tree: Path, version: str, base: str, system_packages: str) -> None:
    """The packages stay at the top, where the runners expect them. agent/runners/python/skep_site.py reads these files."""
    site = tree / f"lib/python{version}/site-packages"
    if site.is_dir():  # A wheel has put data files there.
        move(site, tree)
        shutil.rmtree(site)
    fresh(site).symlink_to("../..")
    for name in ("python", "python3", f"python{version}") if base else ():
        fresh(tree / "bin" / name).symlink_to(base)
    settings = {"home": os.path.dirname(base), "include-system-site-packages": system_packages, "version": version,
                "skep-compiled": " ".join(compiled_modules(tree))}
    fresh(tree / "pyvenv.cfg").write_text("".join(f"{key} = {value}\n" for key, value in settings.items() if value), encoding="utf-8")
    fresh(tree / ".python-version").write_text(version, encoding="utf-8")


def finish(work: Path, own: dict[str, Any] | None, place: str, environment: list[str]) -> None:
    tree = work / "tree"
    tree.mkdir()
    for part in sorted(work.glob("parts/*")):
        (part / ".lock").unlink(missing_ok=True)
        move(part, tree)
    for info in sorted(tree.glob("*.dist-info")):
        origin, local = origin_of(info), [f"{info.name}/{name}" for name in LOCAL_RECORDS if (info / name).exists()]
        if origin.get("url", "").startswith("file:") and "vcs_info" not in origin:
            print("directory" if "dir_info" in origin else "file")
        for name in local:
            (tree / name).unlink()
        # The digest of a script depends on the path of this machine's interpreter.
        record_write(info, sorted([row[0], "", ""] if row[0].startswith("bin/") else row for row in record_read(info) if row[0] not in local))
    environment_add(tree, *environment)
    if own:
        own_add(tree, own)
    if place:
        fresh(tree / "skep-project.pth").write_text(f"{place}\n", encoding="utf-8")
    shutil.rmtree(work / "parts", ignore_errors=True)


if sys.argv[1] == "take":
    take(Path(sys.argv[2]), Path(sys.argv[3]), bool(sys.argv[4]))
else:
    finish(Path(sys.argv[2]), json.loads(sys.argv[3]), sys.argv[4], sys.argv[5:])
