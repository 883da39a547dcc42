"""Held work: a rehearsal of a restore runs nothing before an operator says so, whoever leads."""

import json
import os
import re
import shlex
import unittest

from cluster import DONE, STABLE_ELECTION_TIMEOUT, UNKNOWN, USAGE, Cluster, ClusterCase, wait_for

ECHO = "def handle(p):\n    return p\n"
FREE = '`skep setting set work.hold ""`'


def founded(case, schedulers, agents):
    cluster = Cluster(schedulers, agents, gvisor=False, election_timeout=STABLE_ELECTION_TIMEOUT if schedulers > 1 else None)
    case.addCleanup(cluster.remove)
    cluster.start()
    return cluster


class Rehearsed(unittest.TestCase):
    def test_nothing_runs_until_it_is_freed(self):
        production = founded(self, 1, 0)
        production.deploy_python("pay", ECHO)
        production.deploy_python("tick", ECHO, schedules='[{name: often, cron: "@every 1s"}]')
        order = production.skep("spawn", "pay", "--data", '"order 7"').stdout.decode().strip()
        wait_for(lambda: production.metric("skep_schedules_fired_total") > 0, "the schedule fires")
        rehearsal = founded(self, 3, 1)
        saved = os.path.join(rehearsal.folder, "saved")
        production.skep("backup", "create", saved)
        options = ("--ca", f"{production.data}/ca/ca.crt", "--cluster-key", f"{production.data}/cluster.key")
        said = rehearsal.skep("backup", "restore", saved, "--yes", *options).stdout.decode()
        self.assertIn(f"durable work and schedules are held until {FREE}", said)

        restored = len(rehearsal.rows("invocation", "list"))
        # Calls are answered, so that an instance is there; new spawns are taken.
        self.assertEqual(json.loads(rehearsal.call("pay", '"a call"')), "a call")
        later = rehearsal.skep("spawn", "pay", "--data", '"later"').stdout.decode().strip()
        # Nobody who comes to lead overlooks it.
        rehearsal.transfer(rehearsal.followers()[0])
        self.assertEqual(json.loads(rehearsal.call("pay", '"a call"')), "a call")
        rehearsal.kill(rehearsal.elected())
        wait_for(rehearsal.leader, "another leader")
        self.assertEqual(json.loads(rehearsal.call("pay", '"a call"')), "a call")
        rows = rehearsal.rows("invocation", "list")
        self.assertEqual({(row["state"], row["attempts"]) for row in rows}, {("queued", 0)})
        self.assertEqual(len(rows), restored + 1)
        # Whoever asks is told.
        held = rf"held \(restored from dev as of \S+Z\) until {re.escape(FREE)}"
        for ask in (("cluster", "status"), ("why", order), ("why", "pay"), ("invocation", "show", order)):
            self.assertRegex(rehearsal.skep(*ask).stdout.decode(), held)
        self.assertEqual(rehearsal.metric("skep_work_held"), 1)
        # Who waits for it does not wait for ever.
        waited = rehearsal.skep("result", order, "--wait", check=False)
        self.assertEqual(waited.returncode, UNKNOWN)
        self.assertRegex(waited.stderr.decode(), held)

        rehearsal.skep("setting", "set", "work.hold", "")
        self.assertEqual(json.loads(rehearsal.skep("result", order, "--wait").stdout), "order 7")
        self.assertEqual(json.loads(rehearsal.skep("result", later, "--wait").stdout), "later")
        # Only the leader counts them.
        wait_for(lambda: rehearsal.metric("skep_schedules_fired_total", rehearsal.elected()) > 0, "the schedule fires")
        self.assertNotIn("held", rehearsal.skep("cluster", "status").stdout.decode())
        self.a_hold_is_an_alert_until_its_command_ends_it(production)

    def a_hold_is_an_alert_until_its_command_ends_it(self, cluster):
        """In a cluster of one scheduler, since another leader would not know who took it."""
        def held():
            return [row for row in cluster.rows("alerts") if row["kind"] == "work_held"]

        cluster.skep("setting", "set", "work.hold", "a fire")
        (alert,) = held()
        self.assertEqual((alert["alert"], alert["count"], alert["taken_by"]), ("work_held/cluster", 1, ""))
        self.assertEqual(cluster.metric_of("skep_alert", 'kind="work_held"'), 1)
        cluster.skep("alert", "take", alert["alert"])
        self.assertRegex(cluster.skep("alerts").stdout.decode(), r"(?m)^work_held/cluster .* dev .* held: a fire$")
        cluster.skep(*shlex.split(alert["command"])[1:])
        self.assertEqual(held(), [])
        self.assertEqual(cluster.metric_of("skep_alert", 'kind="work_held"'), 0)
        late = cluster.skep("alert", "take", alert["alert"], check=False)
        self.assertNotEqual(late.returncode, DONE)
        self.assertIn('there is no alert "work_held/cluster" now', late.stderr.decode())


class Options(ClusterCase):
    SCHEDULERS, AGENTS = 1, 0

    def test_a_restore_with_no_hold_holds_nothing(self):
        now = self.cluster
        self.assertEqual([row["name"] for row in now.rows("dev", "status", "--data", now.data)], ["s1", "w1"])
        before = founded(self, 1, 0)
        before.deploy_python("pay", ECHO)
        saved = os.path.join(before.folder, "saved")
        before.skep("backup", "create", saved)
        options = ("--ca", f"{before.data}/ca/ca.crt", "--cluster-key", f"{before.data}/cluster.key")
        now.skep("backup", "restore", saved, "--yes", "--no-hold", *options)
        self.assertEqual([row["name"] for row in now.rows("function", "list")], ["pay"])
        self.assertEqual(now.metric("skep_work_held"), 0)
        now.skep("setting", "set", "work.hold", "maintenance")
        self.assertEqual(now.metric("skep_work_held"), 1)

    def test_what_cannot_be_is_refused(self):
        self.fails(USAGE, "backup", "restore", "none", "--hold", "--no-hold", says="--hold or --no-hold, not both")
        self.fails(USAGE, "dev", "--agents", "-1", says='--agents: "-1" is not a whole number')
        self.fails(USAGE, "dev", "--gpus", "65", says="--gpus: not between 0 and 64")


if __name__ == "__main__":
    unittest.main()
