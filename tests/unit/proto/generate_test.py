"""Runs proto/generate.py on edited copies of skep.proto.

usage: generate_test.py PROTOC_C
"""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

PROTO = Path(__file__).resolve().parents[3] / "proto"
PROTOC_C = sys.argv.pop(1)
OLDEST = 21
LATEST = 100
LATER = f'[(since) = {LATEST}, (feature) = "a // b"]'
# The build does not need the package that has descriptor.proto, and protoc needs only this much of it.
DESCRIPTOR = """syntax = "proto2";
package google.protobuf;
message MessageOptions { extensions 1000 to max; }
message FieldOptions { extensions 1000 to max; }
"""


class Generate(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.out = self.directory / "out"
        self.source = (PROTO / "skep.proto").read_text(encoding="utf-8")
        (self.directory / "version.h").write_text(f"enum {{ VERSION_OLDEST = {OLDEST}, VERSION_LATEST = {LATEST} }};\n")

    def added(self, message: str, line: str, end: str = "\n}") -> str:
        at = self.source.index(end, self.source.index(f"message {message} {{"))
        return f"{self.source[:at]}\n{line}{self.source[at:]}"

    def with_command(self, option: str) -> str:
        return self.added("Command", "Extra extra = 999;", "\n  }") + f"message Extra {{\n{option}\nbool on = 1;\n}}\n"

    def run_on(self, source: str) -> subprocess.CompletedProcess[str]:
        (self.directory / "skep.proto").write_text(source, encoding="utf-8")
        command = [sys.executable, "-IS", str(PROTO / "generate.py"), "skep.proto", "version.h", PROTOC_C, "out"]
        return subprocess.run(command, cwd=self.directory, capture_output=True, text=True, check=False)

    def generates(self, source: str, *texts: str) -> None:
        done = self.run_on(source)
        self.assertEqual(done.returncode, 0, done.stderr)
        output = "".join(path.read_text() for path in self.out.iterdir())
        self.assertEqual([text for text in texts if text not in output], [])

    def refuses(self, source: str, line: str, pattern: str) -> None:
        done = self.run_on(source)
        self.assertEqual(done.returncode, 1, line)
        self.assertRegex(done.stderr, rf"(?m)^skep.proto:{source.splitlines().index(line) + 1}:.*{pattern}")
        self.assertFalse(self.out.exists())

    def refuses_field(self, message: str, line: str, pattern: str) -> None:
        self.refuses(self.added(message, line), line, pattern)

    def test_a_field_of_a_message_needs_no_version(self) -> None:
        self.generates(self.added("Call", "bytes extra = 999 [(bytes_kind) = ID];"), "F(ID, extra)", "ProtobufCBinaryData extra;")

    def test_a_replicated_field_gets_its_version(self) -> None:
        self.generates(self.added("State", f"bytes extra = 998 [(bytes_kind) = DIGEST, {LATER[1:]}; // A note.\nrepeated Pair more = 999 {LATER};"),
                       "F(DIGEST, extra)", "L(pair, more)", f'F(DIGEST, state, extra, {LATEST}, "a // b")', f'L(state, more, {LATEST}, "a // b")')

    def test_a_command_gets_its_version(self) -> None:
        self.generates(self.with_command('option (replicated) = {since: 70, feature: "x", fields: 1};'), "X(extra, Extra, EXTRA)", 'T(extra, 70, "x")')

    def test_a_type_of_the_oldest_version_needs_version_1(self) -> None:
        self.generates(self.source, 'T(command_deploy, 1, "")')

    def test_a_replicated_field_without_a_version_is_refused(self) -> None:
        for message in ("CommandSpawn", "State", "StateJob", "ScheduleSpec", "VulnMatch"):
            self.refuses_field(message, "bool extra = 999;", rf"a new field of {message} is replicated and has no version: add `\[\(since\)")
        self.refuses_field("Text", "repeated Pair extra = 2;", "has no version")

    def test_a_replicated_type_without_a_version_is_refused(self) -> None:
        self.refuses(self.with_command(""), "message Extra {", r"has no version: add `option \(replicated\) = .*fields: 1")
        self.refuses(self.added("ScheduleSpec", f"repeated LogMark extra = 999 {LATER};"), "message LogMark {", "has no version")

    def test_a_later_nested_part_must_be_repeated(self) -> None:
        self.refuses_field("State", "Pair extra = 999;", "has no version")
        self.refuses_field("State", f"Pair extra = 999 {LATER};", "make it repeated")

    def test_a_wrong_version_of_a_field_is_refused(self) -> None:
        for message, since, pattern in (("State", LATEST + 1, "raise VERSION_LATEST"), ("State", OLDEST, "remove `since`"), ("Call", 70, "remove the version")):
            self.refuses_field(message, f'bool extra = 999 [(since) = {since}, (feature) = "x"];', pattern)
        line = 'bool extra = 2 [(since) = 70, (feature) = "y"];'
        self.refuses(self.with_command(f'option (replicated) = {{since: 70, feature: "x", fields: 1}};\n{line}'), line, "remove `since`")

    def test_a_wrong_option_of_a_type_is_refused(self) -> None:
        for values, pattern in ((f'since: {LATEST + 1}, feature: "x", fields: 1', "raise VERSION_LATEST"),
                                (f'since: {OLDEST}, feature: "x", fields: 1', "remove `since`"), ("since: 70, fields: 1", "cannot read"),
                                ('since: 70, feature: "x", fields: 2', "stored data needs all")):
            line = f"option (replicated) = {{{values}}};"
            self.refuses(self.with_command(line), line, pattern)

    def test_what_the_codec_does_not_support_is_refused(self) -> None:
        for line, pattern in (("double extra = 999;", "unknown type"), ("repeated string extra = 999;", "no lists of string"),
                              ("optional bool extra = 999;", "cannot read"), ("bool a = 998; bool b = 999;", "cannot read"),
                              ("oneof body {", "cannot read"), ("bool extra = 999 [(since) = 7];", "cannot read the options"),
                              ("string extra = 999 [(bytes_kind) = ID];", "not of the type bytes"), ("repeated Call extra = 999;", "contains itself")):
            self.refuses_field("Call", line, pattern)
        self.refuses_field("Command", "bool extra = 3;", "would ignore")
        self.refuses(self.added("Envelope", "Pair extra = 999;", "\n  }"), "Pair extra = 999;", "named after it")

    def test_an_error_of_protoc_names_the_original_line(self) -> None:
        self.refuses_field("Call", "bool extra = 1;", "already been used")

    def test_only_changed_files_are_rewritten(self) -> None:
        source = self.added("State", f"bool extra = 999 {LATER};")
        self.generates(source)
        times = {path: path.stat().st_mtime_ns for path in self.out.iterdir()}
        self.generates(source.replace("message Call {", "// A note.\nmessage Call {").replace("a // b", "c"))
        self.assertEqual([path.name for path in times if path.stat().st_mtime_ns != times[path]], ["skep.since.h"])

    def test_the_file_with_its_options_is_valid_protobuf(self) -> None:
        descriptor = self.directory / "google/protobuf/descriptor.proto"
        descriptor.parent.mkdir(parents=True)
        descriptor.write_text(DESCRIPTOR)
        subprocess.run([PROTOC_C, f"-I{PROTO}", "-I.", "--descriptor_set_out=set", str(PROTO / "skep.proto")], cwd=self.directory, check=True)


if __name__ == "__main__":
    unittest.main()
