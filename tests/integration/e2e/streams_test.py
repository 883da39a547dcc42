"""Output that reaches `skep call` while the handler runs, and streams that break off."""

import contextlib
import json
import signal
import subprocess

from cluster import COMMAND_SECONDS, DONE, HOLD, ClusterCase, wait_for

CODE = HOLD + """
import itertools, skep

def handle(ask):
    if ask == "nested":
        yield skep.function("teller").call("kinds")
    elif ask == "kinds":
        yield from ("text ", b"bytes ", {"n": 1})
    elif ask == "fails":
        yield "half"
        raise ValueError("no second half")
    elif ask == "large":
        yield from (bytes([n]) * 100000 for n in range(60))
    elif ask.startswith("held"):
        yield "first\\n"
        hold(ask)
        yield "second\\n"
    else:
        try:
            yield from (f"{n}\\n" for n in itertools.count())
        finally:
            print(f"{ask} tidied up.")
"""
LARGE = b"".join(bytes([n]) * 100000 for n in range(60))


class Streams(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("teller", CODE, timeout="10m", scaling="{concurrency: 4, max: 1}", calls="[teller]")

    @contextlib.contextmanager
    def stream(self, ask, function="teller", *options):
        with self.cluster.start_skep("call", function, "--data", json.dumps(ask), *options, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as call:
            try:
                yield call
            finally:
                call.kill()

    def tidied(self, ask):
        wait_for(lambda: f"{ask} tidied up.".encode() in self.cluster.skep("logs", "teller", check=False).stdout, "the handler's finally")

    def assert_broke_off(self, call):
        """Its first line has been read."""
        lines = call.stdout.read().split()
        self.assertNotEqual(call.wait(COMMAND_SECONDS), DONE)
        self.assertEqual(lines, [b"%d" % n for n in range(1, len(lines) + 1)])
        return call.stderr.read().decode()

    def test_an_item_is_printed_before_the_handler_goes_on(self):
        with self.stream("held") as call:
            self.assertEqual(call.stdout.readline(), b"first\n")
            self.cluster.release("teller", "held")
            self.assertEqual((call.stdout.read(), call.wait(COMMAND_SECONDS)), (b"second\n", DONE))

    def test_every_kind_of_caller_gets_the_same_bytes(self):
        whole = b'text bytes {"n":1}\n'
        self.assertEqual(self.cluster.call("teller", '"kinds"'), whole)
        self.assertEqual(self.cluster.call_json("teller", '"kinds"')["output"], whole.decode())
        self.assertEqual(self.cluster.skep("spawn", "teller", "--data", '"kinds"', "--wait").stdout, whole)
        self.assertEqual(self.cluster.call("teller", '"nested"'), whole)

    def test_only_a_stream_may_exceed_the_limit_of_an_output(self):
        self.assertEqual(self.cluster.call("teller", '"large"'), LARGE)
        joined = self.cluster.call_json("teller", '"large"', check=False)
        self.assertRegex(joined["message"], "the joined items are over the limit")

    def test_a_failure_follows_its_items(self):
        result = self.cluster.skep("call", "teller", "--data", '"fails"', check=False)
        self.assertEqual((result.stdout, result.returncode), (b"half", 1))
        self.assertIn(b"no second half", result.stderr)

    def test_a_command_streams_when_asked(self):
        self.cluster.deploy_files("count", {}, command='["sh", "-c", "read -r n; seq 0 $n; exit 3"]')
        self.assertEqual(self.cluster.call("count", "2", check=False), b"")
        self.assertEqual(self.cluster.skep("call", "count", "--data", "2", "--stream", check=False).stdout, b"0\n1\n2\n")
        with self.stream(10 ** 15, "count", "--stream") as call:
            self.assertEqual(call.stdout.readline(), b"0\n")

    def test_an_idle_reader_delays_nobody_and_cancels_when_it_leaves(self):
        with self.stream("leaves") as call:
            self.assertEqual(call.stdout.readline(), b"0\n")
            self.assertEqual(self.cluster.call("teller", '"large"'), LARGE)
            self.assertIsNone(call.poll())
        self.tidied("leaves")

    def test_a_reader_that_has_had_enough_causes_no_message(self):
        with self.stream("enough") as call:
            self.assertEqual(call.stdout.readline(), b"0\n")
            call.stdout.close()
            self.assertEqual((call.stderr.read(), call.wait(COMMAND_SECONDS)), (b"", 1))
        self.tidied("enough")

    def test_a_stream_outlasts_a_transfer(self):
        with self.stream("transfer") as call:
            self.assertEqual(call.stdout.readline(), b"0\n")
            self.cluster.transfer(self.cluster.followers()[0])
            for n in range(1, 30000):  # More than the pipe and the credit hold.
                self.assertEqual(call.stdout.readline(), b"%d\n" % n)
        self.tidied("transfer")

    def test_a_restart_of_the_agent_breaks_a_stream(self):
        with self.stream("agent") as call:
            self.assertEqual(call.stdout.readline(), b"0\n")
            self.cluster.kill("n1")
            self.cluster.restart("n1")
            # A handler that waits for credit sends nothing in which a gap could show. On a slow machine, the node is lost first.
            self.assertRegex(self.assert_broke_off(call), "the agent restarted|node n1")
        wait_for(lambda: self.cluster.call("teller", '"kinds"', check=False), "the agent is back")

    def test_the_death_of_the_leader_breaks_a_stream(self):
        leader = self.cluster.leader()
        with self.stream("leader") as call:
            self.assertEqual(call.stdout.readline(), b"0\n")
            self.cluster.kill(leader, signal.SIGKILL)
            self.assertIn("the stream broke off", self.assert_broke_off(call))
        self.cluster.restart(leader)
        self.cluster.elected()
        self.tidied("leader")
