"""The runner of tests/run.sh on small samples: each of its guards is seen to fail."""

import contextlib
import io
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from unittest import mock
from xml.etree import ElementTree

import presets
import record
import session
import skips
import tiers
import tree
from tiers import Test

TIERS, _ = tiers.parse("""
[quick]
about = ""
release = ["@unit", "!slow_*"]
[ci]
about = ""
release = ["@unit", "@component+sandbox"]
asan = ["e2e_web"]
[platforms.vm]
about = ""
release = ["vm"]
[full]
about = ""
release = ["e2e_*"]
[search]
about = ""
release = ["arena"]
""")
WEB = Test("e2e_web", ("e2e", "sandbox"))
TESTS = [Test("arena", ("unit",)), Test("slow_one", ("unit",)), Test("cell", ("component", "sandbox")), WEB, Test("vm")]


def new_session(retries=False, only=()):
    """A session whose record stays empty."""
    empty = mock.create_autospec(record.Record, instance=True, seconds={}, tree=mock.Mock())
    empty.find_pass.return_value = None
    empty.find.return_value = None
    empty.tree.edited_files.return_value = []
    return session.Session(TIERS, empty, retries=retries, selection=tiers.Selection(only))


class Tiers(unittest.TestCase):
    def problems(self, tests=TESTS):
        return list(tiers.problems(TIERS, {"release": tests, "asan": tests}))

    def test_a_test_belongs_to_the_first_tier_that_selects_it(self):
        self.assertEqual([tiers.tier_of(TIERS, "release", test).name for test in TESTS], ["quick", "ci", "ci", "full", "vm"])
        self.assertEqual(self.problems(), [])

    def test_the_search_takes_tests_of_any_tier(self):
        self.assertEqual(tiers.members(TIERS, TIERS["search"], "release", TESTS), TESTS[:1])

    def test_a_test_without_a_tier_is_refused(self):
        self.assertEqual(self.problems([*TESTS, Test("new")]), ["tests/tiers.toml: the test new has no tier"])

    def test_a_pattern_that_matches_nothing_is_refused(self):
        self.assertEqual(self.problems(TESTS[:-1]), ["tests/tiers.toml: [vm]: vm matches no test of the preset release"])

    def test_an_unknown_key_is_named(self):
        with self.assertRaisesRegex(SystemExit, r"\[quick\].*relaese"):
            tiers.parse('[quick]\nabout = ""\nrelaese = []\n')

    def test_a_missing_test_or_page_is_refused(self):
        self.assertEqual(list(tiers.page_problems({"arena": ["*.md", "b.md"], "gone": ["a.md"]}, TESTS, ["a.md"])),
                         ["tests/tiers.toml: [pages]: there is no b.md", "tests/tiers.toml: [pages]: there is no test gone"])

    def test_examples_and_notes_beside_code_are_no_pages(self):
        self.assertEqual([tree.is_page(path) for path in ("CHANGELOG.md", "docs/README.md", "docs/examples/hello/README.md", "a/README.md", "docs/site.css")],
                         [True, True, False, False, False])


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
            run = new_session(retries=retries)
            run.test("asan", [test])
            return run.finish(), printed.getvalue().splitlines()[-3:-1]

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
            run = new_session(only=only)
            run.run_tier(TIERS["vm"])
        return not run.failed

    def test_a_tier_whose_tests_are_missing_fails(self):
        self.assertFalse(self.passes(only=()))

    def test_only_may_leave_a_tier_empty(self):
        self.assertTrue(self.passes(only=["arena"]))


class Order(unittest.TestCase):
    def test_the_sanitized_build_goes_ahead_beside_the_tests_of_the_release_build(self):
        with mock.patch("presets.tests_of", return_value=TESTS), mock.patch("presets.build", return_value=True), \
                mock.patch("presets.building_ahead") as ahead, mock.patch("machine.has_sandboxes", return_value=True), \
                mock.patch("presets.run_tests", return_value=presets.Results()) as run, contextlib.redirect_stdout(io.StringIO()):
            new_session().run_tier(TIERS["ci"])
        self.assertEqual([(preset, [test.name for test in tests]) for (preset, tests, *_), _ in run.call_args_list],
                         [("release", ["slow_one", "cell"]), ("asan", ["e2e_web"])])
        ahead.assert_called_once_with("asan")

    def test_a_test_with_several_processors_starts_before_its_equals(self):
        self.assertGreater(Test("escape", timeout_s=900, processors=2).cost(), Test("e2e_web", timeout_s=900).cost())


class Containers(unittest.TestCase):
    def split(self, ci=False, proc=True):
        """The tests that run without namespaces, and the lines for the others."""
        run = new_session(retries=ci)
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
                                           "import presets; presets.run_tests('release', [], {}, print)")
        self.assertFalse(os.path.exists(f"/proc/{daemon}"))
        self.assertFalse(os.path.exists(directory))

    def test_the_user_gets_the_build_directory_back(self):
        self.interrupt("sudo", '[ "$1" != chown ] || exec touch chowned; echo ready; exec sleep 60', "import main; raise SystemExit(main.run_as_root())")
        self.assertTrue((self.root / "chowned").exists())


class Project(unittest.TestCase):
    """The whole runner, with the real CMake and ctest, in a project whose checks are shell scripts in build/.
    The tier quick has the command `style` and the tests a, b and c, which run in that order. The tier ci has d, and full has e2e_e and e2e_f.
    The tier platforms has the parts one and two."""

    ALL = ["style", "a", "b", "c"]
    FULL = [*ALL, "d", "e2e_e", "e2e_f"]
    FILES = {
        ".gitignore": "/build/\n",
        "manual.md": "text\n",
        "CHANGELOG.md": "",
        "engine/main.c": "",
        "tests/integration/e2e/e_test.py": "",
        "tests/integration/e2e/f_test.py": "",
        "tests/skips.txt": "b:* | test -e build/lacks | this machine lacks something\n",
        "deploy/install-deps.sh": '#!/bin/sh\necho "$*" >>build/installed\n[ ! -e "build/no$1" ]\n',
        "check": '#!/bin/sh\necho "$1 $SKEP_NEW_SEED" >>build/ran\n[ ! -e "build/$1" ] || . "build/$1"\n',
        "CMakeLists.txt": """
            cmake_minimum_required(VERSION 3.25)
            project(sample NONE)
            enable_testing()
            set(timeout 100)
            foreach(name a b c d e2e_e e2e_f g new)
              add_test(NAME ${name} COMMAND ./check ${name} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
              math(EXPR timeout "${timeout} - 1")
              set_tests_properties(${name} PROPERTIES TIMEOUT ${timeout} RESOURCE_LOCK one)
            endforeach()
            """,
        "CMakePresets.json": json.dumps({
            "version": 6,
            "configurePresets": [{"name": "release", "generator": "Ninja", "binaryDir": "build/release"}],
            "buildPresets": [{"name": "release", "configurePreset": "release"}],
            "testPresets": [{"name": "release", "configurePreset": "release", "execution": {"jobs": 2}, "output": {"outputOnFailure": True}}]}),
        "tests/tiers.toml": """
            quick = {about = "", release = ["a", "b", "c"], commands.style = "./check style"}
            ci = {about = "", release = ["d"]}
            platforms.one = {about = "", release = ["g"], install = ["--one"]}
            platforms.two = {about = "", commands.h = "./check h", install = ["--two"]}
            full = {about = "", release = ["*", "!new"], install = ["--more"]}
            search = {about = "", release = ["a", "new"]}
            pages.c = ["manual.*"]
            """,
        # The sample needs no root, so the runner must not ask for it.
        "tests/run.sh": f"""#!/bin/sh
            exec {sys.executable} -B -c 'import os, runpy; os.geteuid = lambda: 0; runpy.run_module("main", run_name="__main__")' "$@"
            """,
    }

    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in self.FILES.items():
            self.write(name, text)
        for name in "tests/lint/files.sh", "tests/runner/contained.py", ".ci/run":
            self.write(name, pathlib.Path("../..", name).read_text())
        (self.root / "build").mkdir()
        self.environ = {"PATH": os.environ["PATH"], "PYTHONPATH": os.getcwd(), "SKEP_SETTLE_SECONDS": "0.2"}
        self.git("init", "--initial-branch=main")
        self.commit()

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def git(self, *arguments):
        subprocess.run(["git", "-c", "user.name=test", "-c", "user.email=root@localhost", *arguments], cwd=self.root, env=self.environ,
                       capture_output=True, check=True)

    def commit(self):
        self.git("add", ".")
        self.git("commit", "--message=change")

    def start(self, command, **variables):
        self.write("build/ran", "")
        return subprocess.Popen(command.split(), cwd=self.root, env=self.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                start_new_session=True, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))

    def finish(self, runner):
        """Returns the checks that ran, in order."""
        self.output = runner.communicate()[0]
        self.status = runner.returncode
        rows = [line.split() for line in (self.root / "build/ran").read_text().splitlines()]
        self.seeds = {seed for _, seed in rows}
        return [name for name, _ in rows]

    def ran(self, command="tests/run.sh", **variables):
        return self.finish(self.start(command, **variables))

    def interrupt_in_c(self, command, interrupt):
        """Calls `interrupt` with the runner's process ID, after b has passed and while c runs. Returns when c has ended."""
        os.mkfifo(self.root / "build/pipe")
        self.write("build/c", "exec sleep 600 >build/pipe")
        runner = self.start(command)
        self.assertTrue(any(re.search(r": b \.+ +Passed", line) for line in runner.stdout))
        with open(self.root / "build/pipe") as held_by_c:
            interrupt(runner.pid)
            held_by_c.read()
        self.assertEqual(self.finish(runner), self.ALL)
        self.write("build/c", "")

    def assert_ends(self, status, *lines):
        self.assertEqual((self.status, *self.output.splitlines()[-len(lines):]), (status, *lines), self.output)


class Continuing(Project):
    def test_ctrl_c_loses_only_the_running_test(self):
        self.interrupt_in_c("tests/run.sh", lambda pid: os.killpg(pid, signal.SIGINT))
        self.assertEqual(self.ran(), ["c"])
        self.assert_ends(0, "4 passed, 0 failed, 0 skipped", "4 of 4 passed on this tree")
        self.assertIn("kept 2 of the passed tests from the check for leftovers", self.output)
        self.assertEqual(self.ran(), [])
        self.assert_ends(0, "An earlier run gave 4 of the passes. To run everything again, add --again.", "4 passed, 0 failed, 0 skipped",
                         "4 of 4 passed on this tree")

    def test_a_killed_full_run_continues(self):
        self.interrupt_in_c("tests/run.sh --full", lambda pid: os.kill(pid, signal.SIGKILL))
        self.assertCountEqual(self.ran("tests/run.sh --full --only e2e_e d"), ["e2e_e", "d"])
        self.assertIn("--more", (self.root / "build/installed").read_text().splitlines()[-1])
        self.assertEqual(self.ran("tests/run.sh --full --only e2e_e --again"), ["e2e_e"])
        self.assertEqual((self.ran("tests/run.sh --full"), self.seeds), (["c", "e2e_f"], {"1"}))
        self.assert_ends(0, "7 of 7 passed on this tree")

    def test_another_seed_or_source_runs_everything_and_the_longest_test_first(self):
        self.ran()
        [path] = [path for path in self.root.glob("build/passes/*") if "c (release)" in path.read_text()]
        path.write_text(re.sub(r'"seconds": \d+', '"seconds": 500', path.read_text()))
        ran = self.ran(SKEP_NEW_SEED="7")
        self.assertEqual((ran[:2], len(ran), self.seeds), (["style", "c"], 4, {"7"}))
        self.write("engine/main.c", "changed")
        self.assertCountEqual(self.ran(), self.ALL)
        self.write("engine/main.c", "")
        self.assertEqual(self.ran(), [])

    def test_a_page_or_a_theme_repeats_only_the_commands_and_its_readers(self):
        self.ran("tests/run.sh --full")
        self.write("CHANGELOG.md", "news")
        self.write("tests/tiers.toml", self.FILES["tests/tiers.toml"] + "# a comment")
        self.assertEqual(self.ran("tests/run.sh --full"), ["style"])
        self.write("manual.md", "other text")
        self.write("tests/integration/e2e/e_test.py", "changed")
        self.assertEqual(self.ran("tests/run.sh --full"), ["style", "c", "e2e_e"])
        self.assert_ends(0, "7 of 7 passed on this tree")

    def test_a_theme_that_another_imports_repeats_that_too(self):
        self.write("tests/integration/e2e/f_test.py", "import e_test")
        self.ran("tests/run.sh --full --only e2e_f")
        self.write("tests/integration/e2e/e_test.py", "changed")
        self.assertEqual(self.ran("tests/run.sh --full --only e2e_f"), ["e2e_f"])

    def test_shards_run_each_check_once_and_their_records_merge(self):
        first = self.ran("tests/run.sh --full --shard 1/2")
        self.assert_ends(0, f"{len(first)} of {len(first)} passed on this tree, in shard 1/2")
        (self.root / "build/passes").rename(self.root / "build/elsewhere")
        second = self.ran("tests/run.sh --full --shard 2/2")
        self.assertEqual(self.status, 0)
        self.assertCountEqual(first + second, self.FULL)
        shutil.copytree(self.root / "build/elsewhere", self.root / "build/passes", dirs_exist_ok=True)
        self.assertEqual(self.ran("tests/run.sh --full"), [])
        self.assert_ends(0, "7 of 7 passed on this tree")
        for shard in "0/2", "3/2", "1":
            self.assertEqual((self.ran(f"tests/run.sh --full --shard {shard}"), self.status), ([], 2))

    def test_a_commit_repeats_only_the_commands_since_they_may_clone_it(self):
        self.write("engine/main.c", "changed")
        self.ran()
        self.commit()
        self.assertEqual(self.ran(), ["style"])
        self.assertNotIn("leftovers", self.output)

    def test_a_command_that_a_commit_repairs_is_not_flaky(self):
        self.write("engine/main.c", "changed")
        self.write("build/style", "git diff --quiet HEAD")
        self.ran()
        self.assertEqual(self.status, 1)
        self.commit()
        self.assertEqual((self.ran(), self.status), (["style"], 0))
        self.assertNotIn("FLAKY", self.output)

    def test_a_file_whose_name_is_not_ascii_belongs_to_the_tree(self):
        self.ran()
        self.write("engine/größe.c", "")
        self.assertCountEqual(self.ran(), self.ALL)

    def test_an_edit_during_the_run_ends_the_recording_even_if_it_is_undone(self):
        self.write("build/a", "cp -p engine/main.c build/saved; echo other >engine/main.c; cp -p build/saved engine/main.c")
        self.ran()
        self.assert_ends(0, "4 passed, 0 failed, 0 skipped", "engine/main.c changed during the run, so not all results hold for this tree")
        self.write("build/a", "touch engine/new.c")
        self.assertEqual(self.ran(), ["a", "b", "c"])
        self.assert_ends(0, "engine/new.c changed during the run, so not all results hold for this tree")

    def test_an_edit_of_a_page_during_the_run_loses_only_its_readers(self):
        self.write("build/a", "touch manual.md")
        self.ran()
        self.assertEqual(self.ran(), ["c"])

    def test_a_failure_runs_again_and_is_then_flaky(self):
        self.write("build/style", "exit 1")
        self.write("build/b", "exit 1")
        self.ran()
        self.assert_ends(1, "2 passed, 2 failed, 0 skipped", "2 of 4 passed on this tree")
        self.write("build/b", "")
        self.assertEqual(self.ran(), ["style", "b"])
        self.assertIn("FLAKY: b (release)\nFAILED: quick: style\n", self.output)

    def test_leftovers_withdraw_the_passes_of_their_run(self):
        self.write("build/a", "touch $TMPDIR/forgotten")
        self.ran()
        self.assertEqual(self.status, 1)
        self.assertEqual(self.ran(), ["a", "b", "c"])

    def test_leftovers_and_the_failures_before_them_are_not_forgotten(self):
        self.write("build/b", "exit 1")
        self.ran()
        self.write("build/b", "touch $TMPDIR/forgotten")
        self.ran()
        self.assertNotIn("FLAKY", self.output)
        self.write("build/b", "")
        self.assertEqual(self.ran(), ["b"])
        self.assertIn(f"FLAKY: b (release)\nFLAKY: {presets.LEFT_BEHIND} (release)\n", self.output)

    def test_a_pass_with_a_skip_holds_only_while_the_skip_is_allowed(self):
        self.write("build/b", "echo SKIP gpu")
        self.interrupt_in_c("tests/run.sh", lambda pid: os.kill(pid, signal.SIGKILL))
        self.write("build/lacks", "")
        self.assertEqual(self.ran(), ["b", "c"])
        self.assertEqual(self.ran(), [])
        self.assert_ends(0, "4 passed, 0 failed, 1 skipped", "4 of 4 passed on this tree")
        (self.root / "build/lacks").unlink()
        self.assertEqual(self.ran(), ["b"])
        self.assertEqual(self.status, 1)

    def test_a_damaged_record_counts_as_empty(self):
        command = "tests/run.sh --full --only d"
        self.ran(command)
        [path] = self.root.glob("build/passes/*.json")
        good = path.read_bytes()
        self.assertTrue(record.read_outcome(path))
        for damaged in (b"", good[:-3], b"\xff" * 9, b"[" * 9999, b"[]", b'{"name": "d", "outcome": 1}', good.replace(b'"d (release)"', b"[]"),
                        good.replace(b"true", b'"no"'), good.replace(b"[]", b"[1]"), good.replace(b"skips", b"skops")):
            path.write_bytes(damaged)
            self.assertIsNone(record.read_outcome(path), damaged)
        self.assertEqual(self.ran(command), ["d"])
        shutil.rmtree(self.root / "build/passes")
        self.write("build/passes", "no directory")
        self.assertEqual(self.ran(command), ["d"])
        self.assert_ends(0, "1 of 1 passed on this tree")


class Gate(Project):
    def test_ci_trusts_no_record_and_is_the_same_for_every_commit(self):
        gate = [*self.ALL, "d"]
        self.assertCountEqual(self.ran("tests/run.sh --ci"), gate)
        seeds = self.seeds
        self.assertCountEqual(self.ran(".ci/run"), gate)
        self.write("engine/main.c", "changed")
        self.commit()
        self.assertCountEqual(self.ran(".ci/run"), gate)
        self.assertEqual(self.seeds, seeds)

    def test_the_plan_runs_nothing(self):
        self.assertEqual(self.ran("tests/run.sh --full --plan"), [])
        self.assert_ends(0, "full: ", "  release: e2e_e e2e_f")

    def test_each_part_of_the_platforms_has_its_own_result(self):
        self.write("build/no--one", "")
        self.assertEqual(self.ran("tests/run.sh --platforms"), ["h"])
        self.assert_ends(1, "one: 0 of 1 passed", "two: 1 of 1 passed", "1 passed, 1 failed, 0 skipped", "1 of 2 passed on this tree")
        (self.root / "build/no--one").unlink()
        self.assertEqual(self.ran("tests/run.sh --platforms one"), ["g"])
        self.assert_ends(0, "one: 1 of 1 passed", "1 passed, 0 failed, 0 skipped", "1 of 1 passed on this tree")
        self.assertEqual((self.ran("tests/run.sh --platforms full"), self.status), ([], 2))

    def test_the_search_draws_a_seed_and_gives_no_verdict(self):
        self.write("build/new", "exit 1")
        self.assertEqual(self.ran("tests/run.sh --search"), ["a", "new"])
        [seed] = self.seeds
        self.assert_ends(0, "FOUND: new (release)", f"1 found, which is no verdict on this tree. To repeat the seeds, set SKEP_NEW_SEED={seed}")
        self.assertCountEqual(self.ran("tests/run.sh --search", SKEP_NEW_SEED=seed), ["a", "new"])
        self.ran("tests/run.sh --search")
        self.assertNotEqual(self.seeds, {seed})
        self.write("build/no--dev", "")
        self.assertEqual((self.ran("tests/run.sh --search"), self.status), ([], 1))


class Leftovers(unittest.TestCase):
    def contained(self, script, launcher=()):
        command = [*launcher, sys.executable, "contained.py", "bash", "-c", script]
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

    def test_files_behind_a_forgotten_mount_stay(self):
        launcher = ["unshare", "--map-root-user", "--mount"]
        if subprocess.run([*launcher, "true"], capture_output=True, check=False).returncode != 0:
            self.skipTest("no user namespaces")
        kept = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()), "kept")
        kept.touch()
        done = self.contained(f"mkdir $TMPDIR/forgotten; mount --bind {kept.parent} $TMPDIR/forgotten; echo $TMPDIR", launcher)
        self.assertIn("forgotten", done.stderr)
        self.assertTrue(kept.exists())
        self.assertFalse(os.path.exists(done.stdout.strip()))
