"""Types the commands of the README's quickstart and of the tutorials. tests/lib/transcripts.py says what a page can hold."""

import contextlib
import ctypes
import os
import unittest

from cluster import COMMAND_SECONDS, PR_SET_CHILD_SUBREAPER, Cluster, cmdline, descendants, wait_for
from transcripts import PageCase, matches


class Comparison(unittest.TestCase):
    def test_ids_and_padding_may_differ(self):
        self.assertTrue(matches("v-01MARN5X26QH52FF9XN8A8YDWX  canceled\n", "v-01MARN5WQZEBS57771FPMEW8J3 canceled"))

    def test_an_ellipsis_stands_for_text_or_for_lines(self):
        self.assertTrue(matches("a ... d\n...\ng\n", "a b c d\ne\nf\ng\n"))
        self.assertFalse(matches("a ... d\n", "a b\nc d\n"))

    def test_all_else_must_be_equal(self):
        for printed in ('{"total":25}', '{"total":24}\nmore', ""):
            self.assertFalse(matches('{"total":24}\n', printed))


class OwnCluster(PageCase):
    VARIABLES = {}

    def setUp(self):
        if os.geteuid() != 0:
            self.skipTest("cells need root")
        # The page starts and stops the cluster. This object gives it a directory, reads its logs, and removes what a failure leaves.
        self.cluster = Cluster()
        self.addCleanup(self.cluster.remove)
        self.assertEqual(ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), 0)
        self.cluster.data = os.path.join(self.cluster.folder, ".local/state/skep/dev")
        self.open_shell(self.cluster.folder, **self.VARIABLES)

    def assert_nothing_is_left(self):
        def left():
            return [cmdline(pid) for pid in descendants() if pid != self.shell.pid]

        with contextlib.suppress(AssertionError):
            wait_for(lambda: not left(), "all processes gone", COMMAND_SECONDS)
        self.assertEqual(left(), [])
        self.assertFalse(os.path.exists(self.cluster.data))


class Pages(OwnCluster):
    def test_the_quickstart_of_the_readme(self):
        self.check("skep dev --detach", "...\n")  # deploy/quickstart.sh does this after its build
        self.follow("README.md", "Deploy a cluster")  # readme_model_test has the model, which needs downloads
        self.check("skep dev stop", "...\n")
        self.assert_nothing_is_left()

    def test_the_home_page_of_the_manual(self):
        self.check("skep dev --detach", "...\n")
        self.follow("docs/README.md")
        self.check("skep dev stop", "...\n")
        self.assert_nothing_is_left()

    def test_first_app(self):
        self.follow("docs/tutorials/first-app.md")
        self.assert_nothing_is_left()

    def test_first_function(self):
        self.follow("docs/tutorials/first-function.md")
        self.assert_nothing_is_left()

    def test_background_jobs(self):
        self.follow("docs/tutorials/background-jobs.md")
        self.assert_nothing_is_left()

    def test_three_node_cluster(self):
        self.follow("docs/tutorials/three-node-cluster.md")
        self.assert_nothing_is_left()
