"""run, serve and deploy of an application in a Python file. The program `skep` hands these commands to this module, too."""

from __future__ import annotations

import contextlib
import importlib
import importlib.util
import inspect
import os
import signal
import subprocess
import sys
import threading
import traceback
from types import ModuleType
from typing import Any

from .. import _client as skep
from .._caller.console import printable
from ..app import application, cluster, deploy_tool, output, place, session
from ..app.classes import Cls
from ..app.function import Function
from . import app_options, entry_options, serve

_PR_SET_PDEATHSIG = 1


def connect() -> None:
    """The program skep has named a context. Without a URL, a skep-web on loopback uses its certificate, and ends with this process."""
    context = os.environ.pop("SKEP_APP_CONTEXT", "")
    if context and "SKEP_URL" not in os.environ:
        import ctypes

        command = [deploy_tool.program() or "skep", "dashboard", "--no-browser", f"--context={context}"]
        server = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True,
                                  preexec_fn=lambda: ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGTERM))
        url, _, token = (server.stdout.readline() if server.stdout else "").strip().partition("/#token=")
        if not token:
            raise skep.Unreachable(server.communicate()[1].strip().removeprefix("skep: ") + "; or log in with skep login URL, and set SKEP_URL")
        threading.Thread(target=server.communicate, daemon=True).start()
        os.environ.update({"SKEP_URL": url, "SKEP_TOKEN": token, deploy_tool.CONTEXT_VARIABLE: context})
    print(f"skep: using {'the context ' + context if context else cluster.client().url}, namespace {cluster.namespace()}", file=sys.stderr)


def _import(target: str, is_module: bool) -> ModuleType:
    sys.path.insert(0, os.getcwd())
    if is_module:
        return importlib.import_module(target)
    if not os.path.isfile(target):
        raise skep.Invalid(f"{target}: there is no such file")
    name = os.path.basename(target).removesuffix(".py")
    if name in sys.modules or "." in name:
        raise skep.Invalid(f"{target}: Python cannot import a file of that name as a module; rename it")
    sys.path.insert(0, os.path.dirname(os.path.abspath(target)))
    spec = importlib.util.spec_from_file_location(name, os.path.abspath(target))
    assert spec is not None and spec.loader is not None
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def _alias_advice(imports_modal: bool) -> str:
    return "; with --as-modal, `import modal` gives Skep" if imports_modal and not place.has_alias() else ""


def _app_of(module: ModuleType, name: str) -> application.App:
    apps = {key: value for key, value in vars(module).items() if isinstance(value, application.App)}
    if (tag := name.partition(".")[0]) in apps:
        return apps[tag]
    found = {app._top() for app in apps.values() or application.APPS}
    found = {app for app in found if tag in app._units or tag in app.registered_entrypoints} or found
    if len(found) == 1 or "app" in apps:
        return found.pop() if len(found) == 1 else apps["app"]._top()
    if not found:
        raise skep.Invalid(f"{module.__file__} has no skep.App" + _alias_advice("modal" in sys.modules))
    raise skep.Invalid(f"{module.__file__} has several applications; choose one with ::NAME: {', '.join(apps)}")


def _runnable(app: application.App, target: str, name: str) -> Any:
    """A local entry point, or a unit with a member."""
    remote = {".".join(filter(None, (unit.tag, member))): (unit, member) for unit in app._units.values() for member in unit.groups()[""]
              if "web" not in unit.marks_of(member)}
    entries = {key: raw for each in application.APPS if each._top() is app for key, raw in each.registered_entrypoints.items()}
    known: dict[str, Any] = {**remote, **entries}
    choices = [key for key in known if key in (name, name.replace("-", "_"))] or [key for key in remote if key.startswith(name + ".")] if name else []
    choices = choices if name else list(entries or remote)
    if not known:
        raise skep.Invalid(f"{target} has nothing to run; for web functions, use skep serve")
    if len(choices) != 1:
        raise skep.Invalid(f"choose what to run with {target}::NAME: {', '.join(known)}")
    return known[choices[0]]


def _prepared(chosen: Any, title: str, words: list[str]) -> tuple[Any, list[str]]:
    """What to call while the application runs, and the words that are not its options."""
    if not isinstance(chosen, tuple):
        args, kwargs, rest = entry_options.parse(title, chosen, words)
        return lambda: chosen(*args, **kwargs), rest
    unit, member = chosen
    raw = unit.members[member] if member else unit.raw
    args, kwargs, rest = entry_options.parse(title, raw, words, unit if member else None)

    def call() -> None:
        parameters = {name: kwargs.pop(name) for name in unit.parameters}
        function = getattr(Cls(unit)(**parameters), member) if member else Function(unit)
        for result in function.remote_gen(*args, **kwargs) if unit.yields(raw) else [function.remote(*args, **kwargs)]:
            if result is not None:
                print(printable(str(result), sys.stdout))

    return call, rest


def _deploy(target: str, name: str, is_module: bool, choices: session.Choices) -> None:
    with contextlib.ExitStack() as stack:
        if choices.json_to is not None:  # What the program prints must not mix with the results.
            stack.enter_context(contextlib.redirect_stdout(sys.stderr))
        session.deploy(_app_of(_import(target, is_module), name), choices)


def _act(words: list[str], at: int) -> None:
    command, (target, _, name), after = words[0], words[at].partition("::"), words[at + 1:]
    parser = app_options.parser(command)
    args = parser.parse_args(words[1:at] + (after if command != "run" else []))
    if args.as_modal or "--as-modal" in after:
        place.enable_alias()
    app_options.choices(args)  # The import may already use the namespace.
    if not getattr(args, "reload_to", None):
        connect()
    sys.argv = [target, *after]
    output.enable_output()
    if command == "deploy":
        return _deploy(target, name, args.is_module, app_options.choices(args))
    module = _import(target, args.is_module)
    app = _app_of(module, name)
    if command == "serve":
        return serve.run(app, app_options.choices(args), words, args.reload_to)
    first, _, inner = name.partition(".")
    call, rest = _prepared(_runnable(app, target, inner if vars(module).get(first) is app else name), f"skep run {words[at]}", after)
    if parser.parse_args(rest).namespace:
        parser.error("put --in before the file")
    run = session.Run(app, app_options.choices(parser.parse_args(rest, args)))
    try:
        run.start()
        if inspect.iscoroutine(result := call()):
            importlib.import_module("asyncio").run(result)
    finally:
        run.end()


def run(words: list[str], at: int) -> int:
    """Errors of Skep pass through. An exception of the program is printed without the frames of this package."""
    if hasattr(sys.stdout, "reconfigure"):
        sys.stdout.reconfigure(line_buffering=True)
    try:
        _act(words, at)
    except deploy_tool.DeployFailed as failed:
        return failed.exit_code
    except Exception as error:
        if isinstance(error, (skep.Error, BrokenPipeError)) and error.__cause__ is None:
            raise
        whole = traceback.TracebackException.from_exception(error)
        own = [frame for frame in whole.stack if not frame.filename.startswith((place.LIBRARY + os.sep, "<frozen importlib"))]
        whole.stack[:] = own if own or isinstance(error, SyntaxError) else whole.stack
        sys.stderr.write(printable("".join(whole.format()), sys.stderr))
        if isinstance(error, ModuleNotFoundError) and (advice := _alias_advice(error.name == "modal")):
            print(f"skep: the program is written for Modal{advice}", file=sys.stderr)
        return 1
    return 0
