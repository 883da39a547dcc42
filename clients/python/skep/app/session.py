"""Deploys an App: permanently, or as a run, whose functions have a suffix and end with a lease."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import re
import shutil
import sys
import threading
from pathlib import Path

import skep

from . import cluster, deploy_tool, local_files, manifest, output, place
from .application import App

_EXIT_WAIT_S = 35.0  # for exit hooks
_DETACHED_WAIT_S = 0.3


@dataclasses.dataclass
class Choices:
    name: str | None = None
    detach: bool = False
    public: bool = False
    suffix: str = ""  # of a run; by default a random one
    words: list[str] = dataclasses.field(default_factory=list)  # more options of skep deploy


def names_of(app: App, choices: Choices, suffix: str) -> place.Names:
    if not place.is_local():
        raise skep.Invalid(f'{place.caller()}: a function cannot start an application; put this line under `if __name__ == "__main__":`')
    return place.Names(cluster.namespace(), choices.name or app._title(), suffix)


def web_urls(plan: manifest.Plan) -> dict[str, str]:
    """Of the functions that are deployed."""
    urls = {}
    for name in (name for name, keys in plan.functions.items() if "web" in keys):
        with contextlib.suppress(skep.Invalid):
            urls[name] = str(cluster.query("function", name=plan.names.qualified(name))[0].get("url") or "").rstrip("/")
    return urls


def _check_secrets(plan: manifest.Plan) -> None:
    wanted = {entry["name"] for keys in plan.functions.values() for entry in keys.get("secrets", ()) if isinstance(entry, dict)} - plan.secrets.keys()
    stored = {row["name"].rpartition("/")[2] for row in cluster.query("secrets", space=plan.names.namespace)} if wanted else set()
    for name in sorted(wanted - stored):
        raise skep.Invalid(f"there is no secret {name}; write its variables into a file as NAME=VALUE, "
                           f"and run: skep secret set {plan.names.qualified(name)} --file FILE")


def _check_names(plan: manifest.Plan) -> None:
    """The function c of the application a-b has the name of the function b-c of the application a."""
    for row in cluster.query("functions", space=plan.names.namespace):
        if (name := row["name"].rpartition("/")[2]) in plan.functions and row.get("application") != plan.names.of():
            raise skep.Invalid(f"{plan.titles[name]} would replace the function {row['name']}, which is not of this application; delete that, or pass name=")


def _delete_old_secrets(plan: manifest.Plan) -> None:
    """A secret that an earlier revision needs cannot be deleted yet. A later deploy tries again."""
    own = re.escape(plan.names.of("secret")) + "-[0-9a-f]{6}"
    for row in cluster.query("secrets", space=plan.names.namespace):
        if re.fullmatch(own, name := row["name"].rpartition("/")[2]) and name not in plan.secrets:
            with contextlib.suppress(skep.Error):
                cluster.request("POST", "/actions/secret.delete", {"name": row["name"]})


def _send(plan: manifest.Plan, app: App, words: list[str], lease: str | None, quiet: bool) -> None:
    if "--plan" in words:
        print(json.dumps(deploy_tool.manifest_of(plan.functions), indent=2))
    else:
        _check_secrets(plan)
        if lease is None:
            _check_names(plan)
        plan.put_secrets(lease)
    renewer = deploy_tool.Renewer(plan.build_lease()) if plan.build_secrets else None
    locks = Path(app._file).resolve().with_suffix(local_files.LOCKS_SUFFIX) if app._file else None
    try:
        deploy_tool.run(plan.functions, plan.stage, words + ["--rebuild"] * plan.rebuilds, locks, quiet=quiet)
    except BaseException:
        for folder in plan.frozen:  # The next edit may repair a failed step.
            shutil.rmtree(folder, ignore_errors=True)
        raise
    finally:
        if renewer is not None:
            renewer.stop()


def send(app: App, names: place.Names, choices: Choices, lease: str | None = None) -> manifest.Plan:
    """Deploys again if several steps' packages have no common resolution, or if a function must learn URLs that were not known yet."""
    words = [*choices.words, *deploy_tool.lease_words(lease, choices.detach), *["--at-once"] * bool(lease)]
    app._names, in_order = names, False
    urls: dict[str, str] | None = None
    while True:
        with deploy_tool.staging() as stage:
            plan = manifest.Plan(names.app, stage, names)
            plan.is_public, plan.in_order, plan.urls = choices.public, in_order, urls or {}
            plan.builds_here &= "--remote" not in words
            plan.add(app)
            if not plan.functions:
                return plan
            if plan.wants_urls and urls is None:
                urls = web_urls(plan)
                continue
            try:
                _send(plan, app, words, lease, quiet=bool(lease))
            except deploy_tool.DeployFailed:
                if not plan.has_merged or {path.stem for path in stage.glob("pip-*.txt")} <= {path.stem for path in stage.glob("pip-*.lock")}:
                    raise
                place.note("installing the Python packages of each step after those of the step before")
                in_order = True
                continue
        if not plan.wants_urls or "--plan" in words or urls == (urls := web_urls(plan)):
            return plan


def tell_urls(plan: manifest.Plan) -> None:
    for name, url in web_urls(plan).items():
        login = "public" if plan.functions[name]["web"]["login"] == "none" else "needs a token; --public or requires_proxy_auth=False opens it"
        print(f"skep: {plan.titles[name]}: {url} ({login})", file=sys.stderr, flush=True)


def deploy(app: App, choices: Choices) -> None:
    plan = send(app, names_of(app, choices, ""), choices)
    if not plan.functions:
        raise skep.Invalid(f"the application {plan.app_name} has no function to deploy")
    if "--plan" not in choices.words:
        _delete_old_secrets(plan)
        tell_urls(plan)


def _give_up(reason: str, _: str) -> None:
    """Nobody will repair a function that exists only for this run."""
    raise skep.Failed(reason)


class Run:
    def __init__(self, app: App, choices: Choices) -> None:
        self.app, self.choices, self.is_detached = app, choices, choices.detach
        self.followers = output.Followers()
        self.has_ended = threading.Event()
        self.renewer: deploy_tool.Renewer | None = None

    def start(self) -> None:
        if self.app._run is not None:
            raise skep.Invalid(f"the application {self.app._title()} is running already")
        self.names = names_of(self.app, self.choices, self.choices.suffix or "-r" + os.urandom(3).hex())
        self.app._run, self.renewer = self, deploy_tool.Renewer(self.names.of())
        self.plan = send(self.app, self.names, self.choices, self.names.of())
        cluster.client().on_wait = None if self.is_detached else _give_up
        if output.is_enabled:
            self.followers.follow(map(self.names.qualified, self.plan.functions))
            threading.Thread(target=self.followers.explain_waits, args=(self.names.namespace, self.has_ended), daemon=True).start()
            tell_urls(self.plan)

    def end(self) -> None:
        self.has_ended.set()
        if self.renewer is None:
            return
        self.app._run = self.app._names = cluster.client().on_wait = None
        if self.is_detached:
            self.renewer.stop()
            self.followers.wait(_DETACHED_WAIT_S)
            return place.note(f"the functions {self.names.qualified(self.names.app.lower())}-*{self.names.suffix} stay until their calls have finished")
        try:
            self.renewer.end()
        except skep.Error as error:
            return place.note(f"the run could not be ended, and expires in a minute: {error}")
        self.followers.wait(_EXIT_WAIT_S)
