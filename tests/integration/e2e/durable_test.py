"""Durable invocations from outside: spawn, result, cancel, batches, keys, retries, deadlines, dead letters, schedules."""

import concurrent.futures
import json
import os
import pathlib
import re
import subprocess
import threading
import sys

from cluster import BIN, DONE, FAILED, HOLD, UNKNOWN, USAGE, ClusterCase, spawn, wait_for

ECHO = "def handle(payload: bytes):\n    return payload[::-1]\n"
PICKY = HOLD + """
SEEN = {}
NAMED = {}

def handle(p, context):
    name, what = p["name"], p["what"]
    SEEN[name] = SEEN.get(name, 0) + 1
    NAMED.setdefault(name, set()).add(context.invocation_id)
    if what == "fail":
        raise RuntimeError("no luck with " + name)
    if what == "twice" and SEEN[name] < 3:
        raise RuntimeError("not yet")
    if what == "crash":
        os._exit(9)
    if what == "hold":
        hold(name)
    return {"name": name, "times": SEEN[name], "invocations": sorted(NAMED[name])}
"""
HELD = HOLD + """
def handle(p: bytes):
    hold("work")
    print("has finished", flush=True)
    return p
"""
SMALL = "{cpu: 100m, memory: 64Mi}"


def want(name, what):
    return json.dumps({"name": name, "what": what})


def results_after_release(cluster, function, ids):
    """The outputs of invocations of HELD, one a line. Releases repeatedly, since another node may fetch the code meanwhile."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        answer = pool.submit(cluster.skep, "result", "-", "--wait", "--timeout", "80s", input=ids, timeout=90)
        wait_for(lambda: cluster.release(function, "work") or answer.done(), "all results", 100)
        return answer.result().stdout


class Durable(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("echo", ECHO, scaling="{max: 2}", resources="{cpu: 400m}")
        cls.cluster.deploy_python("picky", PICKY, scaling="{max: 1}", retries="{max: 3, backoff: 50ms}",
                                  limits="{poison: 2}", resources=SMALL)
        cls.cluster.deploy_python("once", PICKY, scaling="{max: 1}", retries="{max: 0}", resources=SMALL)

    def spawn(self, name, data="", *args, **options):
        return self.cluster.skep("spawn", name, "--data", data, *args, **options).stdout.decode().strip()

    def result(self, invocation, *args, **options):
        return self.cluster.skep("result", invocation, "--wait", "--timeout", "30s", *args, **options)

    def outcome(self, invocation):
        answer = self.result(invocation, "-o", "json", check=False)
        return json.loads(answer.stdout)

    def test_a_function_is_deleted_as_its_refusal_says(self):
        self.cluster.deploy_python("doomed", ECHO)
        for _ in range(3):
            self.spawn("doomed", "x", "--delay", "1h")
        refusal = self.fails(FAILED, "function", "delete", "doomed", "--yes", says="3 durable invocations of doomed have not finished")
        hint = re.search(r"skep (cancel .*)", refusal).group(1).split()
        self.assertIn(b"3 done", self.cluster.skep(*hint).stdout)
        self.cluster.skep("function", "delete", "doomed", "--yes")

    def test_a_cancel_names_one_or_a_function(self):
        for words in ([], ["-", "--function", "echo"]):
            self.fails(USAGE, "cancel", *words, says="--function NAME")

    # -- One --

    def test_a_spawn_prints_its_id_and_its_result_can_be_had(self):
        invocation = self.spawn("echo", "abc")
        self.assertRegex(invocation, r"^v-[0-9A-HJKMNP-TV-Z]{26}$")
        self.assertEqual(self.result(invocation).stdout, b"cba")
        self.assertEqual(self.cluster.skep("result", invocation).stdout, b"cba")

    def test_wait_prints_the_result_at_once(self):
        self.assertEqual(self.cluster.skep("spawn", "echo", "-", "--wait", input=b"hello").stdout, b"olleh")

    def test_the_outcome_as_json_tells_all(self):
        invocation = self.spawn("echo", "xy", "--priority", "7", "--key", "json-1")
        got = self.outcome(invocation)
        self.assertEqual((got["state"], got["code"], got["output"], got["priority"], got["key"], got["function"]),
                         ("done", "OK", "yx", 7, "json-1", "echo"))
        self.assertGreater(got["expires_ms"], got["ended_ms"])

    def test_a_prefix_of_an_id_suffices(self):
        invocation = self.spawn("echo", "prefix")
        self.assertEqual(self.result(invocation[:-6]).stdout, b"xiferp")
        self.fails(USAGE, "result", "v-0", says="is ambiguous; it matches")
        self.fails(FAILED, "result", "v-7" + "Z" * 25, says="known")

    def test_payloads_over_the_logs_limit_go_around_it(self):
        payload = os.urandom(300_000)
        self.assertEqual(self.cluster.skep("spawn", "echo", "-", "--wait", input=payload).stdout, payload[::-1])

    def test_what_has_not_ended_says_so(self):
        invocation = self.spawn("echo", "later", "--delay", "1h")
        answer = self.cluster.skep("result", invocation, check=False)
        self.assertEqual((answer.returncode, answer.stdout), (UNKNOWN, b""))
        self.assertIn(b"has not finished", answer.stderr)
        self.fails(UNKNOWN, "result", invocation, "--wait", "--timeout", "100ms", says="has not finished")

    def test_an_unknown_function_is_told(self):
        self.fails(FAILED, "spawn", "nobody", says="no function is named nobody")

    def test_wrong_options_are_usage(self):
        self.fails(USAGE, "spawn", "echo", "--priority", "11", says="--priority")
        self.fails(USAGE, "spawn", "echo", "--ttl", "200h", says="--ttl")
        self.fails(USAGE, "spawn", "echo", "--delay", "1s", "--at", "2027-01-01T00:00:00Z", says="one of --delay and --at")
        self.fails(USAGE, "spawn", "echo", "--at", "tomorrow", says="RFC 3339")
        self.fails(USAGE, "spawn", "echo", "--at", "@3600", says="not a delay")
        self.fails(USAGE, "spawn", "echo", "--each", "--data", "x", says="--each")
        self.fails(USAGE, "result", "xyz", says="not an id")
        self.fails(FAILED, "result", "v-xyz!", says="known")

    def test_a_date_long_past_runs_at_once(self):
        self.assertEqual(self.cluster.skep("spawn", "echo", "-", "--at", "1970-01-02T00:00:00Z", "--wait", input=b"ab").stdout, b"ba")

    def test_a_delay_is_waited_for(self):
        invocation = self.spawn("echo", "soon", "--delay", "700ms")
        got = self.outcome(invocation)
        self.assertEqual(got["output"], "noos")
        self.assertGreaterEqual(got["not_before_ms"] - got["created_ms"], 700)
        self.assertGreaterEqual(got["ended_ms"], got["not_before_ms"])

    # -- Keys --

    def test_a_key_is_one_invocation(self):
        first = self.spawn("echo", "k", "--key", "order-17")
        again = self.spawn("echo", "k", "--key", "order-17")
        self.assertEqual(first, again)
        self.assertNotEqual(first, self.spawn("echo", "k", "--key", "order-18"))
        told = json.loads(self.cluster.skep("spawn", "echo", "--data", "k", "--key", "order-17", "-o", "json").stdout)
        self.assertEqual(told, {"invocation": first, "existing": True})

    def test_a_key_with_another_payload_is_a_conflict(self):
        self.spawn("echo", "one", "--key", "conflict")
        self.fails(FAILED, "spawn", "echo", "--data", "two", "--key", "conflict", says="another payload")

    # -- Failing --

    def test_a_failure_is_tried_again(self):
        invocation = self.spawn("picky", want("again", "twice"))
        got = self.outcome(invocation)
        told = json.loads(got["output"])
        self.assertEqual((got["state"], got["attempts"], told["times"]), ("done", 3, 3))
        self.assertEqual(told["invocations"], [invocation], "each attempt knows whose it is")

    def test_when_retries_are_used_up_it_is_a_dead_letter(self):
        invocation = self.spawn("once", want("dead", "fail"))
        answer = self.result(invocation, check=False)
        self.assertEqual(answer.returncode, FAILED)
        self.assertIn(b"is a dead letter after 1 attempt: ", answer.stderr)
        self.assertIn(b"no luck with dead", answer.stderr)
        dead = self.cluster.rows("dead", "list", "once")
        self.assertIn(invocation, [row["invocation"] for row in dead])
        self.assertEqual(self.cluster.rows("dead", "show", invocation)[0]["state"], "dead")

    def test_a_dead_letter_can_be_redriven_and_purged(self):
        invocation = self.spawn("once", want("redrive", "twice"))
        self.assertEqual(self.outcome(invocation)["state"], "dead")
        self.cluster.skep("dead", "redrive", invocation)
        self.assertEqual(self.outcome(invocation)["state"], "dead")
        self.cluster.skep("dead", "redrive", "-", input=invocation.encode())
        self.assertEqual(self.outcome(invocation)["state"], "done")
        self.fails(FAILED, "dead", "redrive", invocation)
        other = self.spawn("once", want("purge", "fail"))
        self.assertEqual(self.outcome(other)["state"], "dead")
        self.fails(USAGE, "dead", "purge", other, says="--yes")
        self.cluster.skep("dead", "purge", other, "--yes")
        self.fails(FAILED, "result", other)

    def test_all_dead_letters_of_a_function_at_once(self):
        self.cluster.deploy_python("doomed", PICKY, retries="{max: 0}", resources=SMALL)
        for i in range(3):
            self.assertEqual(self.outcome(self.spawn("doomed", want(f"d{i}", "fail")))["state"], "dead")
        self.assertIn(b"3 done", self.cluster.skep("dead", "redrive", "--function", "doomed").stdout)
        wait_for(lambda: len(self.cluster.rows("dead", "list", "doomed")) == 3, "dead again")
        self.assertIn(b"3 done", self.cluster.skep("dead", "purge", "--function", "doomed", "--yes").stdout)
        self.assertEqual(self.cluster.rows("dead", "list", "doomed"), [])

    def test_an_input_that_kills_its_instances_is_poison(self):
        got = self.outcome(self.spawn("picky", want("poison", "crash")))
        self.assertEqual((got["state"], got["crashes"]), ("dead", 2))

    def test_a_deadline_ends_what_runs(self):
        self.cluster.deploy_python("late", PICKY, scaling="{max: 1}", retries="{max: 0}", resources=SMALL)
        self.addCleanup(self.cluster.skep, "function", "delete", "late", "--yes")
        self.cluster.call("late", want("warm", "succeed"))

        def has_run():
            """On a busy machine the deadline can pass in the queue."""
            got = self.outcome(self.spawn("late", want("late", "hold"), "--deadline", "500ms"))
            return self.cluster.holding("late", "late") and got

        got = wait_for(has_run, "an invocation that ran at its deadline", 60)
        self.assertEqual((got["state"], got["code"]), ("dead", "TIMEOUT"))
        self.assertIn("deadline", got["message"])

    def test_what_could_never_run_is_refused(self):
        self.fails(USAGE, "spawn", "once", "--data", "x", "--delay", "1h", "--deadline", "500ms", says="its deadline is 500ms")

    # -- Canceling --

    def test_cancel_ends_what_waits_and_what_runs(self):
        waits = self.spawn("echo", "w", "--delay", "1h")
        self.assertIn(b"canceled", self.cluster.skep("cancel", waits, "--reason", "changed my mind").stdout)
        answer = self.result(waits, check=False)
        self.assertEqual(answer.returncode, FAILED)
        self.assertIn(b"is canceled", answer.stderr)
        self.assertIn(b"changed my mind", answer.stderr)
        runs = self.spawn("once", want("runs", "hold"))
        wait_for(lambda: self.cluster.rows("invocation", "show", runs)[0]["state"] == "running", "it runs")
        self.cluster.skep("cancel", "-", input=runs.encode() + b"\n")
        self.assertEqual(self.outcome(runs)["state"], "canceled")
        self.fails(FAILED, "cancel", runs)
        after = self.outcome(self.spawn("once", want("after", "succeed")))
        self.assertEqual(after["state"], "done", after)

    # -- Many --

    def test_each_line_is_a_spawn_in_order(self):
        lines = [b"line %d" % i for i in range(1000)]
        made = self.cluster.skep("spawn", "echo", "--each", input=b"\n".join(lines) + b"\n")
        ids = made.stdout.split()
        self.assertEqual(len(set(ids)), 1000)
        self.assertIn(b"1000 accepted, 0 refused", made.stderr)
        answer = self.cluster.skep("result", "-", "--wait", input=b"\n".join(ids))
        self.assertEqual(answer.stdout.split(b"\n")[:-1], [line[::-1] for line in lines])

    def test_each_with_wait_prints_results_in_order(self):
        answer = self.cluster.skep("spawn", "echo", "--each", "--wait", input=b"ab\n\ncd")
        self.assertEqual(answer.stdout, b"ba\n\ndc\n")
        # Line ends of Windows are no part of the payloads.
        answer = self.cluster.skep("spawn", "echo", "--each", "--wait", input=b"\xef\xbb\xbfab\r\n\r\ncd\r\n")
        self.assertEqual(answer.stdout, b"ba\n\ndc\n")

    def test_a_result_has_one_line(self):
        ids = [self.spawn("echo", text) for text in ("\nab", "d\nc\nb", "\n\r")]
        lines = "\ufeff" + ids[0] + " \r\n  \r\n " + "\n".join(ids[1:])
        answer = self.cluster.skep("result", "-", "--wait", input=lines.encode())
        self.assertEqual(answer.stdout, b'ba\n"b\\nc\\nd"\n\n')
        self.assertEqual(self.result(ids[1]).stdout, b"b\nc\nd")
        answer = self.cluster.skep("result", "-", input=f"{ids[0]}\nbad\n".encode(), check=False)
        self.assertIn(b"line 2", answer.stderr)

    def test_input_that_nobody_reads_is_told(self):
        for verb in ("call", "spawn"):
            reader, writer = os.pipe()
            os.write(writer, b"ab")  # Before skep looks.
            os.close(writer)
            with open(reader, "rb") as filled:
                answer = self.cluster.skep(verb, "echo", stdin=filled, check=False)
            self.assertEqual(answer.returncode, USAGE)
            self.assertIn(b"standard input has data", answer.stderr)

    def test_each_with_a_key_can_be_given_again(self):
        lines = [b"%d\n" % i for i in range(100)]
        first = self.cluster.skep("spawn", "echo", "--each", "--key", "batch", input=b"".join(lines[:60]))
        again = self.cluster.skep("spawn", "echo", "--each", "--key", "batch", input=b"".join(lines))
        self.assertEqual(again.stdout.split()[:60], first.stdout.split())
        self.assertEqual(len(set(again.stdout.split())), 100)

    def test_ids_that_cannot_be_written_are_found_again(self):
        with open("/dev/full", "wb") as full:
            one = self.cluster.start_skep("spawn", "echo", "--data", "x", stdout=full, stderr=subprocess.PIPE)
            error = one.communicate(timeout=60)[1].decode()
        self.assertEqual(one.returncode, FAILED, error)
        self.assertIn("standard output: no space left on device", error)
        invocation = re.search(r"it was accepted: skep result (v-\w+)", error).group(1)
        self.assertEqual(self.cluster.skep("result", invocation, "--wait").stdout, b"x")

    def test_a_batch_ends_with_its_reader(self):
        lines = os.path.join(self.cluster.folder, "lines")
        with open(lines, "wb") as f:
            f.write(b"x\n" * 100000)
        with open(lines, "rb") as f:
            batch = spawn([os.path.join(BIN, "skep"), "spawn", "echo", "--each"], stdin=f, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, env=self.cluster.environ)
        with batch:
            self.assertRegex(batch.stdout.readline(), rb"^v-\w+\n$")
            batch.stdout.close()
            error = batch.stderr.read()
        self.assertEqual(batch.returncode, FAILED, error)
        self.assertRegex(error, rb"give the same lines again with --key cli-\w+ to continue")
        self.assertLess(int(re.search(rb"(\d+) accepted", error).group(1)), 100000)

    def test_a_refused_line_is_named_and_the_others_are_accepted(self):
        self.cluster.skep("spawn", "echo", "--each", "--key", "mixed", input=b"a\nb\nc\n")
        answer = self.cluster.skep("spawn", "echo", "--each", "--key", "mixed", input=b"a\nX\nc\n", check=False)
        self.assertEqual(answer.returncode, FAILED)
        self.assertEqual(answer.stdout.split()[1], b"-")
        self.assertIn(b"line 2: ", answer.stderr)
        self.assertIn(b"2 accepted, 1 refused", answer.stderr)

    def test_one_failure_among_many_results_is_told(self):
        ids = [self.spawn("once", want("ok", "succeed")), self.spawn("once", want("bad", "fail"))]
        for i in ids:
            self.outcome(i)
        answer = self.cluster.skep("result", "-", input="\n".join(ids).encode(), check=False)
        self.assertEqual(answer.returncode, FAILED)
        self.assertEqual(answer.stdout.splitlines()[1], b"-")
        self.assertIn(b"no luck with bad", answer.stderr)
        rows = self.cluster.skep("result", "-", "-o", "json", input="\n".join(ids).encode(), check=False).stdout
        self.assertEqual([json.loads(line)["state"] for line in rows.splitlines()], ["done", "dead"])

    # -- Limits --

    def test_a_functions_queue_is_bounded(self):
        self.cluster.deploy_python("narrow", ECHO, limits="{queue: 2}", resources=SMALL)
        for i in range(2):
            self.spawn("narrow", str(i), "--delay", "1h")

        def limited():
            return self.cluster.metric("skep_spawns_limited_total")

        before = limited()
        waiting = self.cluster.start_skep("spawn", "narrow", "--data", "3", "--delay", "1h", stdout=subprocess.DEVNULL)
        # It is refused and waits for room: cancel makes some.
        wait_for(lambda: limited() > before, "a refusal")
        self.assertIsNone(waiting.poll())
        rows = self.cluster.rows("invocation", "list", "narrow")
        self.assertEqual(len([r for r in rows if r["state"] == "delayed"]), 2)
        self.cluster.skep("cancel", rows[0]["invocation"])
        self.assertEqual(waiting.wait(50), 0)

    def run_concurrently(self, function, expected, **settings):
        """Four invocations become due together while two instances are idle. Each runs until it is released, and exactly the
        expected number of them run at each step."""
        cluster = self.cluster
        cluster.deploy_python(function, PICKY, scaling="{min: 2, max: 2}", resources=SMALL, **settings)
        wait_for(lambda: [row["state"] for row in cluster.ps(function)] == ["ready"] * 2, "two instances")
        cluster.skep("setting", "set", "work.hold", "until all four are queued")
        self.addCleanup(cluster.skep, "setting", "set", "work.hold", "")
        left = {self.spawn(function, want(gate, "hold")): gate for gate in "abcd"}
        cluster.skep("setting", "set", "work.hold", "")

        def running():
            ids = [row["invocation"] for row in cluster.rows("invocation", "list", function) if row["state"] == "running"]
            return len(ids) >= expected and ids

        while left:
            ids = wait_for(running, f"{expected} run", 60)
            self.assertEqual(len(ids), expected)
            for invocation in ids:
                cluster.release(function, left.pop(invocation))
                self.assertEqual(self.outcome(invocation)["state"], "done")
        cluster.skep("function", "delete", function, "--yes")  # its instances leave the node to others

    def test_running_is_limited_per_function(self):
        self.run_concurrently("alone", 1, limits="{running: 1}")
        self.run_concurrently("together", 2)

    def test_settings_limit_tenants(self):
        self.spawn("echo", "tenant")
        tenants = {row["tenant"]: row for row in self.cluster.rows("tenant", "list")}
        self.assertEqual({row["weight"] for row in tenants.values()}, {1})
        self.run_concurrently("shared", 2)
        for tenant in tenants:
            key = f"tenant.{tenant}.running"
            self.addCleanup(self.cluster.skep, "setting", "set", key, "")
            self.cluster.skep("setting", "set", key, "1")
            self.assertIn({"key": key, "value": "1"}, self.cluster.rows("setting", "list"))
        self.run_concurrently("sharing", 1)

    # -- Schedules --

    def test_a_schedule_spawns_by_itself(self):
        self.cluster.deploy_python("clock", ECHO, schedules='[{name: tick, cron: "@every 1s", payload: tock}]')
        rows = self.cluster.rows("schedule", "list", "clock")
        self.assertEqual([(r["schedule"], r["cron"]) for r in rows], [("tick", "@every 1s")])

        def fired():
            return [r for r in self.cluster.rows("invocation", "list", "clock") if r["state"] == "done"]

        done = wait_for(lambda: len(fired()) >= 2 and fired(), "the schedule fired twice")
        self.assertEqual(self.result(done[0]["invocation"]).stdout, b"kcot")

        def deleted():
            """The schedule goes on, and an unfinished run prevents the deletion."""
            answer = self.cluster.skep("function", "delete", "clock", "--yes", check=False)
            self.assertTrue(answer.returncode == DONE or b"not finished; wait for" in answer.stderr, answer.stderr)
            return answer.returncode == DONE

        wait_for(deleted, "the function is deleted between two runs", 60)

    def test_a_schedule_plans_a_prewarm(self):
        self.cluster.deploy_python("yearly", ECHO, schedules='[{name: tick, cron: "@yearly"}]', scaling="{warm: low}")
        (shown,) = self.cluster.rows("function", "show", "yearly")
        self.assertEqual((shown["idle_setting"], shown["warm"]), ("auto", "low"))
        self.assertIn(b"no changes", self.cluster.skep("deploy", os.path.join(self.cluster.folder, "code", "yearly"), "--plan").stdout)
        self.assertIn(b"an instance will be pre-warmed in", self.cluster.skep("why", "yearly").stdout)
        self.cluster.skep("function", "delete", "yearly", "--yes")


class Survival(ClusterCase):
    """The leader crashes between the promise and the work."""

    SCHEDULERS, ELECTION_TIMEOUT = 3, None

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("slow", HELD, scaling="{max: 4}")

    def setUp(self):
        """The majority after a kill includes the scheduler that the previous test has restarted."""
        self.cluster.skep("cluster", "status", "--wait", "--timeout", "80s", timeout=90)

    def test_what_was_promised_is_done_when_the_leader_is_killed(self):
        lines = b"".join(b"a%d\n" % i for i in range(300))
        ids = self.cluster.skep("spawn", "slow", "--each", input=lines).stdout
        wait_for(lambda: self.cluster.holding("slow", "work"), "some of them run", 60)
        leader = self.cluster.elected()
        self.cluster.kill(leader)
        self.assertEqual(results_after_release(self.cluster, "slow", ids), lines)
        self.cluster.restart(leader)

    def test_a_batch_goes_on_when_the_leader_changes(self):
        """It goes on at least until the leader is killed, and then to its end."""
        killed = threading.Event()
        written = []

        def write(pipe):
            with pipe:
                while len(written) < 20000 or not killed.is_set():
                    pipe.write(b"b%d\n" % len(written))
                    written.append(None)
                    if len(written) >= 20000:
                        killed.wait(0.001)

        out = os.path.join(self.cluster.folder, "ids")
        with open(out, "wb") as ids:
            process = spawn([os.path.join(BIN, "skep"), "spawn", "slow", "--each", "--delay", "1h"],
                            stdin=subprocess.PIPE, stdout=ids, stderr=subprocess.DEVNULL, env=self.cluster.environ)
            writer = threading.Thread(target=write, args=(process.stdin,))
            writer.start()
            try:
                wait_for(lambda: len(self.cluster.rows("invocation", "list", "slow")) > 10, "the batch has begun")
                leader = self.cluster.elected()
                self.cluster.kill(leader)
            finally:
                killed.set()
                writer.join()
            self.assertEqual(process.wait(90), 0)
        self.cluster.restart(leader)
        with open(out, "rb") as f:
            self.assertEqual(len(set(f.read().split())), len(written))


class AgentCrashes(ClusterCase):
    """An agent crashes while its instances run durable work."""

    def running(self, function):
        """The record of an invocation whose handler has begun."""
        wait_for(lambda: self.cluster.holding(function, "work"), "a handler runs", 60)
        return next(row for row in self.cluster.rows("invocation", "list", function) if row["state"] == "running")

    def setUp(self):
        wait_for(lambda: [n["state"] for n in self.cluster.nodes().values()] == ["ready", "ready"], "two ready nodes")

    def test_work_of_a_killed_agent_is_done_elsewhere(self):
        cluster = self.cluster
        cluster.deploy_python("moves", HELD, scaling="{max: 4}", resources=SMALL)
        lines = b"".join(b"c%d\n" % i for i in range(40))
        ids = cluster.skep("spawn", "moves", "--each", input=lines).stdout
        first = self.running("moves")
        cluster.kill(first["node"])
        self.addCleanup(cluster.restart, first["node"])
        self.assertEqual(results_after_release(cluster, "moves", ids), lines)
        self.assertEqual(cluster.rows("result", first["invocation"])[0]["attempts"], 2)

    def finishes_without_its_agent(self, function):
        """The outcome of an invocation whose handler returns while no agent runs on its node. None if the restart took longer
        than the node's lease: then the leader must retry the invocation."""
        cluster = self.cluster

        def losses():
            return [row for row in cluster.rows("why", node) if row["decision"].startswith("lost: ")]

        cluster.deploy_python(function, HELD, scaling="{max: 1}", retries="{max: 0}", resources=SMALL)
        invocation = cluster.skep("spawn", function, "--data", "x").stdout.decode().strip()
        node = self.running(function)["node"]
        log = pathlib.Path(cluster.data, node, "data", "instances", cluster.ps(function)[0]["instance"], "log")

        def logged_bytes():
            """The log is encrypted, but its header says how much was written."""
            return int.from_bytes(log.read_bytes()[24:32], sys.byteorder)

        wait_for(lambda: cluster.holding(function, "work"), "the handler holds")
        before, held_bytes = losses(), logged_bytes()
        cluster.kill(node)
        cluster.release(function, "work")
        wait_for(lambda: logged_bytes() >= held_bytes + len("has finished"), "the handler has finished")
        cluster.restart(node)
        results_after_release(cluster, function, invocation.encode())
        return cluster.rows("result", invocation)[0] if losses() == before else None

    def test_an_agent_that_restarts_delivers_what_ran_meanwhile(self):
        answer = next(filter(None, (self.finishes_without_its_agent(f"long-{n}") for n in range(3))), None)
        self.assertIsNotNone(answer, "the node was lost in each of three restarts")
        self.assertEqual((answer["state"], answer["output"], answer["attempts"], answer["crashes"]), ("done", "x", 1, 0))
