"""Schedulers die: no answer is wrong, calls go on with a new leader, and the dead come back."""

import contextlib
import os
import signal
import socket
import ssl
import struct
import subprocess
import time

from cluster import DONE, FAILED, HOLD, UNKNOWN, UNREACHABLE, Caller, ClusterCase, pid_alive, wait_for

SERVES_AGAIN_SECONDS = 10
APPLIED = "skep_raft_applied_index "
FRAME_HEARTBEAT, FRAME_DATA, FRAME_BYE = 1, 2, 3


def frame_kinds(connection):
    """Opens a link, and yields the kinds of the frames that the scheduler sends, up to its last."""
    with contextlib.suppress(OSError), connection.makefile("rb") as stream:
        connection.sendall(struct.pack("<IB3xQ", 0, FRAME_HEARTBEAT, 1))
        while len(header := stream.read(16)) == 16:
            size, kind = struct.unpack_from("<IB", header)
            stream.read(size)
            yield kind
            if kind == FRAME_BYE:
                return


class Failover(ClusterCase):
    SCHEDULERS, ELECTION_TIMEOUT = 3, None

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")
        cls.cluster.call("hello")

    def setUp(self):
        wait_for(lambda: len(self.reachable()) == 3, "three schedulers, one of which leads")

    def reachable(self):
        """Names of the schedulers that the leader is connected to, itself included; none without a leader."""
        rows = self.cluster.status()
        return [row["name"] for row in rows if row["connected"]] if any(row["leader"] for row in rows) else []

    def applied(self, scheduler):
        """What a scheduler has applied; 0 while the one that is asked is not connected to it."""
        answer = self.cluster.skep("metrics", scheduler, check=False).stdout.decode()
        return int(next((line.split()[1] for line in answer.splitlines() if line.startswith(APPLIED)), 0))

    def catches_up(self, scheduler):
        """Waits until a scheduler has applied all that its leader has."""
        wanted = wait_for(lambda: self.applied(self.cluster.elected()), "the leader's index")
        wait_for(lambda: self.applied(scheduler) >= wanted, f"{scheduler} applied {wanted}")

    def test_the_leader_dies_under_calls(self):
        cluster = self.cluster
        with Caller(cluster, "hello", "a", b"hello, a\n") as a, Caller(cluster, "hello", "b", b"hello, b\n") as b:
            wait_for(lambda: a.good > 2 and b.good > 2, "calls succeed")
            killed = cluster.elected()
            cluster.kill(killed)
            at = time.monotonic()
            wait_for(lambda: a.last_good > at and b.last_good > at, "calls succeed again", SERVES_AGAIN_SECONDS)
            print(f"calls succeeded again {max(a.last_good, b.last_good) - at:.2f} s after kill -9 of the leader")
            leader = wait_for(cluster.leader, "a leader")
            cluster.restart(killed)
            wait_for(lambda: killed in self.reachable(), f"{killed} is connected")
        self.assertNotEqual(leader, killed)
        self.assertEqual(a.wrong + b.wrong, [])
        # Only what ran at that moment may have an unknown end; all else was sent on to the new leader.
        self.assertLessEqual({code for _, code, _ in a.failed + b.failed}, {UNKNOWN}, a.failed + b.failed)
        self.assertLessEqual(len(a.failed) + len(b.failed), 4, a.failed + b.failed)
        cluster.deploy_python("after", "def handle(p):\n    return p\n")
        self.catches_up(killed)

    def test_a_deployment_outlives_its_leader(self):
        cluster = self.cluster
        cluster.deploy_python("lasting", "def handle(p):\n    return 'still here'\n")
        killed = cluster.elected()
        cluster.kill(killed)
        self.assertEqual(cluster.call("lasting"), b'"still here"')
        cluster.restart(killed)
        self.catches_up(killed)

    def test_without_a_majority_nothing_is_promised(self):
        cluster = self.cluster
        cluster.deploy_python("brief", "def handle(p):\n    return p\n", timeout="2s")
        killed = cluster.followers()
        for name in killed:
            cluster.kill(name)
        wait_for(lambda: cluster.leader() == "", "the leader steps down")
        late = cluster.skep("call", "hello", "--data", "x", "--timeout", "1s", check=False)
        self.assertNotEqual(late.returncode, DONE)
        self.assertIn(late.returncode, (UNREACHABLE, UNKNOWN), late.stderr)
        # The function's own timeout ends a call that has none.
        self.fails(UNREACHABLE, "call", "brief", says="1 of 3 schedulers is reachable, no leader")
        status = cluster.skep("cluster", "status", "--timeout", "1s", check=False)
        self.assertEqual(status.returncode, FAILED)
        self.assertIn(b"no leader: 1 of 3 schedulers is reachable", status.stdout)
        waiting = cluster.start_skep("cluster", "status", "--wait", "--timeout", "5m", stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self.assertIn(b"waiting for a healthy cluster: ", waiting.stderr.readline())
        for name in killed:
            cluster.restart(name)
        self.assertIn(b"healthy: ", waiting.communicate()[0])
        self.assertEqual(cluster.call("hello", "again"), b"hello, again\n")
        for name in killed:
            self.catches_up(name)

    def test_a_handshake_that_ends_after_the_farewell_gets_no_hello(self):
        """The client would send a call, and the scheduler's exit would leave its outcome unknown."""
        cluster = self.cluster
        name, user = cluster.followers()[0], os.path.join(cluster.folder, "late")
        cluster.skep("ca", "issue", "user", "late", "--cluster", "dev", "--dir", os.path.join(cluster.data, "ca"), "--out", user)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        tls.load_cert_chain(os.path.join(user, "cert.pem"), os.path.join(user, "key.pem"))
        address = tuple(cluster.address(name).split(":"))
        kinds = []
        with socket.create_connection(address) as late, tls.wrap_socket(socket.create_connection(address)) as idle:
            early = frame_kinds(idle)
            self.assertIn(FRAME_DATA, early)
            os.kill(cluster.pid(name), signal.SIGTERM)
            list(early)
            with contextlib.suppress(OSError), tls.wrap_socket(late) as secured:
                kinds = list(frame_kinds(secured))
        wait_for(lambda: not pid_alive(cluster.pid(name)), "the scheduler ends")
        cluster.restart(name)
        self.assertNotIn(FRAME_DATA, kinds)


class Planned(ClusterCase):
    """With the stable election timeout, since the test must know which scheduler has taken a call."""

    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")
        cls.cluster.call("hello")

    def test_planned_changes_fail_no_call(self):
        cluster = self.cluster
        cluster.deploy_python("long", HOLD + "def handle(gate):\n    hold(gate)\n    return gate\n", timeout="10m")

        def begin(gate):
            call = cluster.start_skep("call", "long", "--data", f'"{gate}"', stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            wait_for(lambda: cluster.holding("long", gate), "the long call runs")
            return call

        def end(call, gate):
            at = time.monotonic()
            wait_for(lambda: short.last_good > at, "the long call holds up no other")
            cluster.release("long", gate)
            self.assertEqual(call.communicate(), (f'"{gate}"'.encode(), b""))
            self.assertEqual(wait_for(lambda: cluster.holding("long", gate), "its log"), 1)

        with Caller(cluster, "hello", "c", b"hello, c\n") as short:
            call = begin("transfer")
            cluster.transfer(cluster.followers()[0])
            end(call, "transfer")

            call, leader = begin("stop"), cluster.elected()
            os.kill(cluster.pid(leader), signal.SIGTERM)
            wait_for(lambda: "waiting for running calls" in cluster.log(leader), "the scheduler waits")
            end(call, "stop")
            wait_for(lambda: not pid_alive(cluster.pid(leader)), "the scheduler ends after its last call")
            cluster.restart(leader)
        self.assertEqual(short.wrong + short.failed, [])
