"""Types the examples of docs/operate. Each page starts a development cluster of its own. tests/lib/transcripts.py says what a page can hold."""

import unittest

from transcripts import ROOT
from tutorials_test import OwnCluster

PAGES = {path.stem: path for path in sorted((ROOT / "docs/operate").glob("*.md"))}
TYPED = {name for name, path in PAGES.items() if "\n```console\n$ skep dev " in path.read_text(encoding="utf-8")}


class Selection(unittest.TestCase):
    def test_the_pages_that_start_a_cluster_are_found(self):
        self.assertLessEqual({"backup", "exercises", "nodes"}, TYPED)


class Operate(OwnCluster):
    def type_page(self, name):
        (self.home / "docs").symlink_to(ROOT / "docs")
        self.follow(PAGES[name])
        self.enter("skep dev stop")
        self.assert_nothing_is_left()


for page in TYPED:
    setattr(Operate, f"test_{page.replace('-', '_')}", lambda self, name=page: self.type_page(name))
