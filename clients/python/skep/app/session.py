"""Deploys an App: permanently, or as a run, whose functions have a suffix and end with a lease."""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from typing import IO, Any, TextIO

import skep

from . import cluster, deploy_tool, local_files, manifest, output, place
from .application import App
from .image_plan import Reason

_FUNCTIONS_MAX = 64  # of a manifest: common/manifest/load.h
_EXIT_WAIT_S = 35.0  # for exit hooks
_DETACHED_WAIT_S = 0.3
_NEEDS_TOKEN = "needs a token; --public or requires_proxy_auth=False opens it"


@dataclasses.dataclass
class Choices:
    """What the command line or the program has chosen for a deploy."""

    name: str | None = None
    detach: bool = False
    public: bool = False
    suffix: str = ""  # of a run; by default a random one
    function: str | None = None  # the only function to deploy
    lease: str | None = None  # of skep deploy --lease; a run has its own
    check_index: str | None = None
    json_to: TextIO | None = None  # gets the results, for -o json
    words: list[str] = dataclasses.field(default_factory=list)  # more options of skep deploy

    @property
    def is_plan(self) -> bool:
        return "--plan" in self.words

    @property
    def is_locked(self) -> bool:
        return "--locked" in self.words


def names_of(app: App, choices: Choices, suffix: str) -> place.Names:
    if not place.is_local():
        raise skep.Invalid(
            f"{place.caller()}: a function cannot start an application; put this line under "
            '`if __name__ == "__main__":`'
        )
    return place.Names(cluster.namespace(), choices.name or app._title(), suffix)


def web_urls(plan: manifest.Plan) -> dict[str, str]:
    """The URLs of the plan's web functions that are deployed."""
    urls = {}
    for name, keys in plan.functions.items():
        if "web" not in keys:
            continue
        with contextlib.suppress(skep.Invalid):
            row = cluster.query("function", name=plan.names.qualified(name))[0]
            urls[name] = str(row.get("url") or "").rstrip("/")
    return urls


def tell_urls(plan: manifest.Plan, are_printed: bool = False) -> None:
    """If the deploy has printed the URLs, this adds only who may use them."""
    for name, url in web_urls(plan).items():
        is_public = plan.functions[name]["web"]["login"] == "none"
        if are_printed:
            text = "the URL is public" if is_public else f"the URL {_NEEDS_TOKEN}"
        elif is_public:
            text = f"{url} (public)"
        else:
            text = f"{deploy_tool.browser_url(plan.names.qualified(name), url)} ({_NEEDS_TOKEN})"
        output.show(sys.stderr, f"skep: {plan.titles[name]}: {text}\n")


# ---- Checks and secrets ----


def _plain_name(row: dict[str, str]) -> str:
    return row["name"].rpartition("/")[2]


def _deployed(names: place.Names) -> dict[str, dict[str, Any]]:
    """The rows of the application's functions, by their names."""
    rows = cluster.query("functions", space=names.namespace)
    return {_plain_name(row): row for row in rows if row.get("application") == names.of()}


def _check_count(plan: manifest.Plan) -> None:
    if len(plan.functions) > _FUNCTIONS_MAX:
        raise skep.Invalid(
            f"the application {plan.app_name} has {len(plan.functions)} functions, and at most "
            f"{_FUNCTIONS_MAX} are allowed; split it, or make functions the methods of one class"
        )


def _check_secrets(plan: manifest.Plan) -> None:
    entries = [entry for keys in plan.functions.values() for entry in keys.get("secrets", ())]
    wanted = {entry["name"] for entry in entries if isinstance(entry, dict)} - plan.secrets.keys()
    if not wanted:
        return
    stored = map(_plain_name, cluster.query("secrets", space=plan.names.namespace))
    if missing := sorted(wanted.difference(stored)):
        raise skep.Invalid(
            f"there is no secret {missing[0]}; write its variables into a file as NAME=VALUE, "
            f"and run: skep secret set {plan.names.qualified(missing[0])} --file FILE"
        )


def _check_names(plan: manifest.Plan) -> None:
    """The function c of the application a-b has the name of the function b-c of a."""
    for row in cluster.query("functions", space=plan.names.namespace):
        name = _plain_name(row)
        if name in plan.functions and row.get("application") != plan.names.of():
            raise skep.Invalid(
                f"{plan.titles[name]} would replace the function {row['name']}, which is not of "
                "this application; delete that, or pass name="
            )


def _find_secret(application: str, value: bytes) -> str | None:
    """The application's own secret that has this value. A new name would make a new revision."""
    body = {"name": application, "args": {"sha256": hashlib.sha256(value).hexdigest()}}
    try:
        return cluster.request("POST", "/actions/secret.find", body).get("message") or None
    except (skep.Denied, skep.Invalid):  # A plan needs no permission, and 0.3.0 lacks the action.
        return None


def _function_named(plan: manifest.Plan, wanted: str) -> str:
    """--function takes a function's name in the program, or its name in the cluster."""
    for name, title in plan.titles.items():
        if wanted in (title, name, plan.names.qualified(name)):
            return name
    raise skep.Invalid(f"--function {wanted}: choose one of {', '.join(plan.titles.values())}")


# ---- Deploys ----


def _reduce_for_early_deploy(plan: manifest.Plan, name: str) -> None:
    """The function starts only for a request, and names no callee that may be missing."""
    keys = plan.functions[name]
    for key in ("schedules", "snapshot"):
        keys.pop(key, None)
    for key in ("min", "buffer"):
        keys.get("scaling", {}).pop(key, None)
    named = keys.pop("calls", None) or ()
    if calls := [each for each in named if each in plan.urls or each not in plan.functions]:
        keys["calls"] = calls


def _without_release(words: list[str]) -> list[str]:
    return [word for word in words if word.partition("=")[0] not in ("--canary", "--hold")]


def _warn_of_closing(plan: manifest.Plan, name: str, row: dict[str, Any]) -> None:
    """For a deploy of this function alone."""
    needs_token = plan.functions[name].get("web", {}).get("login") != "none"
    if row.get("public") and needs_token and plan.url_users.keys() - {name}:
        place.note(
            f"functions that ask for the URL of {plan.titles[name]} still reach that URL without "
            "a token, until you deploy them too"
        )


class _Sender:
    """Sends an application to the cluster, which may take several deploys."""

    def __init__(self, app: App, choices: Choices, run_lease: str | None) -> None:
        self.app = app
        self.choices = choices
        self.run_lease = run_lease
        self.has_deployed = False
        self.last_json = b""  # what the last deploy has printed for -o json
        self.before: dict[str, dict[str, Any]] = {}  # as of _deployed, if a function asks for URLs
        self.ahead: set[str] = set()  # the new functions that early deploys have created
        self.secret_names: dict[bytes, str] = {}  # of the values that this sender has stored
        self.secrets_lease = ""
        self.secrets_renewer: deploy_tool.Renewer | None = None

    def _secret_name(self, names: place.Names, value: bytes) -> str | None:
        application = self.run_lease or self.choices.lease or names.of()
        return self.secret_names.get(value) or _find_secret(names.qualified(application), value)

    def _put_secrets(self, plan: manifest.Plan) -> None:
        """A lease keeps them through the build, until a revision names them."""
        if plan.secrets and not self.run_lease and self.secrets_renewer is None:
            self.secrets_lease = plan.names.of("deploy", os.urandom(4).hex())
            self.secrets_renewer = deploy_tool.Renewer(self.secrets_lease)
        plan.put_secrets(self.run_lease or self.secrets_lease)
        self.secret_names.update({value: name for name, value in plan.secrets.items()})

    def release_secrets(self) -> None:
        """Deletes those that no revision names. After a failure, the lease ends by itself."""
        if self.secrets_renewer is not None:
            with contextlib.suppress(skep.Error):
                self.secrets_renewer.end()

    def _words(self, plan: manifest.Plan, only: str | None, is_early: bool) -> list[str]:
        choices = self.choices
        words = list(choices.words)
        is_first_deploy = self.ahead and not self.before
        if is_early or is_first_deploy:
            words = _without_release(words)
        words += deploy_tool.lease_words(self.run_lease or choices.lease, choices.detach)
        if (self.run_lease or is_early) and "--at-once" not in words:
            words.append("--at-once")
        if plan.rebuilds:
            words.append("--rebuild")
        if is_early:
            words = [word for word in words if word != "--rebuild"]
        if only is not None:
            words.append(f"--function={only}")
        if choices.check_index is not None and not self.has_deployed:
            words.append(f"--check-index={choices.check_index}")
        return words

    def _run_tool(self, plan: manifest.Plan, words: list[str], is_quiet: bool) -> None:
        locks = local_files.locks_of(self.app._file)

        def run(words: list[str], stdout: IO[bytes] | int | None) -> None:
            deploy_tool.run(
                plan.functions,
                plan.stage,
                words,
                locks,
                stdout=stdout,
                own_secrets=plan.secrets,
                suffix=plan.names.suffix,
            )

        if self.choices.json_to is None or is_quiet:
            run(words, subprocess.DEVNULL if self.run_lease or is_quiet else None)
            return
        with tempfile.TemporaryFile() as results:
            try:
                run([*words, "--output=json"], results)
            finally:
                results.seek(0)
                self.last_json = results.read() or self.last_json

    def deploy(self, plan: manifest.Plan, only: str | None, is_early: bool) -> None:
        _check_count(plan)
        words = self._words(plan, only, is_early)
        plan.explain(with_node_root=self.choices.is_plan)
        if self.choices.is_locked:
            plan.require_locks()
        if not self.choices.is_plan:
            _check_secrets(plan)
            plan.require_volumes()
            if self.run_lease is None:
                _check_names(plan)
            self._put_secrets(plan)
        elif self.choices.json_to is None:
            print(json.dumps(deploy_tool.manifest_of(plan.functions), indent=2))

        renewer = deploy_tool.Renewer(plan.build_lease()) if plan.build_secrets else None
        try:
            self._run_tool(plan, words, is_quiet=is_early)
        except BaseException:
            for folder in plan.frozen:  # The next edit may repair a failed step.
                shutil.rmtree(folder, ignore_errors=True)
            raise
        finally:
            if renewer is not None:
                renewer.stop()
        self.has_deployed = True

    def _early_deploys(
        self, plan: manifest.Plan, urls: dict[str, str], only: str | None
    ) -> list[str]:
        """The functions to deploy alone, in this order, before the application.

        A function gets its URL from its first deploy, and `enter` may need that URL. If the new
        function itself needs URLs, it must know them before a sibling's `enter` sends a request.
        """
        names = [only] if only else plan.functions
        will_be_refused = self.choices.check_index is not None and len(names) > 1
        if self.choices.is_plan or will_be_refused:
            return []
        new = [name for name in names if "web" in plan.functions[name] and name not in urls]
        return new + [name for name in new if name in plan.url_users]

    def _delete_ahead(self, names: place.Names) -> None:
        """Deletes nothing if another function has a new revision, which may need those URLs."""
        rows = _deployed(names)
        for name in rows.keys() - self.ahead:
            if rows[name]["revision"] != self.before.get(name, {}).get("revision"):
                return
        for name in sorted(self.ahead):
            if row := rows.get(name):
                body = {"name": row["name"], "args": {"if_index": str(row["index"])}}
                cluster.request("POST", "/actions/function.delete", body)
            self.ahead.remove(name)

    def undo_early_deploys(self, names: place.Names, error: BaseException) -> None:
        """A release may go on after an interrupt or an unknown outcome, and needs these functions.

        The functions of a run end with its lease.
        """
        if not self.ahead or self.run_lease:
            return
        is_unknown = isinstance(error, deploy_tool.DeployFailed) and error.is_unknown
        if isinstance(error, Exception) and not is_unknown:
            with contextlib.suppress(skep.Error):
                self._delete_ahead(names)
        for name in map(names.qualified, sorted(self.ahead)):
            place.note(
                f"the new function {name} stays deployed, and may lack its schedules; "
                f"deploy again, or run: skep function delete {name}"
            )

    def send(self, names: place.Names) -> manifest.Plan:
        """Deploys again if build steps can replace package layers that have failed, or if a
        function must learn URLs that were not known yet.
        """
        failed_layers: dict[int, Reason] = {}
        urls: dict[str, str] | None = None
        early: list[str] = []
        staying_private: set[str] = set()
        while True:
            with deploy_tool.staging() as stage:
                plan = manifest.Plan(names.app, stage, names)
                plan.is_public = self.choices.public
                plan.find_secret = lambda value: self._secret_name(names, value)
                plan.failed_layers = failed_layers
                plan.urls = urls or {}
                plan.staying_private = staying_private
                if "--remote" in self.choices.words:
                    plan.builds_here = False
                plan.add(self.app)
                if not plan.functions:
                    return plan
                only = self.choices.function and _function_named(plan, self.choices.function)
                if plan.url_users and urls is None:
                    urls = web_urls(plan)
                    self.before = _deployed(names)
                    early = self._early_deploys(plan, urls, only)
                    if only:
                        public = {name for name, row in self.before.items() if row.get("public")}
                        staying_private = urls.keys() - public - {only}
                        _warn_of_closing(plan, only, self.before.get(only, {}))
                    continue
                if early:
                    only = early[0]
                    _reduce_for_early_deploy(plan, only)
                try:
                    self.deploy(plan, only, is_early=bool(early))
                except deploy_tool.DeployFailed as failed:
                    may_resolve = not self.choices.is_plan and not self.choices.is_locked
                    if not may_resolve or failed.lacks_source:
                        raise
                    if not plan.give_up_layers(only):
                        plan.suggest_python_version(only)
                        raise
                    continue

            if not plan.url_users or self.choices.is_plan:
                return plan
            self.ahead.update(early[:1])
            known_urls, urls = urls, web_urls(plan)
            if early:
                del early[0]
            elif urls == known_urls:
                return plan


def send(app: App, names: place.Names, choices: Choices, lease: str | None = None) -> manifest.Plan:
    """Deploys the application under these names. `lease` is that of a run."""
    app._names = names
    sender = _Sender(app, choices, lease)
    try:
        return sender.send(names)
    except BaseException as error:
        sender.undo_early_deploys(names, error)
        raise
    finally:
        sender.release_secrets()
        if sender.last_json:
            print(json.dumps(json.loads(sender.last_json)), file=choices.json_to, flush=True)


def deploy(app: App, choices: Choices) -> None:
    plan = send(app, names_of(app, choices, ""), choices)
    if not plan.functions:
        raise skep.Invalid(f"the application {plan.app_name} has no function to deploy")
    if not choices.is_plan:
        tell_urls(plan, are_printed=choices.json_to is None and choices.function is None)


# ---- Runs ----


def _give_up(reason: str, _: str) -> None:
    """Nobody will repair a function that exists only for this run."""
    raise skep.Failed(reason)


class Run:
    """The temporary functions of `app.run()`, `skep run` or `skep serve`."""

    def __init__(self, app: App, choices: Choices) -> None:
        self.app = app
        self.choices = choices
        self.is_detached = choices.detach
        self.followers = output.Followers()
        self.has_ended = threading.Event()
        self.renewer: deploy_tool.Renewer | None = None

    def start(self) -> None:
        if self.app._run is not None:
            raise skep.Invalid(f"the application {self.app._title()} is running already")
        suffix = self.choices.suffix or "-r" + os.urandom(3).hex()
        self.names = names_of(self.app, self.choices, suffix)
        self.app._run = self
        self.renewer = deploy_tool.Renewer(self.names.of())
        self.plan = send(self.app, self.names, self.choices, self.names.of())
        cluster.client().on_wait = None if self.is_detached else _give_up
        if output.is_enabled:
            self._show_output()

    def _show_output(self) -> None:
        self.followers.follow(map(self.names.qualified, self.plan.functions))
        threading.Thread(
            target=self.followers.explain_waits,
            args=(self.names.namespace, self.has_ended),
            daemon=True,
        ).start()
        tell_urls(self.plan)

    def end(self) -> None:
        self.has_ended.set()
        if self.renewer is None:
            return
        self.app._run = None
        self.app._names = None
        cluster.client().on_wait = None

        if self.is_detached:
            self.renewer.stop()
            self.followers.leave(_DETACHED_WAIT_S)
            pattern = f"{self.names.qualified(self.names.app.lower())}-*{self.names.suffix}"
            place.note(f"the functions {pattern} stay until their calls have finished")
            return
        try:
            self.renewer.end()
        except skep.Error as error:
            place.note(f"the run could not be ended, and expires in a minute: {error}")
            return
        self.followers.wait(_EXIT_WAIT_S)
