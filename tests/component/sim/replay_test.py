"""skep-sim replay, on workloads that are small enough to work out by hand.

usage: replay_test.py SKEP_SIM
"""

import csv
import pathlib
import re
import subprocess
import sys
import tempfile
import textwrap
import unittest

SIM = sys.argv.pop(1)
MANUAL = pathlib.Path(__file__).resolve().parents[3] / "docs/reference/replay.md"
SMALL = "seconds 60\nnode cpu=4000\nfn api calls=5 ms=100 want=100\n"


def chain(depth: int) -> str:
    return "".join(f"fn c{k} callees=c{k + 1} burst={int(k == 0)}\n" for k in range(depth)) + f"fn c{depth}\n"


def star(callees: int) -> str:
    return f"fn hub burst=1 callees={','.join(f's{k + 1}' for k in range(callees))}\nfn s copies={callees}\n"


class ReplayTest(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = pathlib.Path(directory.name)

    def replay(self, content, *options, code=0):
        (self.dir / "input").write_bytes(content.encode() if isinstance(content, str) else content)
        done = subprocess.run([SIM, "replay", "input", "--out", "out", *options], cwd=self.dir, capture_output=True, text=True)
        self.assertEqual(done.returncode, code, done.stdout + done.stderr)
        return done

    def rows(self, name="functions"):
        return list(csv.DictReader((self.dir / "out" / f"{name}.csv").read_text().splitlines()))

    def summary(self, figure):
        row = next(row for row in self.rows("summary") if row.pop("summary") == figure)
        return [float(value) for value in row.values()]

    def test_the_seed_decides_the_output(self):
        first = self.replay(SMALL, "--seed", "7").stdout, (self.dir / "out/report.html").read_text(), self.rows()
        self.assertEqual((self.replay(SMALL, "--seed", "7").stdout, (self.dir / "out/report.html").read_text(), self.rows()), first)
        self.replay(SMALL, "--seed", "8")
        self.assertNotEqual(self.rows(), first[2])
        both = int(first[2][0]["asked"]) + int(self.rows()[0]["asked"])
        self.replay(SMALL, "--seeds", "7..8")
        self.assertEqual(int(self.rows()[0]["asked"]), both)

    def test_a_longer_idle_time_trades_memory_for_waiting(self):
        self.replay("function,time,duration\nf,100,2\nf,0,2\n", "--idle", "10s,10m", "--seconds", "200", "--fn", "start=3000 memory=1024")
        self.assertEqual(self.summary("starts"), [2, 1])
        for figure, expected, delta in (("waited_s", (6, 3), 0.2), ("idle_instance_s", (26, 196), 2), ("idle_gib", (0.13, 0.98), 0.01)):
            for got, want in zip(self.summary(figure), expected):
                self.assertAlmostEqual(got, want, delta=delta, msg=figure)
        self.assertAlmostEqual(self.summary("last_to_this_waited_s")[0], 0.5, delta=0.03)

    def test_auto_unloads_a_snapshot_between_periodic_calls(self):
        calls = "".join(f"f,{600 * k},1\n" for k in range(10))
        self.replay("function,time,duration\n" + calls, "--idle", "60s,auto", "--fn", "snapshot=1 memory=1024")
        self.assertEqual(self.summary("snapshot_disk_reads")[0], 0)
        self.assertGreater(self.summary("snapshot_disk_reads")[1], 5)
        self.assertLess(self.summary("last_to_this_idle_gib")[0], 0.7)
        self.assertLess(self.summary("waited_s")[1], 8)  # A read takes 1.8 s, and most come in advance.

    def test_auto_keeps_no_cold_instance_once_there_is_a_snapshot(self):
        calls = "".join(f"f,{30 * k},1\n" for k in range(10))
        self.replay("function,time,duration\n" + calls, "--idle", "auto", "--fn", "snapshot=1")
        self.assertLess(self.summary("idle_instance_s")[0], 150)

    def test_a_node_forgets_its_oldest_snapshot_beyond_256(self):
        self.replay("seconds 3600\nnode cpu=512000 memory=262144\nfn first snapshot=1 idle=auto memory=64 start=100 burst=1 from=3000\n"
                    "fn more copies=300 snapshot=1 idle=auto memory=64 start=2000\n")
        self.assertAlmostEqual(float(self.rows()[0]["wait_p50_ms"]), 100, delta=4)  # a cold start
        self.assertEqual(float(self.rows("timeline")[-1]["idle_gib"]) // 1, 0)  # The leader has a plan for every snapshot.

    def test_a_cluster_that_is_too_small_misses_its_want(self):
        self.replay("seconds 60\nnode cpu=1000\nfn api calls=4 ms=500 timeout=5000 want=99\n", "--nodes", "1,8", code=1)
        small, large = self.rows()
        self.assertEqual((small["want"], large["want"]), ("MISSED", "met"))
        self.assertEqual(small["asked"], large["asked"])

    def test_a_backlog_keeps_the_cluster_at_work_until_it_is_preempted(self):
        self.replay("seconds 100\nnode cpu=2000 gpus=2\nfn low/job gpus=1 priority=1 start=0 backlog=5 ms=1000000 sigma=0\n"
                    "fn top/api cpu=2000 priority=9 start=0 burst=1 from=50 ms=50000 sigma=0 timeout=99000\n")
        self.assertAlmostEqual(self.summary("killed_cpu_s")[0], 100, delta=6)
        self.assertAlmostEqual(self.summary("cpu_at_work_pct")[0], 50, delta=3)
        self.assertEqual([row["namespace"] for row in self.rows("namespaces")], ["low", "top"])
        point = self.rows("timeline")[60]
        self.assertEqual([float(point[key]) for key in ("waiting", "instances", "cpus", "gpus")], [3, 2, 2, 2])

    def test_namespaces_show_their_weights_quotas_and_shares(self):
        self.replay("seconds 60\nnode cpu=8000\nset namespace.b.weight 5\nset namespace.c.cpu 1\nset namespace.c.memory 4Gi\n"
                    "fn a/job backlog=20 ms=500\nfn b/job backlog=20 ms=500\nfn c/job backlog=20 ms=500\n", "--set", "namespace.a.weight=2")
        rows = self.rows("namespaces")
        self.assertEqual([[row[key] for key in ("weight", "cpu_quota", "memory_quota", "gpu_quota")] for row in rows],
                         [["2", "", "", ""], ["5", "", "", ""], ["1", "1", "4Gi", ""]])
        for row, cpus in zip(rows, (2, 5, 1)):
            self.assertAlmostEqual(float(row["cpu_at_work_pct"]), 100 * cpus / 8, delta=3)

    def test_a_node_runs_only_so_many_starts_at_once(self):
        self.replay("seconds 30\nnode cpu=4000 starts=1\nfn f copies=3 start=2000 burst=1\n")
        self.assertAlmostEqual(self.summary("waited_s")[0], 2 + 4 + 6, delta=0.4)

    def test_a_burst_starts_instances_in_waves(self):
        self.replay("seconds 30\nnode cpu=100000 starts=2\nfn f burst=100 ms=10 warm=high\n", "--idle", "60s,auto")
        self.assertLess(max(self.summary("starts")), 20)
        self.assertEqual(self.summary("calls"), [100, 100])

    def test_actions_reach_the_core(self):
        self.replay("seconds 60\nnode count=2 cpu=4000\nfn f min=1\nat 10 deploy f\n")
        self.assertEqual(self.summary("starts"), [2])
        self.replay(SMALL + "at 0 break api\n", code=1)
        self.replay(SMALL + "at 0 drain n1\n", code=1)
        self.replay(SMALL + "at 0 drain n1\nat 5 uncordon n1\n")

    def test_a_failover_keeps_instances_and_durable_attempts(self):
        self.replay("seconds 60\nnode cpu=1000\nfn f backlog=1 ms=25000 sigma=0\nat 10 failover\n")
        self.assertEqual((self.summary("starts"), self.rows()[0]["done"]), ([1], "2"))
        self.replay("seconds 20\nnode cpu=1000\nfn f burst=1 from=1 ms=10000 sigma=0 want=100\nat 5 failover\n", code=1)

    def test_a_rollout_that_cannot_finish_does_not_stop_time_slices(self):
        self.replay("seconds 300\nnode cpu=2000\nfn old slots=3 max=1 backlog=18 ms=300 start=30000\nfn a backlog=5 max=1\n"
                    "fn b calls=0.1 from=150 want=70\nat 40 deploy old\n")

    def test_gpu_and_cpu_shares_do_not_evict_in_a_circle(self):
        load = ("node cpu=5000 memory=12000 gpus=4\nfn cpu cpu=500 backlog=16 ms=2000\nfn whole cpu=500 gpus=1 backlog=16 ms=2000\n"
                "fn part cpu=1000 share=250 backlog=16 ms=2000\n")
        self.replay(load, "--seconds", "100")
        starts = self.summary("starts")
        self.replay(load, "--seconds", "200")
        self.assertEqual(self.summary("starts"), starts)

    def test_a_namespace_does_not_evict_its_gpu_instances_in_a_circle(self):
        self.replay("seconds 200\nnode cpu=6000 memory=8000 gpus=4\nnode cpu=4000 memory=8000 gpus=4\n"
                    "fn a/small cpu=500 memory=250 gpus=1 backlog=22 ms=500 start=600\nfn b/cpu cpu=1000 memory=250 backlog=8 ms=1500\n"
                    "fn b/large cpu=1000 memory=3000 gpus=1 backlog=14 ms=8000 start=600\n")
        self.assertLess(self.summary("starts")[0], 25)

    def test_a_claim_on_a_quota_gets_its_turn_among_claims_on_a_node(self):
        self.replay("seconds 200\nnode cpu=2000\nset namespace.t.memory 4000Mi\nfn t/a cpu=2000 backlog=8\nfn t/b cpu=2000 backlog=8\n"
                    "fn t/large cpu=500 memory=4000 burst=1 from=30 want=100\n")

    def test_a_whole_node_job_is_not_passed_over_forever(self):
        self.replay("seconds 300\nnode cpu=4000\nset namespace.one.weight 4\nfn one/f copies=4 cpu=2000 backlog=8 start=700\n"
                    "fn two/f copies=3 cpu=1000 backlog=8 start=1100\nfn two/whole cpu=4000 burst=1 from=30 timeout=150000 want=100\n",
                    "--seeds", "1..5")

    def test_quota_is_freed_where_it_also_frees_a_node(self):
        self.replay("seconds 100\nnode count=2 cpu=2000\nset namespace.t.cpu 3\nfn t/small cpu=500 min=2 backlog=20\n"
                    "fn t/large cpu=2000 burst=1 from=10 timeout=30000 want=100\n", "--seeds", "1..10")

    def test_a_rollout_does_not_take_quota_that_was_freed_for_another(self):
        self.replay("seconds 60\nnode cpu=1000 gpus=1\nnode cpu=9000\nset namespace.t.cpu 5\nfn gpu gpus=1 backlog=2 start=10000\n"
                    "fn t/rolling max=4 backlog=15\nfn t/gpu gpus=1 backlog=2 from=15\nat 10 deploy t/rolling\nat 20 deploy t/rolling\n")
        self.assertLess(self.summary("starts")[0], 25)

    def test_an_overdue_claim_keeps_its_quota_from_smaller_functions(self):
        self.replay("seconds 200\nnode cpu=3000 gpus=3\nnode cpu=4000\nset namespace.t.cpu 4\nfn t/f copies=7 gpus=1 backlog=8 start=700\n"
                    "fn t/large cpu=4000 burst=1 from=30 timeout=100000 want=100\n", "--seeds", "1..5")

    def test_reclaim_after_does_not_let_larger_functions_pass_an_overdue_claim(self):
        self.replay("seconds 200\nnode cpu=2000 memory=4000\nset placement.reclaim_after 4s\nfn a/f cpu=2000 backlog=9 ms=8000 sigma=0.3\n"
                    "fn b/f cpu=2000 backlog=9 ms=8000 sigma=0.3\nfn c/idle cpu=10 min=1\n"
                    "fn c/f cpu=500 burst=1 from=30 timeout=100000 want=100\n", "--seeds", "1..5")

    def test_a_time_slice_outlasts_a_failover(self):
        self.replay("seconds 90\nnode cpu=1000\nfn a backlog=2 start=10000\nfn b backlog=2 from=20\nat 15 failover\n")
        self.assertEqual(self.summary("starts"), [1])

    def test_a_setting_takes_effect_at_its_second(self):
        self.replay("seconds 60\nnode cpu=1000\nfn f backlog=1 ms=10000 sigma=0\nat 25 set work.hold test\n")
        self.assertEqual(self.rows()[0]["done"], "3")

    def test_settings_take_effect_or_are_reported(self):
        jobs = "seconds 20\nnode cpu=1000\nfn f backlog=1 ms=100\n"
        self.assertIn("input:4: warning: this build has no setting no.such;", self.replay(jobs + "set no.such 1\n").stderr)
        self.assertNotEqual(self.rows()[0]["done"], "0")
        self.replay(jobs, "--set", "work.hold=test")
        self.assertEqual(self.rows()[0]["done"], "0")
        self.assertIn("input:4: placement.policy: ", self.replay(jobs + "set placement.policy none\n", code=2).stderr)

    def test_timers_of_a_trace_become_schedules(self):
        (self.dir / "memory.csv").write_text("HashFunction,HashApp,AverageAllocatedMb\nweb,a,2048\n")
        trace = "HashApp,HashFunction,Trigger,1,2,3,4\na,often,timer,6,5,7,6\na,once,timer,0,0,1,0\na,web,http,9,0,0,0\n"
        self.replay(trace, "--seconds", "235")
        self.assertEqual([row["done"] for row in self.rows()], ["24", "1", "9"])
        self.assertEqual(self.summary("calls"), [9])
        self.assertGreater(float(self.rows()[2]["idle_gib"]), 0.5)
        self.replay(trace, "--timers", "calls", "--seconds", "300")
        self.assertEqual(self.summary("calls"), [34])

    def test_the_rows_of_a_functions_triggers_are_added(self):
        self.replay("HashApp,HashFunction,Trigger,1,2\na,f,http,3,0\na,f,timer,1,1\n", "--seconds", "200")
        self.assertEqual(self.summary("calls"), [5])

    def test_a_share_of_1000_is_a_whole_gpu(self):
        whole = "seconds 20\nnode cpu=4000 gpus=2\nfn f gpus=1 backlog=5"
        self.assertEqual(self.replay(whole + " share=1000").stdout, self.replay(whole).stdout)

    def test_a_function_that_never_runs_shows_in_the_summary(self):
        self.replay(SMALL + "fn huge cpu=8000 backlog=1\nfn unused\n")
        self.assertEqual(self.summary("functions_starved"), [1])

    def columns(self, *keys: str) -> list[list[float]]:
        return [[float(row[key]) for key in keys] for row in self.rows()]

    def test_a_parent_waits_for_each_callee_in_turn(self) -> None:
        for options in ("durable=0", "durable=1", "server=1", "server=1 durable=1"):
            with self.subTest(options):
                self.replay("seconds 20\nnode cpu=16000\nfn t/root ms=2000 burst=1 from=1 callees=wide,unused,default/last\n"
                            "fn t/wide fan=4 ms=3000\nfn last ms=4000\nfn t/unused fan=0\n", "--fn", "sigma=0 start=0 " + options)
                self.assertEqual(self.columns("asked", "done", "cpus"), [[1, 1, 0.1], [4, 4, 0.6], [1, 1, 0.2], [0, 0, 0]])
                for row, wait_ms in zip(self.rows(), (9000, 0, 0)):
                    self.assertAlmostEqual(float(row["wait_p99_ms"]), wait_ms, delta=300)
                self.assertEqual(float(self.rows("timeline")[40]["cpus"]), 4)

    def test_children_wait_from_their_own_arrival(self) -> None:
        for durable in (0, 1):
            self.replay(f"seconds 30\nnode cpu=4000\nfn root ms=9000 burst=1 callees=leaf\nfn leaf fan=3 max=1 durable={durable}\n",
                        "--fn", "sigma=0 start=0")
            self.assertAlmostEqual(float(self.rows()[1]["wait_p99_ms"]), 2000, delta=150)
            self.assertAlmostEqual(float(self.rows()[1]["waited_s"]), 0 + 1 + 2, delta=0.3)

    def test_equal_parents_have_children_of_different_lengths(self) -> None:
        self.replay("seconds 60\nnode cpu=8000\nfn root sigma=0 ms=1 calls=2 callees=leaf\nfn leaf sigma=1\n", "--fn", "start=0 min=1 slots=50")
        p50, p99 = self.columns("wait_p50_ms", "wait_p99_ms")[0]
        self.assertGreater(p99, 3 * p50)

    def test_a_parent_lends_its_cpu_and_a_server_does_not(self) -> None:
        load = "seconds 20\nnode cpu=1000\nfn leaf\nfn root burst=1 callees=leaf want=100"
        self.replay(load)
        self.replay(load + " server=1", code=1)

    def test_a_tree_that_does_not_fit_counts_a_deadlock(self) -> None:
        self.replay("seconds 30\nnode cpu=4000 gpus=1\nfn root gpus=1 burst=1 callees=leaf\nfn leaf gpus=1\n")
        self.assertEqual(self.columns("failed", "deadlocks"), [[1, 1], [1, 0]])

    def test_a_parent_fails_with_its_child(self) -> None:
        for durable in (0, 1):
            self.replay(f"seconds 50\nnode cpu=4000\nfn root burst=1 callees=leaf\nfn leaf ms=9000 sigma=0 limit=1 durable={durable}\n")
            self.assertEqual(self.columns("asked", "failed"), [[1, 1], [1, 1]])

    def test_the_last_timeout_of_a_parent_cancels_its_children(self) -> None:
        for durable, children in ((0, 6), (1, 2)):  # A retry repeats its calls, and finds its spawns again.
            self.replay("seconds 90\nnode cpu=4000\nfn root backlog=1 to=1 limit=5 callees=leaf\n"
                        f"fn leaf ms=900000 fan=2 durable={durable}\n", "--fn", "sigma=0 start=0")
            self.assertEqual(self.columns("asked", "failed", "timeouts"), [[1, 1, 3], [children, children, 0]])
            self.assertEqual([float(self.rows("timeline")[-1][key]) for key in ("waiting", "cpus")], [0, 0])

    def test_a_parent_keeps_its_spawns_across_a_failover(self) -> None:
        self.replay("seconds 30\nnode cpu=4000\nfn root backlog=1 to=1 ms=10000 callees=leaf\nfn leaf ms=5000 fan=2 durable=1\nat 8 failover\n",
                    "--fn", "sigma=0 start=0")
        self.assertEqual(self.columns("asked", "done"), [[1, 1], [2, 2]])
        self.assertAlmostEqual(float(self.rows()[0]["wait_p99_ms"]), 15000, delta=500)

    def test_callees_at_their_limits(self) -> None:
        self.replay(SMALL + chain(8), "--fn", "cpu=100 ms=10 want_done=1")
        self.replay(SMALL + star(16), "--fn", "cpu=100 ms=10 want_done=1")
        self.assertIn("--fn: callees= cannot be overridden", self.replay(SMALL, "--fn", "callees=api", code=2).stderr)

    def test_each_want_has_its_boundary_and_names_its_figure(self) -> None:
        load = "seconds 20\nnode cpu=1000\nfn f burst=5 start=0 sigma=0 timeout=3500 "
        for key, met, missed in (("want", 60, 61), ("want_done", 3, 4), ("want_failed", 2, 1), ("want_starts", 1, 0),
                                 ("want_p50", 2200, 1800), ("want_p99", 3500, 3499)):
            with self.subTest(key):
                self.replay(f"{load}{key}={met}", "--seeds", "1..2")
                self.assertEqual(self.rows()[0]["want"], "met")
                self.assertIn(f"input:3: f misses {key}={missed} with ", self.replay(f"{load}{key}={missed}", "--seeds", "1..2", code=1).stderr)
        self.replay(SMALL + "fn huge cpu=8000 backlog=1 want_p99=1000\n", code=1)

    def machines(self):
        """The machines of the pools, ready or booting, by the second at which a part of the run ends."""
        return {float(row["until_s"]): float(row["machines"]) + float(row["booting"]) for row in self.rows("timeline")}

    def test_a_pool_follows_a_daily_curve_and_no_call_waits_for_a_machine(self):
        self.replay(pathlib.Path(__file__).with_name("daily_curve.load").read_text())
        self.assertEqual(self.summary("calls_waited_for_machine"), [0])
        self.assertLess(self.summary("node_hours")[0], 1.9 * self.summary("node_hours_floor")[0])
        self.assertGreater(max(self.machines().values()), 2 * self.machines()[2400])
        self.assertIn("Machines of pools", (self.dir / "out/report.html").read_text())

    def test_a_burst_waits_for_the_boot_and_the_pool_returns_to_zero(self):
        self.replay("seconds 480\npool cpu cpu=4000 boot=30\nfn api burst=100 from=20 ms=500 sigma=0 idle=1m timeout=100000 want=100\n")
        self.assertEqual(self.summary("calls_waited_for_machine"), [100])
        self.assertLessEqual(self.summary("machines_added")[0], 2)  # An instance for each call would fill 25.
        self.assertEqual([self.machines()[second] for second in (18, 40, 300, 480)], [0, 1, 0, 0])

    def test_a_fixed_idle_keeps_the_machine(self):
        self.replay("seconds 480\npool cpu cpu=4000 boot=30\nfn api burst=100 from=20 ms=500 sigma=0 idle=1h timeout=100000 want=100\n")
        self.assertEqual([self.machines()[second] for second in (18, 40, 300, 480)], [0, 1, 1, 1])

    def test_gpu_machines_come_only_for_gpu_work(self):
        pools = "seconds 600\npool gpu cpu=8000 gpus=2 boot=20\npool cpu cpu=4000 max=2 boot=20\nfn batch backlog=30 ms=600000 sigma=0\n"
        for load, machines in (("", 2), ("fn llm gpus=1 min=3", 4), ("fn a gpus=1 share=300 min=4\nfn b gpus=1 share=300 min=1", 4)):
            with self.subTest(load):
                self.replay(pools + load)
                self.assertEqual(self.summary("machines_added"), [machines])
                self.assertEqual(self.machines()[600], machines)

    def test_a_cpu_backlog_does_not_hold_a_gpu_machine(self):
        self.replay("seconds 1200\npool gpu cpu=8000 gpus=1 boot=20\npool cpu cpu=4000 max=1 boot=20\nfn batch backlog=30 ms=30000 sigma=0\n"
                    "fn llm gpus=1 calls=0.5 to=200\n")
        self.assertGreater(self.machines()[150], 1)
        self.assertEqual(self.machines()[1200], 1)

    def test_a_new_leader_keeps_the_size_of_a_pool(self):
        self.replay("seconds 1200\nnode cpu=4000\npool cpu count=3 cpu=4000 boot=30\nfn big cpu=3000 min=4\n"
                    "fn jobs backlog=4 ms=20000\nat 300 failover\nat 305 failover\nat 700 failover\n")
        self.assertEqual(set(self.machines().values()), {3})
        self.assertEqual(self.summary("machines_added"), [0])

    def test_files_as_people_save_them(self):
        plain = self.replay(SMALL).stdout
        edited = SMALL.replace(" ", "\t").replace("\n", " # é\r\n\r\n").rstrip()
        for content in (edited.encode("utf-8-sig"), edited.encode("utf-16"), SMALL.replace("\n", "\r")):
            self.assertEqual(self.replay(content).stdout, plain)
        plain = self.replay("function,time,duration\nf,0,1.5\n").stdout
        self.assertEqual(self.replay('"Time";"Function";"Duration"\r\n0;"f";1,5\r\n;;\r\n').stdout, plain)

    def test_traces_as_people_save_them(self) -> None:
        plain = self.replay("function,time,duration\nresizeimage,0,1.5\nshop/mail,2.25,1\nresizeimage,3,1\n").stdout
        tabs = "function\ttime\tduration\r\nResizeImage\t0\t1.5\r\nShop/Mail\t2.25\t1\r\nDefault/resizeImage\t3\t1\r\n"
        dated = ('Request ID,function,time,duration\n"a ""b"", c",ResizeImage,2027-01-31T08:30:00Z,1.5\n'
                 ",shop/mail,2027-01-31 08:30:02.250,1\n,ResizeImage,2027-01-31T09:30:03+01:00,1\n")
        indexed = "".join(f"\t\t{line}\n" for line in tabs.replace("time", '"Time"').splitlines())
        for content in (tabs.encode("utf-8-sig"), tabs.encode("utf-16"), indexed, dated, "sep=;\n" + dated.replace(",", ";").replace(".", ",")):
            with self.subTest(content):
                self.assertEqual(self.replay(content).stdout, plain)

    def test_names_in_utf16_are_those_of_utf8(self) -> None:
        trace = "function,time,duration\n図,0,1\n表,0,2\n"
        self.assertEqual(self.replay(trace.encode("utf-16")).stdout, self.replay(trace).stdout)

    def test_names_of_a_trace_stay_apart(self) -> None:
        names = ("GET /users", "get users", "get-users", "図", "表", "_", "x" * 63, "x" * 64, "x" * 65, "default/" + "y" * 63)
        self.replay("function,time,duration\n" + "".join(f"{name},0,1\n" for name in (*names, "get /Users")))
        rows = self.rows()
        self.assertEqual([row["asked"] for row in rows], ["2"] + ["1"] * (len(names) - 1))
        self.assertRegex(rows[0]["function"], "^get-users-[0-9a-f]{8}$")
        self.assertEqual([rows[i]["function"] for i in (2, 6, 9)], ["get-users", "x" * 63, "y" * 63])

    def test_a_workload_file_may_name_columns(self) -> None:
        self.replay("fn\ttime\tcalls=1\t# function\ttime\tduration\n" + SMALL)

    def test_errors_name_the_file_and_line(self):
        for content, said in (
            (SMALL + "fn g cals=1\n", "input:4: unknown key 'cals'; did you mean calls?"),
            (SMALL + "fn g cpu=1.5\n", "input:4: cpu (thousandths of a CPU): '1.5'"),
            (SMALL + "fn api\n", "input:4: function api is already defined at input:3"),
            (SMALL + "fn g min=5 max=2\n", "input:4: g: scaling."),
            (SMALL + "at 5 deploy g\n", "input:4: no fn line defines"),
            (SMALL + "fn t/g callees=api\n", "input:4: callees: no fn line defines the function 't/api'"),
            (SMALL + "fn g callees=api,default/api\n", "input:4: callees: api is named twice"),
            (SMALL + "fn g callees=api,\n", "input:4: callees: write names between commas"),
            (SMALL + "fn g callees=\n", "input:4: callees: write names between commas"),
            (SMALL + "fn g callees=[api]\n", "input:4: callees: the function's name"),
            (SMALL + "fn g callees=" + "api," * 128, "input:4: callees: write names between commas, in 1 to 511 bytes"),
            (SMALL + "fn g callees=h\nfn h callees=g\n", "input:4: callees: the calls of g lead into a cycle"),
            (SMALL + chain(9), "input:4: callees: the calls of c0 lead into a cycle, or nest more than 8 deep"),
            (SMALL + star(17), "input:4: callees: more than 16 functions"),
            (SMALL + "fn g fan=1001\n", "input:4: fan (children of each parent): '1001'"),
            (SMALL + "at 5 drain n9\n", "input:4: "),
            (SMALL + "node count=10000 cpu=1000\n", "input:4: more than 10000 nodes"),
            (SMALL + "pool p cpu=1000 min=3 max=2\n", "input:4: count= and min= must not exceed max="),
            (SMALL + "pool p cpu=1000\npool p cpu=1000\n", "input:5: pool p is already defined at input:4"),
            (SMALL + "pool p cpu=1000 max=5000\n", "input:4: "),
            (SMALL + "".join(f"pool p{k} cpu=1000\n" for k in range(17)), "input:20: more than 16 pools"),
            (SMALL + "fn g copies=10000\n", "input:4: more than 10000 functions"),
            ("function,time,duration\r\nf,1,1\r\nf,2\r\n", "input:3: the row has 2 columns"),
            ("function\ttime\nf\t1\n", "input:1: not the header of an invocation trace"),
            ("function time duration\nf 1 1\n", "between commas, semicolons or tabs"),
            ("function\ttime\tduration\nf\t1,204\t1\n", "input:2: time: '1,204' is not a plain number"),
            ("function\ttime\tduration\n\t1\t1\n", "input:2: function is empty"),
            ("function,time,duration\nf,01/02/2027 08:30,1\n", 'input:2: time: "01/02/2027 08:30" is not a time such as'),
            ("function,time,duration\nf,1,1\nf,2027-01-31T08:30Z,1\n", "input:3: the trace spans more than"),
            ("function,time,duration\nf,1,1\nTotal,1,1\n", "input:3: delete the row of totals"),
            ('function,time,duration\n"f\ng",1,1\n', "input:2: the row has 1 columns, and the header 3; a quoted cell must end"),
            ("function,time,duration\n\ud800,1,1\n".encode("utf-16", "surrogatepass"), "input: not a text file"),
            ('function,time,duration\nf,1,"1\n"\n', "input:2: the row has 3 columns, and the header 3; a quoted cell must end"),
            ("sep=;\n", "input:1: the trace has no header"),
            (b"\x1f\x8b\x08\0", "input:1: not a text file"),
            ("", "input: no function"),
        ):
            with self.subTest(said):
                self.assertIn(said, self.replay(content, code=2).stderr)

    def test_the_manuals_pipeline_meets_its_wants(self) -> None:
        self.replay(textwrap.dedent(re.findall(r"## Nested calls\n\n((?:    .*\n)+)", MANUAL.read_text())[0]))
        self.assertEqual(self.columns("done"), [[20], [200], [20]])

    def test_the_manuals_example_gives_a_page_that_loads_nothing(self):
        example = re.search(r"`shop.load`:\n\n((?:    .*\n)+)", MANUAL.read_text())
        self.replay(textwrap.dedent(example[1]), "--nodes", "8")
        page = (self.dir / "out/report.html").read_text()
        self.assertEqual(page.count("<svg"), 5)
        self.assertIn("shop/mail", page)
        self.assertNotRegex(page, r"src=|href=|url\(|\bnan\b|\binf\b")


if __name__ == "__main__":
    unittest.main()
