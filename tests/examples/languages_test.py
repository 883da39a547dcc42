"""Runs the commands of docs/guides/other-languages.md as they stand there, on a copy of the examples and a cluster of its own.

usage: languages_test.py BUILD [TEST...]      a build folder of the release preset; tests/run.sh --platforms examples does the rest
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

from cluster import wait_for

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/guides/other-languages.md").read_text(encoding="utf-8")
DEADLINE_SECONDS = 300

DOCX = {
    "[Content_Types].xml": '<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">'
    '<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/><Override PartName="/word/document.xml" '
    'ContentType="application/vnd.openxmlformats-officedocument.wordprocessingml.document.main+xml"/></Types>',
    "_rels/.rels": '<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="r1" '
    'Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/officeDocument" Target="word/document.xml"/></Relationships>',
    "word/document.xml": '<document xmlns="http://schemas.openxmlformats.org/wordprocessingml/2006/main">'
    "<body><p><r><t>Honey for sale</t></r></p></body></document>",
}


def commands_below(heading: str) -> str:
    return PAGE.split(f"# {heading}\n")[1].split("```sh\n")[1].split("```")[0]


class Page(unittest.TestCase):
    build: Path
    top: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.top = Path(tempfile.mkdtemp(prefix="skep-languages."))
        cls.addClassCleanup(shutil.rmtree, cls.top)
        shutil.copytree(ROOT / "docs/examples", cls.top / "docs/examples", ignore=shutil.ignore_patterns("words", "*.class"))
        (cls.top / "agent").symlink_to(ROOT / "agent")
        (cls.top / "build").mkdir()
        (cls.top / "build/release").symlink_to(cls.build)
        cls.addClassCleanup(cls.shell, "skep dev stop --data $PWD/data")
        cls.shell("skep dev --data $PWD/data --detach")

    @classmethod
    def shell(cls, commands: str, code: int = 0) -> str:
        """What the commands print; where they are to fail, what they say."""
        environ = {"PATH": os.environ["PATH"], "HOME": str(cls.top), "SKEP_CONTEXTS": str(cls.top / "contexts.yaml"),
                   "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", str(Path.home() / ".rustup"))}
        done = subprocess.run(["bash", "-ec", commands_below("Other languages and large programs") + commands], cwd=cls.top, env=environ,
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)
        if done.returncode != code:
            raise AssertionError(f"{commands}: {done.returncode}: {done.stdout[-2000:]}{done.stderr[-4000:]}")
        return done.stdout if code == 0 else done.stderr

    def column(self, command: str, key: str) -> list[str]:
        return [row[key] for row in json.loads(self.shell(f"skep {command} -o json"))]

    def answers(self, name: str) -> None:
        self.assertIn("no words in the input", self.shell(f"skep call {name} --data ''", code=1))
        self.assertEqual(self.shell(f"yes bee | head -n 500000 | skep call {name} -"), "500000 words\n")

    def is_warm_and_restored(self, heading: str) -> None:
        name, commands = f"words-{heading.lower()}", commands_below(heading)
        self.assertEqual(self.shell(commands).splitlines()[-1], commands.rpartition("# ")[2].strip())
        self.answers(name)
        self.assertEqual(self.column(f"ps {name}", "origin"), ["cold"])
        wait_for(lambda: set(self.column(f"snapshot list {name}", "state")) - {"making"}, "a snapshot is made", DEADLINE_SECONDS)
        self.assertEqual(self.column(f"snapshot list {name}", "state"), ["offered"], self.shell(f"skep snapshot why {name}"))
        node = self.column("node list", "name")[0]
        self.shell(f"skep node drain {node} --now --wait; skep node uncordon {node}")
        self.answers(name)
        self.assertIn(self.column(f"ps {name}", "origin"), (["restored"], ["standby"]))

    def pdf(self, name: str) -> bytes:
        """Text is drawn with a font of the node."""
        data = (self.top / name).read_bytes()
        self.assertRegex(data, re.compile(rb"\A%PDF-.*/FontFile.*%%EOF\s*\Z", re.S))
        return data

    def test_go(self) -> None:
        self.is_warm_and_restored("Go")

    def test_rust(self) -> None:
        self.is_warm_and_restored("Rust")

    def is_refused_without_its_hook(self, language: str, edit: str) -> None:
        name = f"bare-{language}"
        self.shell(f"cp -r docs/examples/{language} {name}; cd {name}; sed -i '{edit}' main.*; sed -i 's/^name: .*/name: {name}/' skep.yaml; make")
        self.shell(f"skep deploy {name}")
        wait_for(lambda: self.column(f"snapshot list {name}", "state") == ["refused"], "the snapshot is refused", DEADLINE_SECONDS)
        self.assertIn("cannot reseed Go or Rust", self.shell(f"skep snapshot why {name}"))

    def test_go_needs_its_hook(self) -> None:
        self.is_refused_without_its_hook("go", "s/, restored: .*/}/")

    def test_rust_needs_its_hook(self) -> None:
        self.is_refused_without_its_hook("rust", "s/Some(restored)/None/")

    def test_node(self) -> None:
        self.is_warm_and_restored("Node")

    def test_java(self) -> None:
        self.is_warm_and_restored("Java")

    def test_node_and_java_have_one_bridge(self) -> None:
        self.shell("cmp docs/examples/node/bridge.py docs/examples/java/bridge.py")

    def test_chromium_prints_what_the_script_of_the_page_made(self) -> None:
        for _ in range(2):
            self.shell(commands_below("Chromium"))
            self.assertIn(b"/Title (38 jars of honey)", self.pdf("page.pdf"))

    def test_libreoffice_tells_documents_by_their_content(self) -> None:
        self.shell(commands_below("LibreOffice"))
        self.assertIn("Swarm".encode("utf-16-be").hex().upper().encode(), self.pdf("letter.pdf"))
        with zipfile.ZipFile(self.top / "sign.docx", "w") as docx:
            for path, text in DOCX.items():
                docx.writestr(path, f'<?xml version="1.0"?>{text}')
        self.shell("skep call to-pdf --file sign.docx > sign.pdf")
        self.pdf("sign.pdf")


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: languages_test.py BUILD [TEST...]")
    Page.build = Path(os.path.abspath(sys.argv.pop(1)))
    unittest.main(verbosity=2)
