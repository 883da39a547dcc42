"""What users and operators do during the soak, beside the faults. Each change repeats its commands until the cluster acknowledges them."""

import contextlib
import os

from app import FUNCTIONS, insist, rows
from interruptions import INTERRUPTIONS
from record import PATIENCE_SECONDS, eventually, expect

OPEN = ("starting", "running", "held", "promoting", "rolling_back")
CANARY_TRIES = 5


def await_answer(request, wanted, what):
    """Repeats a request until its answer has the wanted items."""
    def answers():
        with contextlib.suppress(*INTERRUPTIONS):
            return wanted.items() <= request("probe", 0).items()

    eventually(answers, f"{what} answers with {wanted}")


def await_current(work, function):
    """The acknowledged deploy must be the current revision. Calls show it for the two functions that answer them at once."""
    app, deploy = work.app, work.app.current[function]
    eventually(lambda: app.show(function)["revision"] == deploy.revision, f"{app.name(function)} has the acknowledged {deploy}")
    if request := {"echo": work.call, "site": work.http}.get(function):
        await_answer(request, {"version": deploy.version}, app.name(function))


def await_secret(work):
    for request in (work.call, work.http):
        await_answer(request, {"secret": work.app.secret}, work.app.namespace)


def _deploy(work, function, *options):
    expect(work.app.show(function)["revision"], work.app.current[function].revision, f"the revision of {work.app.name(function)}")
    work.app.accept(function, work.app.deploy(function, *options))
    await_current(work, function)


def deploy(work, draw):
    _deploy(work, draw.choice(list(FUNCTIONS)))


def remote_deploy(work, draw):
    _deploy(work, draw.choice(list(FUNCTIONS)), "--remote")


def rollback(work, draw):
    app, function = work.app, draw.choice(list(FUNCTIONS))
    _deploy(work, function)
    insist(app.cluster, "function", "rollback", app.name(function), "--revision", app.previous[function].revision)
    app.accept(function, app.previous[function])
    await_current(work, function)


def _release(work, function, verb):
    """Ends a canary release with the verb once the canary revision has answered. Returns the release's last state."""
    app, request = work.app, {"echo": work.call, "site": work.http}[function]
    canary = app.deploy(function, "--canary", "50%", "--hold", "--no-wait")

    def state():
        return rows(app.cluster, "release", "status", app.name(function))[0]["state"]

    def answered():
        with contextlib.suppress(*INTERRUPTIONS):
            return request("probe", 0)["version"] == canary.version

    def ended():
        app.cluster.skep("release", verb, app.name(function), "--revision", canary.revision, check=False, timeout=PATIENCE_SECONDS)
        return (last := state()) not in OPEN and last

    eventually(lambda: answered() or state() not in OPEN, "the canary revision answers")
    last = eventually(ended, f"the release of {app.name(function)} ends")
    if last == "promoted":
        app.accept(function, canary)
    await_current(work, function)
    return last


def canary_promoted(work, draw):
    """Skep may roll a release back because a fault has hit the canary revision."""
    function = draw.choice(("echo", "site"))
    assert any(_release(work, function, "promote") == "promoted" for _ in range(CANARY_TRIES)), "no release was promoted"


def canary_aborted(work, draw):
    """The deploy afterwards clears the alert, if Skep has rolled back first."""
    function = draw.choice(("echo", "site"))
    expect(_release(work, function, "abort"), "rolled_back", "the state of an aborted release")
    _deploy(work, function)


def _release_application(work):
    """While the release is held, a call and its children must run the same version. Returns the release's last state."""
    app, office = work.app, work.office
    office.deploy("--canary", "50%", "--hold", "--no-wait")

    def state():
        return rows(app.cluster, "release", "status", office.names[0])[0]["state"]

    def answered():
        with contextlib.suppress(*INTERRUPTIONS):
            versions = work.application(f"probe-{office.version}", 0)
            assert len(set(versions)) == 1 or state() not in ("starting", "running", "held"), f"a call has mixed the versions {versions}"
            return versions[0] == office.version

    def ended():
        app.cluster.skep("release", "promote", office.names[0], check=False, timeout=PATIENCE_SECONDS)
        return (last := state()) not in OPEN and last

    eventually(lambda: answered() or state() not in OPEN, "the canary revisions answer")
    last = eventually(ended, f"the release of {office.names[0]} ends")
    if last == "promoted":
        eventually(answered, "the promoted revisions answer")
    return last


def application_released(work, _):
    assert any(_release_application(work) == "promoted" for _ in range(CANARY_TRIES)), "no release was promoted"


def secret_rotated(work, _):
    work.app.rotate_secret()
    await_secret(work)


def verify_backup(cluster, backup):
    """Returns the summary. Nothing may be missing from the backup."""
    (summary,) = cluster.rows("backup", "verify", backup, "--cluster-key", os.path.join(cluster.data, "cluster.key"), timeout=PATIENCE_SECONDS)
    assert summary["incomplete"] == "none" and not summary["payloads_dropped"], summary
    return summary


def backup(work, _):
    cluster, promised = work.app.cluster, len(work.promises)
    path = os.path.join(cluster.folder, "soak.skepbackup")
    insist(cluster, "backup", "create", path)
    summary = verify_backup(cluster, path)
    os.remove(path)
    assert summary["functions"] >= 2 * len(FUNCTIONS) and summary["queued"] + summary["done"] >= promised, f"{promised} spawns were acknowledged: {summary}"


CHANGES = [deploy, remote_deploy, rollback, canary_promoted, canary_aborted, application_released, secret_rotated, backup]
