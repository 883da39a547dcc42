"""The function's Python packages. The agent starts the runner before it knows the layer's contents, so the runner enters the environment itself."""

from __future__ import annotations

import importlib
import os
import site
import sys
import types

import skep_site

from . import base, lazy

PYTHON = f"{skep_site.LAYER}/bin/python3"
RUNNING = "%d.%d" % sys.version_info[:2]


def built_version() -> str:
    try:
        with open(f"{skep_site.LAYER}/.python-version", "rb") as file:
            return file.read(16).decode("ascii", "replace").strip()
    except OSError:
        return RUNNING


def replace_isolation_flag(subprocess: types.ModuleType) -> None:
    flags = subprocess._args_from_interpreter_flags
    subprocess._args_from_interpreter_flags = lambda: ["-s" if flag == "-I" else flag for flag in flags()]  # type: ignore[attr-defined]


def pass_on_variables() -> None:
    """Libraries start their helper processes with this interpreter's flags, and -I would keep PYTHONPATH from them."""
    if "subprocess" in sys.modules:
        replace_isolation_flag(sys.modules["subprocess"])
    else:  # Importing it would slow every start.
        lazy.imports.Finder("subprocess", replace_isolation_flag)


def mismatch(built: str, compiled: list[str]) -> str:
    """Fails the start if a call would fail later. Many packages also work without their compiled code."""
    text = (f"the packages were installed for Python {built}, but this is Python {RUNNING}: write {RUNNING} into the file .python-version beside "
            f"skep.yaml, or add conda: [python={built}] to packages, and deploy again")
    for name in compiled:
        try:
            importlib.import_module(name)
        except ImportError:
            raise ImportError(f"{name}: {text}") from None
    base.log(text)
    return text


def enter() -> str:
    """Returns a warning for the deployer, or an empty text."""
    settings, built = skep_site.layer_settings(), built_version()
    is_linked = "home" in settings and os.path.exists(PYTHON)
    if is_linked and built != RUNNING and sys.executable != PYTHON:
        os.set_inheritable(base.RUNNER_FD, True)
        os.execv(PYTHON, [PYTHON, *sys.orig_argv[1:]])
    has_old_layer = not settings and skep_site.LAYER in sys.path
    skep_site.arrange(settings)
    if is_linked:
        sys.executable, sys.prefix, sys.exec_prefix = PYTHON, skep_site.LAYER, skep_site.LAYER
        site.PREFIXES[:] = [sys.prefix] + [sys.base_prefix] * (settings["include-system-site-packages"] == "true")
        sys.modules.pop("sysconfig", None)  # It keeps the prefix of its import.
    elif not has_old_layer:
        pass_on_variables()
    return mismatch(built, settings.get("skep-compiled", "").split()) if built != RUNNING else ""
