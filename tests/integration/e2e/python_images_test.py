"""Applications in one Python file that need the real registries, or minutes."""

import os
import re
import shutil
import signal
import unittest

import ordinary_test
import python_apps_test
from cluster import wait_for
from python_apps_test import PROGRAMS

BUILD_SECONDS = 800
LEASE_SECONDS = 240


class Images(python_apps_test.AppCase):
    def table(self):
        done = self.skep("run", "images.py", timeout=BUILD_SECONDS)
        return re.search(r"^table (\d+) (\w+)$", done.stdout, re.M).groups()

    def test_steps_run_in_order_and_again_only_after_their_change(self):
        program, first = self.folder / "images.py", self.table()
        program.write_text(program.read_text().replace("by the function", "after an edit"))
        self.assertEqual((first[0], self.table()), ("42", first))
        program.write_text(program.read_text().replace("FACTOR = 2", "FACTOR = 3"))
        self.assertEqual(self.table()[0], "63")

    def test_packages_are_locked_in_layers_and_in_steps(self):
        self.assertNotEqual(self.skep("deploy", "packages.py", "--plan", "--locked", check=False).returncode, 0)
        first = self.skep("run", "packages.py", timeout=BUILD_SECONDS)
        self.assertIn("PASS\n", first.stdout)
        self.assertIn("because the layers have failed", first.stderr)
        locks = {path: path.read_text() for path in (self.folder / "packages.skep-locks").iterdir()}
        self.assertEqual(sorted(re.findall(r"(?m)^(\w+)==", "".join(locks.values()))), ["idna", "pylibacl", "six"])
        again = self.skep("deploy", "packages.py", "--locked", "--verbose", timeout=BUILD_SECONDS)
        self.assertNotRegex(again.stderr, "resolving|done in")
        lock = next(path for path, text in locks.items() if "six==" in text)
        lock.write_text(re.sub("six==.*", "six==1.15.0", locks[lock]))
        self.assertEqual(self.skep("run", "packages.py::replace", timeout=BUILD_SECONDS).stdout, "1.15.0 1.14.0\n")

    def test_a_failed_resolution_names_the_keyword_for_another_python(self):
        for arguments, has_advice in ("", True), ("python_version='3.11'", False):
            (self.folder / "unbuilt.py").write_text(
                f"import skep\nimage = skep.Image.debian_slim({arguments}).pip_install('six==0.0.0')\n"
                "app = skep.App('unbuilt', image=image)\n@app.function()\ndef f(): pass\n")
            done = self.skep("deploy", "unbuilt.py", check=False, timeout=BUILD_SECONDS)
            self.assertNotEqual(done.returncode, 0)
            advice = re.search(r"unbuilt.py:2: the image has Python 3\.\d+; .*python_version=", done.stderr)
            self.assertEqual(bool(advice), has_advice, done.stderr)

    def test_a_failed_step_of_the_library_has_its_title_and_reason(self):
        (self.folder / "broken.py").write_text(
            "import skep\ndef prepare(): raise SystemExit(3)\nimage = skep.Image.debian_slim(python_version='3.11').run_function(prepare)\n"
            "app = skep.App('broken', image=image)\n@app.function()\ndef f(): pass\n")
        done = self.skep("deploy", "broken.py", check=False, timeout=BUILD_SECONDS)
        self.assertRegex(done.stderr, r"broken.py:3: run prepare: failed with exit code \d")

    def test_endpoints_share_an_instance_with_methods(self):
        self.assertIn("PASS\n", self.skep("run", "endpoints.py", timeout=BUILD_SECONDS).stdout)
        self.assertEqual(len(list((self.folder / "endpoints.skep-locks").glob("pip-*.lock"))), 1)


class KilledRun(python_apps_test.AppCase):
    SCHEDULERS = 3

    def test_nothing_is_left_also_after_the_loss_of_the_leader(self):
        process = self.started("run", "calls.py::wait")
        self.assertIn("waiting\n", process.stdout)
        process.send_signal(signal.SIGKILL)
        self.cluster.kill(leader := self.cluster.leader())
        self.cluster.restart(leader)
        self.cluster.elected()
        self.assertNotEqual(self.names("secret", "calls-"), [])
        wait_for(lambda: not self.names("function", "calls-") + self.names("secret", "calls-") + self.cluster.ps(), "the run gone", LEASE_SECONDS, 2)


class WithoutRoot(unittest.TestCase):
    def test_python_packages_run_and_commands_are_refused(self):
        ordinary_test.setUpModule()
        cluster = ordinary_test.UsersCluster()
        self.addCleanup(cluster.remove)
        cluster.environ.update({name: value for name, value in os.environ.items() if re.match(r"PIP_|UV_|SSL_|(?i:\w+_proxy)", name)}, PATH="/usr/bin:/bin")
        folder = shutil.copytree(PROGRAMS, os.path.join(cluster.folder, "programs"))
        cluster.skep("dev", "--detach")
        self.addCleanup(cluster.skep, "dev", "stop")
        self.assertIn(b"PASS\n", cluster.skep("run", "endpoints.py", after=["env", "-C", folder], timeout=BUILD_SECONDS).stdout)
        refused = cluster.skep("run", "images.py", after=["env", "-C", folder], check=False)
        self.assertRegex(refused.stderr.decode(), r"images.py:\d+: this step needs a node with a writable root")
