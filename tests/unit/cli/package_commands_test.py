"""The decisions of the Python package's commands that need no cluster."""

import contextlib
import pathlib
import sys
import tempfile
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "clients/python"))

import skep  # noqa: E402
from skep._cli import api, console, functions, logs, parse, shell, spawn, volume_copy  # noqa: E402

WHOLE_ID = "v-01MAMNY8" + "A" * 18


class EarlierCommandLines(unittest.TestCase):
    def test_exec_takes_negative_numbers_and_words_with_spaces(self) -> None:
        for command in (["head", "-5", "file"], ["seq", "-1.5", "2"], ["echo", "- a"], ["echo", "--a b"]):
            args = parse.parse(["exec", "f", *command, "--timeout=1 m"])
            self.assertEqual((args.words, args.seconds("timeout")), (["f", *command], 60))
        self.assertRaisesRegex(skep.Invalid, "unknown option", parse.parse, ["exec", "f", "ls", "-l"])

    def test_a_whole_id_is_not_searched_in_a_namespace(self) -> None:
        with mock.patch.object(api, "client") as client, mock.patch.object(api, "rows", return_value=[{"invocation": WHOLE_ID, "function": "a/f"}]):
            shell._sandbox(parse.parse(["shell", WHOLE_ID, "--in", "b"]))
            client().attach.assert_called_once_with(WHOLE_ID)
            with mock.patch.object(logs, "_lines", return_value=[]) as lines:
                logs.run(parse.parse(["logs", WHOLE_ID, "--in", "b", "--times"]))
            lines.assert_called_once_with(f"/invocations/{WHOLE_ID}/logs", {})


class WaitForRevision(unittest.TestCase):
    def assert_ends(self, changes: list[dict[str, object]], code: int, message: str, state_in_history: str = "") -> None:
        """Each answer of the leader is a starting function with one of the changes."""
        starting = {"revision": "new", "start": "starting", "rollout": "done", "start_why": "full", "trial_why": "full", "failed_why": "exit 1"}
        answers = [starting | change for change in changes]

        def rows(query: str, name: str) -> list[dict[str, object]]:
            if query == "history":
                return [{"revision": "new", "state": state_in_history}]
            return [answers.pop(0)]

        with mock.patch.object(api, "rows", rows), mock.patch.object(console, "tell") as tell, mock.patch("time.sleep"):
            self.assertEqual(functions._await_revision("f"), code)
        self.assertEqual(answers, [])
        self.assertRegex("".join(call.args[0] for call in tell.call_args_list), message)

    def test_a_lack_of_capacity_fails_only_after_an_eviction(self) -> None:
        evicted = {"start_evicted": True}
        self.assert_ends([{}, {"start": "waiting"}], 0, "starts when a node has capacity")
        self.assert_ends([evicted, {}, {"start": "waiting"}], 1, "an instance was evicted")
        self.assert_ends([evicted, evicted | {"start": "idle", "trial": "failed"}], 1, "did not start")
        self.assert_ends([evicted, {"start": "ready"}], 0, "^$")
        self.assert_ends([evicted, {"start": "ready", "rollout": "running"}, {"start": "waiting"}], 0, "starts when a node has capacity")

    def test_an_eviction_without_a_new_instance_fails(self) -> None:
        evicted, idle = {"start_evicted": True}, {"start": "idle", "trial": "passed"}
        self.assert_ends([evicted, idle | evicted], 1, "the freed capacity is gone")
        self.assert_ends([evicted, idle | {"start_evicted": False}], 0, "^$")
        self.assert_ends([evicted, idle, {}, {"start": "ready"}], 0, "^$")
        with mock.patch.object(functions, "_ADOPTION_S", 0):
            self.assert_ends([evicted, idle], 1, "the leader was lost")

    def test_a_revision_that_was_rolled_back_fails_also_under_a_new_leader(self) -> None:
        self.assert_ends([{"start": "failed", "trial": "running"}, {"revision": "old", "failed_revision": "new"}], 1, "back to revision old")
        self.assert_ends([{}, {"revision": "old"}], 1, "did not start", state_in_history="failed")
        self.assert_ends([{}, {"revision": "newer"}], 0, "has replaced")

    def test_a_restart_ends_with_its_trial(self) -> None:
        running = {"restart": "finished", "start": "ready", "trial": "running", "failed_why": "no node", "trial_why": "full"}
        for trial, code, message in (("passed", 0, "^$"), ("failed", 1, "do not start: no node"), ("skipped", 0, "untested")):
            answers = [[running], [running | {"trial": trial}]]
            with mock.patch.object(api, "rows", side_effect=answers), mock.patch.object(console, "tell") as tell, mock.patch("time.sleep"):
                self.assertEqual(functions._await_restart("f"), code)
            self.assertRegex("".join(call.args[0] for call in tell.call_args_list), message)

    def test_a_restart_without_a_trial_succeeds_only_with_a_new_instance(self) -> None:
        idle: dict[str, object] = {"restart": "finished", "start": "idle", "trial": "passed"}
        inherited, release = idle | {"trial_inherited": True}, idle | {"start": "ready", "canary_revision": "new"}
        for rows, code in (
            ([inherited, inherited], 5),
            ([inherited, inherited | {"start": "starting"}, idle | {"start": "ready"}], 0),
            ([release | {"restart": "waiting"}, release], 0),
            ([release | {"restart": "running"}, idle, idle], 5),
        ):
            with mock.patch.object(api, "rows", side_effect=[[row] for row in rows]) as asked, mock.patch.object(console, "tell"):
                with mock.patch("time.sleep"), mock.patch.object(functions, "_ADOPTION_S", 0):
                    self.assertEqual((functions._await_restart("f"), asked.call_count), (code, len(rows)))


class SpawnEach(unittest.TestCase):
    def lines(self, *reads: bytes) -> list[bytes]:
        with mock.patch("os.read", side_effect=[*reads, b""]), mock.patch("sys.stdin"):
            return [line for batch in spawn._checked_batches() for line in batch]

    def test_lines_are_the_same_however_they_arrive(self) -> None:
        self.assertEqual(self.lines(), [])
        self.assertEqual(self.lines(b"\xef\xbb\xbf1\r", b"\n\na\rb\r"), [b"1", b"", b"a\rb"])
        self.assertEqual(self.lines(b"[\n", b"a\n", b"b\n"), [b"[", b"a", b"b"])
        self.assertEqual(self.lines(b'["[", "\\"{"],\n[2]\n'), [b'["[", "\\"{"],', b"[2]"])

    def test_input_of_another_form_is_refused(self) -> None:
        for reads in ([b"[\n  1\n]\n"], [b"[\n", b"  1\n]\n"], [b'[{"a": 1},\n {"a": 2}]\n']):
            self.assertRaisesRegex(skep.Invalid, "spans several lines", self.lines, *reads)
        self.assertRaisesRegex(skep.Invalid, "CR alone", self.lines, b"1\r2\r")
        self.assertRaisesRegex(skep.Invalid, "UTF-16", self.lines, "1\n2\n".encode("utf-16"))


class VolumeGet(unittest.TestCase):
    def copied(self, names: list[str], is_windows: bool) -> list[str]:
        entries = [{"name": name, "type": "file", "misnamed": False, "executable": False} for name in names]
        with contextlib.ExitStack() as stack:
            folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
            stack.enter_context(mock.patch.object(volume_copy, "_IS_WINDOWS", is_windows))
            stack.enter_context(mock.patch.object(console, "warn"))
            stack.enter_context(mock.patch.multiple(volume_copy.volume_command, describe=lambda *_: {"type": "directory"}, entries=lambda *_: entries))
            copy = volume_copy.Copy(mock.Mock(read_file=lambda _: [b"data"]))
            copy.get("", str(folder / "copy"))
            self.assertEqual([path.name for path in folder.iterdir()], ["copy"])
            self.assertEqual(copy.files + copy.left_out, len(names))
            return sorted(path.name for path in (folder / "copy").iterdir())

    def test_a_name_stays_in_the_directory(self) -> None:
        self.assertEqual(self.copied(["..", ".", "", "../a", "a\0", "CON", "a:b"], is_windows=False), ["CON", "a:b"])

    def test_windows_gets_no_device_stream_or_path(self) -> None:
        special = ["..\\a", "C:a", "file:stream", ".. ", "a.", "CON", "nul.txt", "com1 .log", "CONOUT$", "a?"]
        self.assertEqual(self.copied([*special, ".env", "console.txt"], is_windows=True), [".env", "console.txt"])


if __name__ == "__main__":
    unittest.main()
