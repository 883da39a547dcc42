"""The final checks, after the work has stopped. Each raises if something is wrong. Cluster.stop then looks for processes, mounts and cgroups."""

import pathlib
import tempfile

from app import FUNCTIONS, TICK_SECONDS, insist, rows
from changes import await_current, await_secret, verify_backup
from models import chunks_from_agents
from record import PATIENCE_SECONDS, eventually, expect

GAUGES_OF_SCHEDULERS = ("skep_calls_queued", "skep_calls_running", "skep_streams_open", "skep_durable_queued", "skep_responses_waiting_bytes",
                        "skep_releases_open")
GAUGES_OF_AGENTS = ("skep_agent_attempts", "skep_agent_results_held", "skep_agent_instances", "skep_agent_cpu_promised_millis",
                    "skep_agent_memory_promised_bytes")


def await_none(find, what):
    try:
        eventually(lambda: not find(), what)
    except AssertionError:
        raise AssertionError(f"{what}: {find()!r:.2000}") from None


# ---- Of each namespace ----


def spawns_have_their_outputs(work):
    for promise in work.promises.values():
        promise.redeem(PATIENCE_SECONDS)


def deploys_are_current(work):
    for function in FUNCTIONS:
        await_current(work, function)


def secret_is_current(work):
    await_secret(work)


def volume_has_its_files(work):
    """A write without an acknowledgment may be there too, but not another namespace's."""
    app = work.app
    copy = pathlib.Path(tempfile.mkdtemp(dir=app.cluster.folder), "copy")
    insist(app.cluster, "volume", "get", app.name("files"), "/", copy)
    found = {path.name: path.read_text() for path in copy.iterdir() if not path.name.startswith(".")}
    expect(sorted(work.files.keys() - found.keys()), [], "acknowledged files that are missing")
    expect({name: text for name, text in found.items() if text != f"{name} of {app.namespace}"}, {}, "files with a wrong content")


def schedule_fired_once_for_each_time(work):
    """The times are the cluster's own. The check also ends the schedule, so that the cluster can become idle."""
    app, period_ms = work.app, TICK_SECONDS * 1000

    def last_ms():
        return rows(app.cluster, "schedule", "list", "--in", app.namespace)[0]["last_ms"]

    def listed_between_two_times():
        before, runs = last_ms(), rows(app.cluster, "invocation", "list", app.name("tick"), "--all")
        return last_ms() == before and (before, runs)

    until_ms, runs = eventually(listed_between_two_times, "a list of the runs")
    app.accept("tick", app.deploy("tick", schedules="[]"))
    expect(len(runs), until_ms // period_ms - app.scheduled_ms // period_ms, "the number of runs")
    assert runs, "the schedule has never fired"
    for row in runs:
        app.verify("tick", "tick", app.client.invocation(row["invocation"]).result(timeout=PATIENCE_SECONDS))
        work.record.succeed(app.name("schedule"))


def builds_are_current(work):
    for build in work.builds.values():
        build.await_current()


def model_is_current(work):
    """The check also ends the minimum, so that the cluster can become idle."""
    work.weights.await_current()
    work.weights.end_minimum()


def removed_colleagues_stay_out(work):
    work.colleagues.verify_removed()


def saves_are_as_acknowledged(work):
    work.saves.verify_kept()
    await_none(lambda: {row["name"] for row in rows(work.app.cluster, "saved", "list", "--in", work.app.namespace)} - work.saves.undeleted,
               "deleted and expired saves that are listed")


def no_temporary_function_is_left(work):
    """Of runs, build steps and skep volume, with their secrets. The builders of remote deploys stay by design."""
    app = work.app
    permanent = {"function": {work.root.name, work.saves.name, work.weights.name, *work.office.names,
                              *map(app.name, [*FUNCTIONS, *work.builds, "skep.deploy", "skep.build"])},
                 "secret": {app.name("word")}}
    await_none(lambda: [(kind, row["name"]) for kind, names in permanent.items() for row in rows(app.cluster, kind, "list", "--in", app.namespace)
                        if row["name"] not in names], "temporary functions and secrets that are left")


def no_hold_is_left(work):
    await_none(lambda: rows(work.app.cluster, "sandbox", "list", "--in", work.app.namespace), "sandboxes and builders that are left")


def no_invocation_is_open_or_dead(work):
    """This includes children, and spawns whose acknowledgment was lost. A fault may end a sandbox."""
    app = work.app

    def undone():
        return [row for row in rows(app.cluster, "invocation", "list", "--in", app.namespace, "--all")
                if row["state"] != "done" and not (row["sandbox"] and row["state"] in ("dead", "canceled"))]

    await_none(undone, "invocations that are not done")


OF_NAMESPACES = [spawns_have_their_outputs, deploys_are_current, secret_is_current, volume_has_its_files, schedule_fired_once_for_each_time,
                 builds_are_current, model_is_current, removed_colleagues_stay_out, saves_are_as_acknowledged,
                 no_temporary_function_is_left, no_hold_is_left, no_invocation_is_open_or_dead]


# ---- Of the cluster ----


def no_slot_is_left(daemons):
    """No function has a minimum, so all instances must stop by themselves."""
    cluster = daemons.cluster

    def left():
        found = [(row["function"], row["instance"], row["state"]) for row in rows(cluster, "ps")]
        for row in rows(cluster, "node", "list"):
            found += [(row["name"], key, row[key]) for key in ("instances", "cpu_reserved_millis", "memory_reserved_bytes") if row[key]]
        if found:
            return found
        for namespace in {row["name"].partition("/")[0] for row in rows(cluster, "function", "list")}:
            found += [(namespace, row) for row in rows(cluster, "namespace", "usage", namespace)
                      if row["resource"] in ("calls", "call_bytes", "outcome_waits") and row["used"]]
        for node in daemons.agents:
            found += [(node, gpu) for gpu in rows(cluster, "node", "show", node)[0]["gpus"] if gpu.get("holders")]
        for names, gauges in ((daemons.schedulers, GAUGES_OF_SCHEDULERS), (daemons.agents, GAUGES_OF_AGENTS)):
            found += [(name, gauge, value) for name in names for gauge in gauges if (value := cluster.metric(gauge, name))]
        return found

    await_none(left, "slots that are left")


def no_alert_is_left(daemons):
    await_none(lambda: [(row["alert"], row["text"]) for row in rows(daemons.cluster, "alerts")], "alerts that are left")


def scheduled_backup_is_whole(daemons):
    eventually(lambda: rows(daemons.cluster, "backup", "list"), "a scheduled backup")
    verify_backup(daemons.cluster, "latest")


def nodes_have_relayed_layers(daemons):
    assert any(chunks_from_agents(daemons.cluster, node) for node in daemons.agents), "no node has fetched from another node"


def all_daemons_run(daemons):
    daemons.await_health()


OF_CLUSTER = [no_slot_is_left, no_alert_is_left, scheduled_backup_is_whole, nodes_have_relayed_layers]
