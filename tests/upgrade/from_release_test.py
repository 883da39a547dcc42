"""A cluster of the previous release is upgraded under load, as docs/operate/upgrade.md says.

`cluster.skep` is the previous release's CLI throughout, and `new_skep` is this build's."""

import functools
import json
import os
import re
import shutil
import signal
import socket
import sys
import tempfile
import unittest
from pathlib import Path

import previous_release
from cluster import BIN, DONE, STABLE_ELECTION_TIMEOUT, Cluster, run, wait_for
from colleagues import Colleague
from contents import NODES, WAIT_SECONDS, Contents, check_new_weights, on, write_built, write_cart
from libraries import Library
from old_clients import OldClients
from traffic import Traffic
from web_apps import Site

OLD, NEW = previous_release.PROGRAMS, os.path.abspath(BIN)
SCHEDULERS = ("s1", "s2", "s3")


def setUpModule():
    # A release cannot be corrected any more, so its programs get no network.
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        raise RuntimeError("run this test as root, through tests/lib/own_network.sh")
    previous_release.build()


def cluster_version_of(source):
    return int(re.search(r"VERSION_LATEST = (\d+)", (source / "proto/version.h").read_text())[1])


class FromThePreviousRelease(unittest.TestCase):
    def test_an_upgrade_under_load_loses_nothing(self):
        self.recovery = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.start_cluster(3, OLD)
        for name in SCHEDULERS:
            self.cluster.configure_raft(name, "snapshot_entries: 1024")
        self.contents = Contents(self.cluster)
        self.clients = OldClients(self.cluster, self.contents.tokens)
        old = Library(self.cluster, previous_release.SOURCE, OLD)
        self.libraries = {"old": old, "new": Library(self.cluster, previous_release.ROOT, NEW)}
        old.deploy_application("stored", "stored", *NODES)
        self.sandbox = old.open_a_sandbox()
        self.colleagues = []  # who have logged in
        self.admit(Colleague(self.cluster, "kim"))
        ann = Colleague(self.cluster, "ann")
        self.admit(ann)
        latecomer = Colleague(self.cluster, "lee")
        self.back_up()
        with Traffic(self.requests()) as self.traffic:
            self.check("the previous release")
            self.upgrade()
            self.admit(Colleague(self.cluster, "ida"))
            self.roll_back_and_forward()
            self.finalize()
            self.admit(latecomer)
            self.replace_agent("n2", NEW)
            self.suspend_and_resume(ann)
            self.grant_a_second_role(ann)
            self.check("all daemons are new")
        self.assertEqual(self.traffic.failures, [])
        print(f"answered: {dict(self.traffic.answered)}\n"
              f"failed during restarts: {dict(self.traffic.excused)}", file=sys.stderr)
        self.contents.check_results(self.contents.jobs)
        self.contents.run_waiting_jobs()
        self.remove_colleagues()
        self.new_skep("audit", "export", "--to", self.recovery / "audit")
        self.new_skep("audit", "verify", self.recovery / "audit", "--ca", self.recovery / "ca.crt")
        self.cluster.programs = NEW
        self.cluster.stop()
        self.restore_in_a_new_cluster()

    # ---- The phases ----

    def upgrade(self):
        """The agent n2 stays old."""
        leader, followers = self.cluster.elected(), self.cluster.followers()
        for name in followers:
            self.replace_scheduler(name, NEW)
        self.check("an old leader with new followers")
        self.cluster.transfer(followers[0])
        self.check("a new leader with an old follower")
        self.replace_scheduler(leader, NEW)
        self.replace_agent("n1", NEW)
        self.check("a new agent with an old gateway")
        self.replace_gateway(NEW)
        self.check("upgraded, but not finalized")

    def roll_back_and_forward(self):
        """Each old daemon starts from the files that the new daemon has written."""
        self.cause_raft_snapshots()
        self.replace_gateway(OLD)
        self.replace_agent("n1", OLD)
        self.replace_schedulers(OLD)
        self.check("rolled back")
        self.replace_schedulers(NEW)
        self.replace_agent("n1", NEW)
        self.replace_gateway(NEW)

    def finalize(self):
        self.assertEqual(self.version(), cluster_version_of(previous_release.SOURCE))
        self.new_skep("cluster", "finalize")
        self.assertEqual(self.version(), cluster_version_of(previous_release.ROOT))
        self.check("finalized, with an old agent")
        self.cause_raft_snapshots()
        successor = self.cluster.followers()[0]
        self.fail_to_roll_back(successor)
        self.cluster.transfer(successor)
        self.check("another leader, from a Raft snapshot of the new version")

    def fail_to_roll_back(self, name):
        """The old scheduler exits, and the new one then starts from the same files."""
        self.cluster.kill(name, signal.SIGTERM)
        done = run([f"{OLD}/skep-scheduler", "--config", f"{self.cluster.data}/{name}/config.yaml"])
        self.assertNotEqual(done.returncode, DONE)
        self.assertIn(b"a later version of Skep", done.stderr)
        self.cluster.restart(name)
        self.new_skep("cluster", "status", "--wait")
        self.traffic.check()

    def suspend_and_resume(self, colleague):
        self.new_skep("user", "suspend", colleague.name)
        colleague.wait_until_refused()
        self.new_skep("user", "resume", colleague.name)
        colleague.wait_until_allowed()
        colleague.check_works()

    def grant_a_second_role(self, colleague):
        self.assertEqual(colleague.user(), colleague.name)
        colleague.wait_until_refused("lab/cat")
        self.new_skep("access", "grant", colleague.name, "invoker", "--in", "lab")
        colleague.wait_until_allowed("lab/cat")

    def remove_colleagues(self):
        for colleague in self.colleagues:
            colleague.check_works()
            self.new_skep("user", "remove", colleague.name, "--yes")
            colleague.wait_until_refused()

    def restore_in_a_new_cluster(self):
        self.start_cluster(1, NEW)
        self.new_skep("backup", "restore", self.recovery / "backup", "--yes", "--ca",
                      self.recovery / "ca.crt", "--cluster-key", self.recovery / "cluster.key")
        self.new_skep("setting", "set", "volumes.shared", f"{self.cluster.data}/shared-volumes")
        self.new_skep("setting", "set", "work.hold", "")
        self.contents.cluster, self.contents.notes = self.cluster, []  # Backups have no volumes.
        self.contents.check_results(self.contents.finished)
        self.contents.check_cart("shop/cart-n1")
        self.contents.check_images_and_applications()
        self.contents.run_waiting_jobs()
        self.cluster.stop()

    def check(self, phase):
        print(f"checking: {phase}", file=sys.stderr)
        self.traffic.check()
        self.contents.check_stored()
        self.contents.check_running()
        self.clients.check()
        for colleague in self.colleagues:
            colleague.check_works()
        deployers = {"old": self.cluster.skep, "new": self.new_skep,
                     "remote": self.clients.python_skep}
        for node in NODES:
            self.cluster.skep("setting", "set", "builder.nodes", f"node={node}")
            for kind, skep in deployers.items():
                name = f"shop/{kind}-{node}"
                project = write_cart(self.cluster, name, env={"PHASE": phase}, **on(node))
                skep("deploy", project, "--rebuild")
                self.contents.check_cart(name)
                word = f"{phase}: {kind} on {node}"  # No build has cached this step.
                skep("deploy", write_built(self.cluster, f"{name}-built", word, **on(node)))
                self.contents.check_built(f"{name}-built", word)
        for kind, skep in deployers.items():
            check_new_weights(self.cluster, skep, f"shop/weights-{kind}")
        for kind, library in self.libraries.items():
            self.assertTrue(library.answers("stored", "stored"))
            library.check_open_sandbox(self.sandbox)
            library.check_application(f"greetings-{kind}", phase)
            library.check_sandboxes()
        self.contents.wait_for_the_end_of_builds()
        self.traffic.check()
        self.assertEqual(self.cluster.broken(), [])

    # ---- The cluster and its load ----

    def start_cluster(self, schedulers, programs):
        cluster = self.cluster = Cluster(schedulers, len(NODES), programs, gvisor=False,
                                         election_timeout=STABLE_ELECTION_TIMEOUT)
        self.addCleanup(cluster.remove)
        self.addCleanup(lambda: sys.stderr.write(cluster.logs()))  # A stopped cluster has no logs.
        cluster.environ["XDG_CACHE_HOME"] = os.path.join(cluster.folder, "cache")
        cluster.start()

    def admit(self, colleague):
        colleague.log_in(colleague.invitation)
        colleague.save_a_sandbox_and_spawn()
        self.colleagues.append(colleague)

    def back_up(self):
        self.cluster.skep("backup", "create", self.recovery / "backup")
        for path in "cluster.key", "ca/ca.crt":
            shutil.copy(Path(self.cluster.data, path), self.recovery)

    def requests(self):
        echo = self.clients.function("shop/echo")

        def call(function, number):
            return json.loads(self.cluster.call(function, number))

        def spawn(submit, number):
            self.contents.jobs[submit(number)] = number
            return number

        def get(site, number):
            response = site.request("GET", f"/?{number}")
            self.assertEqual(response.status, 200, response.body)
            return int(response.body)

        bind = functools.partial
        kinds = {"CLI call": bind(call, "lab/cat"),
                 "CLI spawn": bind(spawn, bind(self.contents.spawn, "lab/cat")),
                 "client call": echo.call,
                 "client spawn": bind(spawn, lambda number: echo.spawn(number).id)}
        for node in NODES:
            site = Site(self.cluster, f"shop/site-{node}").wait_routed()
            kinds[f"web request to {node}"] = bind(get, site)
            kinds[f"nested call from {node}"] = bind(call, f"shop/relay-{node}")
        return kinds

    def cause_raft_snapshots(self):
        def snapshots(name):
            return set(Path(self.cluster.data, name, "data/raft").glob("snapshot-*.meta"))

        def all_have_written():
            """Repeats a setting. New jobs would enlarge the state, and so postpone its snapshot."""
            change = {"name": "isolation.interval", "args": {"value": "10m"}}
            sent = run(["curl", "-fsS", "--noproxy", "*", "--cacert", web["ca"], "--oauth2-bearer",
                        web["token"], "--json", json.dumps(change),
                        *[f"{web['url']}/api/v1/actions/setting.set"] * 200])
            self.assertEqual(sent.returncode, DONE, sent.stderr)
            return all(snapshots(name) - earlier[name] for name in SCHEDULERS)

        web, earlier = self.clients.web, {name: snapshots(name) for name in SCHEDULERS}
        wait_for(all_have_written, "a Raft snapshot on each scheduler", 300)

    # ---- What an operator does ----

    def new_skep(self, *args):
        done = run([f"{NEW}/skep", *args], env=self.cluster.environ, timeout=WAIT_SECONDS)
        self.assertEqual(done.returncode, DONE, f"{args}: {(done.stdout + done.stderr).decode()}")
        return done.stdout

    def version(self):
        return self.cluster.status()[0]["cluster_version"]

    def replace(self, name, programs):
        print(f"starting the {'old' if programs == OLD else 'new'} {name}", file=sys.stderr)
        self.cluster.kill(name, signal.SIGTERM)
        self.cluster.programs_of[name] = programs
        self.cluster.restart(name)
        self.new_skep("cluster", "status", "--wait")

    def replace_scheduler(self, name, programs):
        self.replace(name, programs)
        self.traffic.check()

    def replace_schedulers(self, programs):
        leader, followers = self.cluster.elected(), self.cluster.followers()
        for name in followers:
            self.replace_scheduler(name, programs)
        self.cluster.transfer(followers[0])
        self.replace_scheduler(leader, programs)

    def replace_agent(self, name, programs):
        """Instances keep running, but the calls that they are making fail."""
        self.traffic.check()
        running = self.contents.instances(f"shop/site-{name}")
        with self.traffic.may_fail(f"nested call from {name}"):
            self.replace(name, programs)
        self.assertEqual(self.contents.instances(f"shop/site-{name}"), running)

    def replace_gateway(self, programs):
        """No other gateway serves meanwhile. The client repeats its spawns by itself."""
        with self.traffic.may_fail("client call", *(f"web request to {node}" for node in NODES)):
            self.replace("w1", programs)
