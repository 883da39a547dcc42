"""What the programs that download packages do when a source is missing. Scripts replace uv and mmdebstrap."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

SOURCE = pathlib.Path(__file__).resolve().parents[3]
GONE = "http://127.0.0.1/gone.html"
DOWN = "http://127.0.0.1/down"
UV = f"""#!/bin/sh
if grep -qF {GONE} requirements.in; then echo 'error: Failed to read `--find-links` URL: {GONE}' >&2; exit 2; fi
if grep -qF {DOWN} requirements.in; then echo 'cause: error sending request for url' >&2; exit 2; fi
case "$*" in *first-index*)
    if grep -qF /401 requirements.in; then echo 'hint: An index URL could not be queried (401 Unauthorized)' >&2; exit 1; fi
    if grep -qF /403 requirements.in; then echo 'hint: An index returned a 403 Forbidden error' >&2; exit 1; fi
esac
cat requirements.in >&2
echo private==1
"""
HASHED = f"private==1 --hash=sha256:{'0' * 64}"
MMDEBSTRAP = "#!/bin/sh\n[ -e ../mirrors ] || cp mirrors.list ../mirrors\nexit 1\n"


class Case(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def program(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        (self.folder / name).chmod(0o755)
        return str(self.folder / name)


class PythonSources(Case):
    def error_of(self, verb: str, *options: str, locked: str = HASHED, **variables: str) -> str:
        plan = {"uv": self.program("uv", UV), "work": str(self.folder), "target": "target", "python": sys.executable, "conda": False, "foreign": "",
                "requirements": ["private"], "constraints": [], "options": options, "lock": [locked] if verb == "install" else []}
        (self.folder / "plan.json").write_text(json.dumps(plan))
        done = subprocess.run([sys.executable, "-B", SOURCE / "cli/packages/programs/run_uv.py", verb, "plan.json"], cwd=self.folder, text=True,
                              capture_output=True, env={"PATH": os.environ["PATH"], "PIP_CONFIG_FILE": os.devnull, **variables})
        self.said = done.stderr
        return (self.folder / "error").read_text() if done.returncode != 0 else ""

    def test_only_hashes_make_up_for_a_missing_source(self) -> None:
        for option, says in (("--find-links absent", "absent does not exist"), (f"--find-links {GONE}", "cannot be read"),
                             ("--extra-index-url file:///absent", "does not exist"), ("--extra-index-url ${UNSET}", "${UNSET} does not exist"),
                             (f"--index-url {DOWN} --find-links /", "put --no-index into")):
            with self.subTest(option):
                self.assertIn(says, self.error_of("resolve", option))
                self.assertIn(says, self.error_of("install", option, locked="private==1"))
                self.assertEqual(self.error_of("install", option), "")

    def test_a_source_may_be_missing_without_an_index(self) -> None:
        self.assertEqual(self.error_of("resolve", "--no-index", "--find-links absent"), "")

    def test_a_source_of_the_machine_must_exist_too(self) -> None:
        (self.folder / "pip.conf").write_text("[global]\nextra-index-url = file:///absent\n")
        for name, value in (("PIP_CONFIG_FILE", "pip.conf"), ("PIP_INDEX_URL", "/absent"), ("PIP_FIND_LINKS", "absent"), ("UV_INDEX", "own=/absent")):
            self.assertIn("absent does not exist", self.error_of("resolve", **{name: value}), name)
        self.assertIn("cannot be read", self.error_of("resolve", PIP_FIND_LINKS=GONE))
        self.assertIn("(unusable package source)", self.error_of("resolve", PIP_INDEX_URL="/absent"))

    def test_an_index_that_refuses_access_is_not_skipped(self) -> None:
        for index in "http://127.0.0.1/401", "http://ci:expired@127.0.0.1/403":
            self.assertIn("the index at 127.0.0.1 refuses access", self.error_of("resolve", PIP_EXTRA_INDEX_URL=index))
        self.assertEqual(self.error_of("resolve", PIP_EXTRA_INDEX_URL="http://127.0.0.1/403"), "")

    def test_a_token_in_the_path_of_an_index_is_neither_locked_nor_shown(self) -> None:
        token, named = "3f2a9c1e-7b4d-4e8a-9c2f-5d6e7a8b9c0d", "--extra-index-url http://127.0.0.1/pypi-remote-cache-py311"
        self.assertEqual(self.error_of("resolve", f"--index-url http://127.0.0.1/{token}/simple", named), "")
        self.assertEqual((self.folder / "lock.txt").read_text(), f"{named}\nprivate==1\n")
        self.assertIn("/****/simple", self.said)

    def test_only_the_project_overrides_a_further_index_of_uv(self) -> None:
        mirror, own = "http://127.0.0.1/mirror", "http://127.0.0.1/own"
        self.assertIn("UV_INDEX does not apply", self.error_of("resolve", PIP_INDEX_URL=mirror, UV_INDEX=own))
        self.assertEqual(self.error_of("resolve", PIP_INDEX_URL=mirror, PIP_EXTRA_INDEX_URL=own, UV_INDEX=f"own={own}/"), "")
        self.assertEqual(self.error_of("resolve", f"-i {mirror}", UV_INDEX=own), "")


class DebianMirrors(Case):
    def first_attempt(self, mirrors: str) -> str:
        self.program("mmdebstrap", MMDEBSTRAP)
        self.program("df", "#!/bin/sh\nprintf '\\n- - - 1000\\n'\n")
        script = (SOURCE / "cli/build/programs/base_fetch.sh").read_text().replace("/usr/share/keyrings/debian-archive-keyring.gpg", os.devnull)
        subprocess.run(["sh", "-c", script, "base_fetch", "trixie", self.folder], capture_output=True,
                       env={"PATH": f"{self.folder}:{os.environ['PATH']}", "SKEP_APT_MIRRORS": mirrors})
        return (self.folder / "mirrors").read_text()

    def test_the_nodes_security_mirror_comes_first(self) -> None:
        self.assertIn("deb copy:///debian-security trixie-security main\n", self.first_attempt("copy:///debian copy:///debian-security"))

    def test_a_node_without_one_takes_debians(self) -> None:
        self.assertRegex(self.first_attempt("copy:///debian"), r"(?s)^deb copy:///debian trixie main\n.*debian\.org/debian-security trixie-security main\n")


if __name__ == "__main__":
    unittest.main()
