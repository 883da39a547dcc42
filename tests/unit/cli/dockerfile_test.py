"""The planner of Dockerfiles. usage: dockerfile_test.py WHEEL"""

import io
import json
import os
import pathlib
import random
import runpy
import stat
import sys
import tarfile
import tempfile
import unittest
from typing import Any

SOURCE = pathlib.Path(__file__).resolve().parents[3]
PROGRAM = runpy.run_path(str(SOURCE / "cli/build/programs/dockerfile.py"))
IMAGES = {"base": {}, "server": {"Entrypoint": ["serve"], "Cmd": ["--port", "80"], "Env": ["PATH=/own", "A=image"]}, "trigger": {"OnBuild": True}}
FILES = ("skep.yaml", "image.base.lock", "uv.lock", "README.md", "private.txt", "src/main.py", "src/run.sh", "src/lib/util.py", "data/two words.txt")


class Planner(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in FILES:
            (self.folder / name).parent.mkdir(exist_ok=True)
            (self.folder / name).write_text(name)
        for name, target in ("latest", "src/lib"), ("out", "../../etc/passwd"), ("loop", "loop"):
            (self.folder / name).symlink_to(target)
        with tarfile.open(self.folder / "bundle", "w:gz") as tar:
            tar.addfile(tarfile.TarInfo("a"))
        self.files = [{"path": str(path.relative_to(self.folder)), "mode": path.lstat().st_mode, "link": path.is_symlink() and os.readlink(path)}
                      for path in sorted(self.folder.rglob("*"))]

    def plan(self, dockerfile: str | bytes, rules: str = "", **more: Any) -> Any:
        (self.folder / "Dockerfile").write_bytes(dockerfile.encode() if isinstance(dockerfile, str) else dockerfile)
        (self.folder / ".dockerignore").write_text(rules)
        return PROGRAM["plan"]({"name": "Dockerfile", "folder": str(self.folder), "ignore": ".dockerignore", "files": self.files, "args": {}, "target": "",
                                "images": IMAGES, "defaults": ".git\n.venv/\n", "is_upload": False, "architecture": ["amd64", "x86_64", "x86-64"]} | more)

    def step(self, lines: str, rules: str = "", **more: Any) -> Any:
        return self.plan(f"FROM server\n{lines}\n", rules, **more)["stages"][-1]["steps"][-1]

    def copied(self, words: str, rules: str = "") -> list[str]:
        return [file.get("name") or self.files[file["file"]]["path"][file["skip"]:] for file in self.step(f"COPY {words} /to", rules)["files"]]

    def test_only_the_images_of_needed_stages_are_requested(self) -> None:
        text = "ARG V=1\nFROM a:$V AS one\nFROM b AS two\nONBUILD RUN x\nFROM scratch\nCOPY --from=ONE x y\nRUN --mount=from=c,target=/c x\n"
        self.assertEqual(self.plan(text, args={"V": "2"}), {"needs": {"a:2": "Dockerfile:2", "c": "Dockerfile:7"}})
        self.assertEqual(self.plan(text, target="one"), {"needs": {"a:1": "Dockerfile:2"}})
        self.assertIn("no stage three; its named stages are: one, two", self.plan(text, target="three")["error"])

    def test_entrypoint_resets_only_an_inherited_cmd(self) -> None:
        for lines, words in {"": ["serve", "--port", "80"], 'CMD ["x"]': ["serve", "x"], 'ENTRYPOINT ["e"]': ["e"], 'CMD ["x"]\nENTRYPOINT ["e"]': ["e", "x"],
                             "ENTRYPOINT []\nCMD a $B": ["/bin/sh", "-c", "a $B"], "CMD []": ["serve"]}.items():
            config = self.plan(f"FROM server\n{lines}")["config"]
            self.assertEqual(config["Entrypoint"] + config["Cmd"], words, lines)

    def test_arguments_reach_commands_but_not_the_image(self) -> None:
        text, args = "ARG A=argument B=default C\nENV PATH=/new:$PATH\nRUN x", {"B": "given", "no_proxy": "*", "TYPO": ""}
        self.assertCountEqual(self.step(text, args=args)["env"], ["A=image", "B=given", "PATH=/new:/own", "no_proxy=*"])
        answer = self.plan(f"FROM server\n{text}", args=args)
        self.assertEqual((answer["config"]["Env"], answer["notes"][1:]), (["PATH=/new:/own", "A=image"], ["build.args: Dockerfile has no ARG TYPO"]))
        self.assertRegex(answer["notes"][0], "^Dockerfile:2: ARG A has no effect")
        self.assertEqual(self.plan("FROM server\nARG A=image PATH B=1\nENV B=2")["notes"], [])

    def test_a_mount_that_cannot_be_read_only_gets_a_note(self) -> None:
        for kind in "cache", "tmpfs":
            notes = self.plan(f"FROM base\nRUN --mount=type={kind},target=/a,rw x\nRUN --mount=type={kind},target=/a,rw=false x")["notes"]
            self.assertEqual(notes, [f"Dockerfile:3: rw=false has no effect, since a {kind} mount is always writable"])

    def test_sources_follow_the_rules_and_stay_in_the_context(self) -> None:
        self.assertEqual(self.copied(".", "*\n!**/util.py\n!*.lock\n!*.yaml"), ["src", "src/lib", "src/lib/util.py", "uv.lock"])
        self.assertEqual(self.copied("latest skep.yaml none* s*/*.[^p]*"), ["util.py", "skep.yaml", "run.sh"])
        self.assertEqual(self.copied("--exclude=lib --exclude=*.md src README.md"), ["main.py", "run.sh"])
        self.assertIn(".dockerignore:2: ", self.plan("FROM base\nCOPY . .", "a\n[b")["error"])
        self.assertIn("excludes it", self.plan("FROM base\nCOPY latest .", "src")["error"])

    def listed(self, text: str, **more: Any) -> list[str]:
        """Sends what the planner asks for, as a client does. The plan must copy the same as with all files."""
        from skep._cli.ignore import reaches

        def sources(answer: Any, files: list[Any]) -> list[str]:
            steps = [step for stage in answer["stages"] for step in stage.get("steps", ())]
            return [files[file["file"]]["path"] for step in steps for part in (step, *step.get("mounts", ())) for file in part.get("files", ())]

        reads: list[str] = []
        while True:
            files = [file for file in self.files if any(reaches(path, file["path"], not stat.S_ISREG(file["mode"])) for path in reads)]
            answer = self.plan(text, reads=reads, files=files, **more)
            if "reads" not in answer:
                self.assertEqual(sources(answer, files), sources(self.plan(text, **more), self.files))
                return [file["path"] for file in files if stat.S_ISREG(file["mode"])]
            reads = reads + answer["reads"]

    def test_only_the_paths_that_steps_read_are_listed(self) -> None:
        for lines, names in {"RUN x": [], "COPY README.md /": ["README.md"], "COPY latest /": ["src/lib/util.py"], "COPY l*/*.py /": ["src/lib/util.py"],
                             "COPY */main.p[xy] ?v.lock /": ["src/main.py", "uv.lock"], "RUN --mount=source=data,target=/d x": ["data/two words.txt"],
                             "ARG D=data\nCOPY $D/lib /": ["src/lib/util.py"], "COPY src/m${A#im}* uv.lock /": ["uv.lock"],
                             "COPY . /\nFROM base\nCOPY src/../private.txt /": ["private.txt"]}.items():
            self.assertEqual(self.listed(f"FROM server\n{lines}\n", args={"D": "src"}), names, lines)
        self.assertIn("bundle", self.listed("FROM base\nRUN --mount=target=/all x"))

    def test_paths_are_requested_with_the_images_unless_they_depend_on_those(self) -> None:
        answer = self.plan("FROM other\nARG A=src\nCOPY $A $HOME/ a.[ch] /to/", reads=[], files=[])
        self.assertEqual(answer, {"needs": {"other": "Dockerfile:1"}, "reads": ["src", "a.*"]})

    def test_a_missing_source_has_a_reason(self) -> None:
        def reason(source: str, rules: str = "", **more: Any) -> str:
            return str(self.plan(f"FROM base\nCOPY {source} /", rules, **more)["error"].removeprefix(f"Dockerfile:2: {source}: "))

        self.assertEqual(reason("latest/util.py", "*.md\n# src\nsrc/l*\n!src/main.py"), ".dockerignore:3 excludes it, with the rule src/l*")
        self.assertEqual(reason("src/.venv/bin"), "Skep excludes .venv by default; add the line !src/.venv to .dockerignore")
        self.assertRegex(reason("src/.env", credentials=["src/.env"]), "may hold credentials.* add the line !src/.env to .dockerignore")
        for name in ".skepignore", "hidden":
            (self.folder / name).write_text("hidden")
        self.assertEqual(reason("hidden"), ".skepignore excludes it")
        self.assertEqual(reason("absent"), "is not in the function's directory")
        self.assertEqual(reason("absent", is_upload=True), "is not in the function's directory, or .skepignore excludes it")

    def test_an_argument_without_a_value_names_a_variable_for_its_stage(self) -> None:
        for lines, names in {"ARG T U=1\nRUN x": ["T"], "RUN x\nARG T": [], "ARG T\nFROM base\nRUN x": [],
                             "FROM base AS one\nARG T\nFROM one\nRUN x": ["T"], "RUN <<END\n#!/bin/sh\necho $T\nEND": ["#!/bin/sh\necho $T\n"]}.items():
            self.assertEqual(self.step(lines)["names"], names, lines)

    def test_a_fragment_continues_an_image(self) -> None:
        more = {"name": "skep.yaml:7", "images": {"": {"WorkingDir": "/srv"}}}
        self.assertEqual(self.step("", text="COPY README.md .", **more)["target"], "/srv/")
        self.assertRegex(self.plan("", text="FROM base", **more)["error"], "^skep.yaml:7: FROM")

    def test_each_refusal_names_its_line(self) -> None:
        for line, says in {"ONBUILD RUN x": "ONBUILD", "ADD https://example.com/a /": "URL", "ADD bundle /": "archive", "COPY --parents src /": "--parents",
                           "RUN --mount=type=ssh x": "type=ssh", "RUN --network=host x": "host", "RUN --security=insecure x": "--security", "RUN": "argument",
                           "RUN --mount=type=cache,target=/a,from=base x": "option from", "RUN --mount=type=cache x": "target", "COPY src": "destination",
                           "RUN --mount=type=secret x": "id=", "RUN --mount=target=/ x": "target /", "COPY --chmod=+x src /": "octal", "EXPOSE 70000": "port",
                           "COPY ../x /": "outside", "COPY out /": "not in", "COPY loop /": "not in", "COPY .git /": "!.git", "COPY --from=0 a b": "itself",
                           "COPY --from=1 a b": "no such stage", "STOPSIGNAL SOON": "signal", "SHELL bash": "list", "CMD ['a']": "JSON", "COYP a b": "unknown",
                           "RUN <<EOF": "heredoc", "ENV A=${B:?needed}": "needed", "FROM --platform=linux/arm64 base": "arm64", "FROM trigger": "ONBUILD",
                           "FROM a:$V": "build.args", "HEALTHCHECK true": "CMD", "RUN\u00a0x": "xa0", "ARG A = 1": "name", "USER a # b": "NAME",
                           "RUN --mount=type=cache,target=/a,sharing=lokced x": "lokced"}.items():
            self.assertRegex(self.plan(f"FROM base\n\n{line}\n").get("error", line), f"^Dockerfile:3: .*{says}")
        self.assertRegex(self.plan("# syntax=other/language\nFROM base")["error"], "^Dockerfile:1: the syntax")
        self.assertRegex(self.plan(b"FROM base\nRUN echo \xe4")["error"], "^Dockerfile:2: .*UTF-8")

    def test_the_platform_is_that_of_the_nodes(self) -> None:
        arm64 = {"architecture": ["arm64", "aarch64", "arm64"]}
        planned = self.plan("FROM --platform=linux/arm64/v8 base\nARG TARGETARCH BUILDPLATFORM\nENV A=$TARGETARCH:$BUILDPLATFORM\n", **arm64)
        self.assertIn("A=arm64:linux/arm64", planned["config"]["Env"])
        self.assertRegex(self.plan("FROM --platform=linux/amd64 base\n", **arm64)["error"], "linux/amd64.*nodes run linux/arm64")

    def test_limits_hold_at_their_boundaries(self) -> None:
        for line, most in ("FROM base\n", 99), ("RUN x\n", 1000), ("#", (1 << 20) - 10), ("ENV A=x$A$A\n", 16):
            self.assertNotIn("error", self.plan("FROM base\n" + line * most))
            self.assertIn("more than", self.plan("FROM base\n" + line * (most + 1))["error"])

    def test_encodings_and_line_ends_do_not_change_the_plan(self) -> None:
        text = "# Gr\u00fc\u00dfe\nFROM base\nRUN a \\ \n  b\nRUN <<EOF\nc\nEOF\n"
        self.assertEqual([step["arg"][2] for step in self.plan(text)["stages"][1]["steps"]], ["a   b", "c\n"])
        for encoding in "utf-8-sig", "utf-16", "utf-16-be", "cp1252":
            for end in "\r\n", "\r":
                self.assertEqual(self.plan(text.replace("\n", end).encode(encoding)), self.plan(text), (encoding, end))

    def test_mutated_files_give_a_plan_or_a_refusal(self) -> None:
        texts = [path.read_text() for path in sorted(SOURCE.glob("tests/integration/e2e/dockerfiles/*"))]
        pieces, draw, kinds = [*"\"'\\$=,[]{}<*/ \n\0\r", "<<", "\\u0000", "${", ""], random.Random(1), set()
        for _ in range(int(os.environ.get("MUTATIONS", 150))):
            text = draw.choice(texts)
            for _ in range(draw.randint(1, 3)):
                at = draw.randrange(len(text))
                text = text[:at] + draw.choice(draw.choice([pieces, text.split()])) + text[at + draw.choice([0, 1, 10]):]
            answer = self.plan(text)
            json.dumps(answer, ensure_ascii=False).encode()
            self.assertRegex(answer.get("error", "Dockerfile:"), "^Dockerfile:")
            kinds |= answer.keys()
        self.assertLessEqual({"error", "stages"}, kinds)

    def test_the_python_client_sends_exactly_the_files_that_the_rules_keep(self) -> None:
        from skep._cli.archive import Archive
        (self.folder / "skep.yaml").write_text("functions:\n  a: {image: ./Dockerfile}\n")
        for rules in "*.md\n/src/lib/", "*\n!src/lib", "src\n! **/*.py\n**/main.py", "**.txt\r\n  ./src/../README.md ", "#src\n*/*\n!*/*.sh", "**\n!**.py":
            kept = self.copied(".", rules)
            sent = tarfile.open(fileobj=io.BytesIO(Archive(str(self.folder), True).data.partition(b"\n")[2])).getnames()
            self.assertEqual([name for name in FILES[3:] if name in sent], [name for name in FILES[3:] if name in kept], rules)

    def test_the_python_client_sends_a_credential_only_if_a_rule_names_it(self) -> None:
        from skep._cli.archive import Archive
        (self.folder / "skep.yaml").write_text("image: ./Dockerfile\n")
        (self.folder / "src/.env").write_text("A=1")
        for file, rule, is_sent in ((".dockerignore", "!src", False), (".dockerignore", "!src/.env", True), (".dockerignore", "!**/*.env", False),
                                    (".skepignore", "!*", False), (".skepignore", "!.env", True)):
            (self.folder / file).write_text(rule)
            archive = Archive(str(self.folder), True)
            head, _, data = archive.data.partition(b"\n")
            self.assertEqual("src/.env" in tarfile.open(fileobj=io.BytesIO(data)).getnames(), is_sent, rule)
            kept = [path for path, original in json.loads(head)["originals"].items() if original is None]
            self.assertEqual(kept, [] if is_sent else ["src/.env"])


if __name__ == "__main__":
    sys.path += [sys.argv.pop(1), str(SOURCE / "clients/python")]
    unittest.main()
