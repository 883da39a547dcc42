"""The runner of tests/run.sh on small samples: each of its guards is seen to fail."""

import contextlib
import io
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import unittest
from unittest import mock
from xml.etree import ElementTree

import presets
import session
import skips
import tiers
import tree
from tiers import Test

TIERS = tiers.parse("""
[quick]
about = ""
release = ["@unit", "!slow_*"]
[ci]
about = ""
release = ["@unit", "@component+sandbox"]
asan = ["e2e_web"]
[vm]
about = ""
directories = ["agent/cell"]
release = ["vm"]
[chaos]
about = ""
directories = ["scheduler", "agent"]
[rest]
about = ""
rest = true
release = ["*"]
""")
WEB = Test("e2e_web", ("e2e", "sandbox"))
TESTS = [Test("arena", ("unit",)), Test("slow_one", ("unit",)), Test("cell", ("component", "sandbox")), WEB, Test("vm")]


class Tiers(unittest.TestCase):
    def problems(self, tests=TESTS):
        return list(tiers.problems(TIERS, {"release": tests, "asan": tests}))

    def test_a_test_belongs_to_the_first_tier_that_selects_it(self):
        self.assertEqual([tiers.tier_of(TIERS, "release", test).name for test in TESTS], ["quick", "ci", "ci", "rest", "vm"])
        self.assertEqual(self.problems(), [])

    def test_a_test_without_a_tier_is_refused_though_the_rest_would_run_it(self):
        self.assertEqual(self.problems([*TESTS, Test("e2e_new", ("e2e", "sandbox"))]), ["tests/tiers.toml: the test e2e_new has no tier"])

    def test_a_pattern_that_matches_nothing_is_refused(self):
        self.assertEqual(self.problems(TESTS[:-1]), ["tests/tiers.toml: [vm]: vm matches no test of the preset release"])

    def test_an_unknown_key_is_named(self):
        with self.assertRaisesRegex(SystemExit, r"\[quick\].*relaese"):
            tiers.parse('[quick]\nabout = ""\nrelaese = []\n')


class Suites(unittest.TestCase):
    FILES = {"agent/cell/plan.c": "1", "scheduler/main.c": "2", "cli/main.c": "3"}

    def chosen(self, *paths):
        return {tree.choose_suite(TIERS, {**self.FILES, "a.c": str(n)}, paths)[0].name for n in range(10, 30)}

    def test_a_change_picks_the_suite_of_the_nearest_directory(self):
        self.assertEqual(self.chosen("agent/cell/sentry/new.c"), {"vm"})
        self.assertEqual(self.chosen("agent/cell.c", "scheduler/new.c"), {"chaos"})
        self.assertEqual(self.chosen("agent/cell/plan.c", "scheduler/new.c"), {"vm", "chaos"})

    def test_each_directory_of_the_product_needs_a_suite(self):
        self.assertEqual(list(tiers.directory_problems(TIERS, self.FILES, lambda name: name != "agent")),
                         ["tests/tiers.toml: [chaos]: there is no directory agent", "tests/tiers.toml: the directory cli has no heavy suite"])

    def test_an_unknown_base_is_named(self):
        with mock.patch.dict(os.environ, SKEP_BASE="no-such-commit"), self.assertRaisesRegex(SystemExit, "SKEP_BASE=no-such-commit"):
            tree.changed_paths()

    def test_other_changes_give_each_suite_its_turn(self):
        self.assertEqual(self.chosen("cli/main.c"), {"vm", "chaos"})

    def test_the_seed_follows_the_content_and_not_the_order(self):
        self.assertEqual(tree.seed(self.FILES), tree.seed(dict(reversed(self.FILES.items()))))
        self.assertNotEqual(tree.seed(self.FILES), tree.seed({**self.FILES, "cli/main.c": "4"}))


class Skips(unittest.TestCase):
    LOG = [
        "1/3 Test: cells_test\n", "[  SKIPPED ] needs_kvm\n", "[  SKIPPED ] 1 test(s), listed below:\n", "[  SKIPPED ] needs_kvm\n",
        "2/3 Test: cluster_test\n", "test_failover (cluster.Failover.test_failover) ... skipped 'no root'\n", "OK (skipped=1)\n",
        "3/3 Test: quiet_test\n", "OK (skipped=2)\n",
    ]

    def results(self, rows, name="cells_test", status="run"):
        with tempfile.NamedTemporaryFile("w", encoding="utf-8") as f:
            f.write(rows)
            f.flush()
            report = ElementTree.fromstring(f'<testsuite><testcase name="{name}" status="{status}" time="0.2"/></testsuite>')
            return presets.read_results("".join(self.LOG[:4]), report, skips.read_allowed(f.name))

    def test_skips_are_seen(self):
        self.assertEqual(skips.skipped_cases(self.LOG), ["cells_test:needs_kvm", "cluster_test:test_failover", "quiet_test:*"])

    def test_a_skip_needs_a_reason_that_holds_here(self):
        self.assertTrue(self.results("").failed)
        self.assertEqual(self.results("cells_test:needs_* | true | no KVM\n"), presets.Results({"cells_test": 1}, {}, ["cells_test:needs_kvm"]))
        self.assertTrue(self.results("cells_test:needs_* | false | no KVM\n").failed)
        self.assertRaises(SystemExit, self.results, "cells_test:needs_*\n")

    def test_a_test_that_does_not_run_is_a_skip(self):
        row = "cells_test:* | true | no KVM\n"
        self.assertTrue(self.results(row, "other_test", "notrun").failed)
        self.assertTrue(self.results(row, "other_test", "disabled").failed)
        self.assertFalse(self.results(row, "cells_test", "notrun").failed)

    def test_a_failure_keeps_its_output(self):
        self.assertIn("needs_kvm", self.results("", "cells_test", "fail").failed["cells_test"])


class Retries(unittest.TestCase):
    def summary(self, test=WEB, output="timed out", retries=True, second_passes=True):
        """The exit status and the last lines of a run in which the test fails at first."""
        first = presets.Results(failed={test.name: output})
        second = presets.Results(passed={test.name: 1}) if second_passes else presets.Results(failed={test.name: output})
        printed = io.StringIO()
        with mock.patch("presets.run_tests", side_effect=[first, second]), contextlib.redirect_stdout(printed):
            run = session.Session(TIERS, retries=retries, only=None)
            run.test("asan", [test])
            return run.finish(), [line for line in printed.getvalue().splitlines() if "SKEP_NEW_SEED" not in line][-2:]

    def test_a_theme_that_passes_alone_is_named_as_flaky(self):
        self.assertEqual(self.summary(), (0, ["FLAKY: e2e_web (asan)", "1 passed, 0 failed, 0 skipped"]))

    def test_a_theme_that_fails_twice_fails(self):
        self.assertEqual(self.summary(second_passes=False), (1, ["FAILED: e2e_web (asan)", "0 passed, 1 failed, 0 skipped"]))

    def test_only_ci_retries_and_only_themes(self):
        self.assertEqual(self.summary(retries=False)[0], 1)
        self.assertEqual(self.summary(test=TESTS[0])[0], 1)

    def test_a_possible_fault_of_the_product_is_never_retried(self):
        for output in ("ERROR: AddressSanitizer", "calls.c:7: check failed: x", "a.c:1:2: runtime error: overflow", "event=fatal"):
            self.assertEqual(self.summary(output=output)[0], 1, output)
        self.assertEqual(self.summary(test=Test("e2e_durable", ("e2e",)))[0], 1)


class EmptyTiers(unittest.TestCase):
    def passes(self, only):
        with mock.patch("presets.tests_of", return_value=TESTS[:-1]), contextlib.redirect_stdout(io.StringIO()):
            return session.Session(TIERS, retries=False, only=only).run_tiers([TIERS["vm"]])

    def test_a_tier_whose_tests_are_missing_fails(self):
        self.assertFalse(self.passes(only=None))

    def test_only_may_leave_a_tier_empty(self):
        self.assertTrue(self.passes(only="arena"))


class SharedRuns(unittest.TestCase):
    def test_tiers_that_run_together_share_one_ctest_in_each_preset(self):
        with mock.patch("presets.tests_of", return_value=TESTS), mock.patch("presets.build", return_value=True), \
                mock.patch("presets.building_ahead") as ahead, mock.patch("machine.has_sandboxes", return_value=True), \
                mock.patch("presets.run_tests", return_value=presets.Results()) as run, contextlib.redirect_stdout(io.StringIO()):
            session.Session(TIERS, retries=False, only=None).run_tiers([TIERS["ci"], TIERS["vm"]])
        self.assertEqual([(preset, [test.name for test in tests]) for (preset, tests), _ in run.call_args_list],
                         [("release", ["slow_one", "cell", "vm"]), ("asan", ["e2e_web"])])
        ahead.assert_called_once_with("asan")

    def test_a_test_with_several_processors_starts_before_its_equals(self):
        self.assertGreater(Test("escape", timeout_s=900, processors=2).cost(), Test("e2e_web", timeout_s=900).cost())


class Containers(unittest.TestCase):
    def split(self, ci=False, proc=True):
        """The tests that run without namespaces, and the lines for the others."""
        run = session.Session(TIERS, retries=ci, only=None)
        with mock.patch("machine.has_sandboxes", return_value=False), mock.patch("machine.has_proc", return_value=proc):
            return [test.name for test in run.runnable("release", [Test("vault", ("unit", "sandbox")), Test("arena"), WEB])], run.skipped

    def test_what_needs_namespaces_is_named_and_the_rest_runs(self):
        self.assertEqual(self.split(), (["vault", "arena"], ["e2e_web (release): needs namespaces"]))

    def test_ci_leaves_out_nothing(self):
        self.assertEqual(self.split(ci=True), (["vault", "arena", "e2e_web"], []))

    def test_without_proc_only_programs_run_that_do_not_name_it(self):
        with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
            os.makedirs("build/release/tests")
            pathlib.Path("build/release/tests/vault").write_bytes(b"\0/proc/self/fd\0")
            pathlib.Path("build/release/tests/arena").write_bytes(b"\0process\0")
            self.assertEqual(self.split(proc=False), (["arena"], ["vault (release): may need /proc", "e2e_web (release): may need /proc"]))


class Interrupts(unittest.TestCase):
    """Ctrl-C, as a terminal sends it: SIGINT to the whole process group."""

    def setUp(self):
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        self.root = pathlib.Path(scratch.name)
        (self.root / "tests").symlink_to(pathlib.Path("..").resolve())
        (self.root / "build").mkdir()

    def interrupt(self, program, script, call):
        """Runs the Python code `call` with a fake of the program, and interrupts it when the fake writes "ready ...". Returns those words."""
        (self.root / program).write_text(f"#!/bin/bash\n{script}\n")
        (self.root / program).chmod(0o755)
        env = {**os.environ, "PATH": f"{self.root}:{os.environ['PATH']}", "PYTHONPATH": os.getcwd(), "SKEP_SETTLE_SECONDS": "0.2"}
        with subprocess.Popen([sys.executable, "-Buc", call], cwd=self.root, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              start_new_session=True, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as run:
            words = next(line for line in run.stdout if line.startswith("ready")).split()[1:]
            os.killpg(run.pid, signal.SIGINT)
            run.communicate()
        self.assertNotEqual(run.returncode, 0)
        return words

    def test_daemons_and_temporary_files_are_removed(self):
        daemon, directory = self.interrupt("ctest", 'setsid sleep 60 >/dev/null 2>&1 & exec bash -c "echo ready $! $TMPDIR; exec sleep 60"',
                                           "import presets; presets.run_tests('release', [])")
        self.assertFalse(os.path.exists(f"/proc/{daemon}"))
        self.assertFalse(os.path.exists(directory))

    def test_the_user_gets_the_build_directory_back(self):
        self.interrupt("sudo", '[ "$1" != chown ] || exec touch chowned; echo ready; exec sleep 60', "import main; raise SystemExit(main.run_as_root())")
        self.assertTrue((self.root / "chowned").exists())


class Leftovers(unittest.TestCase):
    def contained(self, script):
        command = [sys.executable, "contained.py", "bash", "-c", script]
        env = {**os.environ, "SKEP_SETTLE_SECONDS": "0.2", "CI": ""}  # the mounts of other tests are not these commands'
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    def test_clean_commands_pass_and_keep_their_status(self):
        self.assertEqual(self.contained("true").returncode, 0)
        self.assertEqual(self.contained("exit 7").returncode, 7)

    def test_leftovers_are_named(self):
        done = self.contained("touch $TMPDIR/forgotten")
        self.assertEqual(done.returncode, 1)
        self.assertIn("forgotten", done.stderr)
        done = self.contained("(setsid sleep 1000 >/dev/null 2>&1 </dev/null &)")
        self.assertEqual(done.returncode, 1)
        self.assertIn("sleep 1000", done.stderr)
