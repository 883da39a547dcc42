"""The messages of skep.app.values, and what a Dict and a sandbox's file do in the client.

values_libraries_test.py has the kinds that need other packages than numpy.
"""

import argparse
import asyncio
import builtins
import collections
import dataclasses
import datetime
import decimal
import fractions
import http
import io
import json
import math
import os
import pathlib
import pickle
import subprocess
import sys
import tempfile
import threading
import traceback
import types
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import numpy
import skep
from skep._caller import encoding
from skep._client import sandbox_end, sandbox_files
from skep.app import dictionary, place, value_plain, values, volume_sandbox
from skep._caller.aio import BLOCKING, LOOP, complete
from skep.app.value_format import DEPTH_MAX, ERROR_BYTES_MAX
from values_fuzz import check, sweep
from values_samples import SAMPLES, Jar, TooHeavy, message, tag

ran = []


class Plain:
    def __init__(self):
        ran.append("init")


@dataclasses.dataclass
class Finalized:
    def __del__(self):
        ran.append("del")


@dataclasses.dataclass
class Derived:
    side: int
    unit = "m"

    def __post_init__(self):
        self.area = self.side ** 2


def trip(value, **options):
    return values.loads(values.dumps(value, **options), pickle=options.get("pickle", False))


def nested(depth, wrap):
    value = b""
    for _ in range(depth):
        value = wrap(value)
    return value


def raised(error):
    try:
        raise error
    except BaseException as caught:
        return caught


class Values(unittest.TestCase):
    def test_each_kind_arrives_unchanged(self):
        for value in [*SAMPLES, SAMPLES]:
            with self.subTest(value=ascii(value)[:80]):
                self.assertEqual((trip(value), repr(trip(value))), (value, repr(value)))
        self.assertTrue(math.isnan(trip(math.nan)))
        self.assertTrue(trip([-7**20_000]) == [-7**20_000])
        self.assertEqual(trip(io.BytesIO(b"abc")).read(), b"abc")
        self.assertIs(trip(http.HTTPStatus.OK), http.HTTPStatus.OK)
        self.assertEqual(trip(Derived(3)).area, 9)

    def test_an_attribute_may_hide_a_default_of_its_dataclass(self):
        sent = Derived(3)
        sent.unit = "cm"
        self.assertEqual((trip(sent).unit, trip(Derived(3)).unit), ("cm", "m"))

    def test_each_nan_is_a_key_of_its_own(self):
        self.assertEqual(list(trip({float("nan"): 1, float("nan"): 2}).values()), [1, 2])

    def test_keys_that_are_costly_to_compare_are_refused(self):
        long = 7**3000 * sys.hash_info.modulus
        lazy = next(one for one in map(range, range(10**6, 10**7)) if hash(hash(one)) == hash(one))
        for pair in ([decimal.Decimal(0), long], [decimal.Decimal(0), fractions.Fraction(long, 2)], [numpy.int64(hash(lazy)), lazy]):
            for wrap in (lambda key: key, lambda key: (1, (key,)), lambda key: frozenset([key]), lambda key: Jar(key, ())):
                data = values.dumps(tuple(map(wrap, pair)))
                self.assertRaisesRegex(skep.Invalid, "keys compare", values.loads, data.replace(b'"tuple"', b'"set"  ', 1))
        for sent in ({decimal.Decimal(1), long, 0}, {(decimal.Decimal(n), long) for n in (-1, -2)}, {(numpy.int64(n), (1,)) for n in (-1, -2)}):
            self.assertTrue(trip(sent) == sent)

    def test_no_constructor_expands_a_range(self):
        errors = [SyntaxError("bad", ("a.py", 1, 2, "x")), OSError(2, "no", "a"), UnicodeDecodeError("utf-8", b"\xff", 0, 1, "bad")]
        sweep([*SAMPLES, *errors, io.BytesIO(), numpy.ones(2), numpy.array([None]), skep.Dict("a"), skep.Volume.from_name("a")], range(10**6))
        for name in ("SyntaxError", "TabError", "ExceptionGroup"):
            self.assertTrue(check(message(tag("error", "builtins", name, name, "", ["bad", tag("range", 0, 10**6, 1)], [], []))))
        noted = values.loads(message(tag("error", "builtins", "KeyError", "KeyError", "", [], ["__notes__"], [tag("range", 0, 10**6, 1)])))
        self.assertEqual(vars(noted), {})

    def test_a_value_that_cannot_be_read_costs_only_itself(self):
        (closed := io.BytesIO()).close()
        before, lost, after = trip([b"a", closed, b"b"], lenient=True)
        self.assertEqual((before, type(lost), after), (b"a", values.NotSent, b"b"))
        self.assertRaisesRegex(skep.Invalid, r"value\[0\] is a .*BytesIO.*closed file", values.dumps, [closed])

    def test_pickle_keeps_the_class_of_an_array(self):
        sent = numpy.rec.array([(1, 2.0)], names="a,b")
        self.assertEqual((type(trip(sent)), type(trip(sent, pickle=True))), (numpy.ndarray, numpy.recarray))

    def test_the_format_does_not_change(self):
        golden = b'\xffSK1\x2b\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0{"$":["tuple",[{"a":1},{"$":["bytes",2]}]]}hi'
        self.assertEqual((values.dumps(({"a": 1}, b"hi")), values.loads(golden)), (golden, ({"a": 1}, b"hi")))

    def test_other_containers_arrive_as_built_in_types(self):
        sent = [{"a": 1}.items(), collections.ChainMap({"a": 1}), collections.defaultdict(lambda: 0, a=1), os.terminal_size((1, 2))]
        self.assertEqual(repr(trip(sent)), "[[('a', 1)], {'a': 1}, {'a': 1}, (1, 2)]")

    def test_parsed_options_and_a_finished_command_keep_their_attributes(self):
        for value in (argparse.Namespace(rate=0.1, names=["a"]), subprocess.CompletedProcess(["ls"], 2, b"out", None)):
            self.assertEqual(trip(value), types.SimpleNamespace(**vars(value)))

    def test_a_receiver_without_numpy_gets_scalars_as_numbers(self):
        scalars = [numpy.bool_(True), *(numpy.dtype(code).type(-1.5) for code in "f2 f4 f8".split()),
                   *(numpy.dtype(code).type(numpy.iinfo(code).min or numpy.iinfo(code).max) for code in "i1 i2 i4 i8 u1 u2 u4 u8".split())]
        data, array, numbers = values.dumps(scalars), values.dumps(numpy.array(1)), [scalar.item() for scalar in scalars]
        with mock.patch.dict(sys.modules, numpy=None):
            self.assertEqual(repr(values.loads(data)), repr(numbers))
            self.assertRaisesRegex(skep.Invalid, "needs the package numpy", values.loads, array)

    def test_arrays_keep_dtype_and_shape_and_are_writable(self):
        grid = numpy.arange(12).reshape(3, 4)
        record = numpy.ones(2, numpy.dtype([("a", "u1"), ("b", "f8", (2,))], align=True))
        for sent in [*(grid.astype(code) for code in "? i1 >u4 f2 g c16 S3 U2 M8[ms] m8[2D] O".split()), grid.T, grid[::2, ::-1], grid[0, ::2], grid[:0],
                     numpy.array(1), record]:
            with self.subTest(dtype=sent.dtype, shape=sent.shape):
                back = trip(sent)
                self.assertEqual((back.dtype.names or back.dtype, back.shape, back.flags.writeable), (sent.dtype.names or sent.dtype, sent.shape, True))
                self.assertTrue((back == sent).all())
        for sent in (numpy.float64(1), numpy.float32(1), numpy.bool_(True), numpy.str_(""), numpy.datetime64("2020-01-01")):
            self.assertEqual((type(trip(sent)), trip(sent)), (type(sent), sent))
        self.assertRaisesRegex(skep.Invalid, "mask", values.dumps, numpy.ma.array([1], mask=[True]))

    def test_a_refusal_names_the_place(self):
        with self.assertRaisesRegex(skep.Invalid, r"^input\['jars'\]\[1\]\.labels\[0\] is a values_test.Plain, .*pickle=True"):
            values.dumps({"jars": (1, Jar(1, [Plain.__new__(Plain)]))}, what="input")

    def test_a_result_that_cannot_be_sent_raises_when_used(self):
        before, lost, after = trip([b"a", object(), b"b"], lenient=True)
        self.assertEqual((before, after), (b"a", b"b"))
        self.assertIn("object that was not sent", str(lost))
        for use in (bool, len, list, lambda value: value.name, lambda value: value == 1):
            self.assertRaisesRegex(skep.Invalid, "cannot leave its function", use, lost)

    def test_depth_is_limited_on_both_sides(self):
        for wrap in (lambda value: [value], lambda value: {1: value}, lambda value: Jar(value, None)):
            self.assertEqual(trip(nested(DEPTH_MAX, wrap)), nested(DEPTH_MAX, wrap))
            self.assertRaisesRegex(skep.Invalid, "levels", values.dumps, nested(DEPTH_MAX + 1, wrap))
        self.assertEqual(trip(['\\"[' * 1000, "\\", "[" * 1000]), ['\\"[' * 1000, "\\", "[" * 1000])
        self.assertRaisesRegex(skep.Invalid, "levels", values.loads, message(b'["\\\\",' + b"[" * 500 + b"]" * 501))
        cycle = []
        cycle += [cycle, cycle]
        self.assertIn("contains itself", repr(trip(cycle, lenient=True)))
        back = trip(cycle, pickle=True)
        self.assertIs(back[0], back)

    def test_pickle_needs_both_sides_and_is_the_last_resort(self):
        data = values.dumps([Plain.__new__(Plain)], pickle=True)
        self.assertIsInstance(values.loads(data, pickle=True)[0], Plain)
        self.assertRaisesRegex(skep.Invalid, "both sides", values.loads, data)
        self.assertEqual(values.dumps(SAMPLES, pickle=True), values.dumps(SAMPLES))

    def test_a_script_and_its_imported_form_share_their_classes(self):
        script = ("import dataclasses, sys; from skep.app import values; values.main_name = 'values_test'\n"
                  "@dataclasses.dataclass\nclass Derived: side: int\nclass Plain: pass\n"
                  "back = values.loads(sys.stdin.buffer.read(), pickle=True); assert list(map(type, back)) == [Derived, Plain]\n"
                  "sys.stdout.buffer.write(values.dumps(back, pickle=True))")
        sent = values.dumps([Derived(2), Plain.__new__(Plain)], pickle=True)
        done = subprocess.run([sys.executable, "-B", "-c", script], input=sent, stdout=subprocess.PIPE, check=True)
        self.assertEqual(list(map(type, values.loads(done.stdout, pickle=True))), [Derived, Plain])

    def test_a_handle_is_rebuilt_by_its_registered_function(self):
        kind = type("Ticket", (), {})
        values.register("Ticket", kind, lambda ticket: ("id", 7), list)
        self.assertEqual(trip({"a": kind()}), {"a": ["id", 7]})

    def test_a_stream_may_be_cut_anywhere(self):
        data = b"".join(values.frame(values.dumps(value)) for value in SAMPLES)
        for size in (1, 19, 20, 21, 100, len(data)):
            reader = values.Reader()
            self.assertEqual([value for at in range(0, len(data), size) for value in reader.feed(data[at:at + size])], SAMPLES)
            reader.close()
        self.assertEqual(list(reader.feed(data[:21])), [])
        self.assertRaisesRegex(skep.Invalid, "middle", reader.close)

    def test_forged_messages_make_no_object_and_import_nothing(self):
        ran.clear()  # Other tests make such objects themselves.

        def record(module, name, *fields):
            return message(tag("record", "dataclass", module, name, fields, [0] * len(fields), []))

        import pstats  # noqa: F401  It has a dataclass.
        huge = tag("range", 0, 10**12, 1)
        for name, data in {
            "pickle": message(tag("pickle", None, 5), pickle.dumps(1)),
            "a library's dataclass": record("pstats", "StatsProfile", "total_tt", "func_profiles"),
            "a class through an own module": record(__name__, "subprocess.Popen"),
            "a module that is not imported": record("this", "s"),
            "a plain class": record(__name__, "Plain"),
            "a finalizer": record(__name__, "Finalized"),
            "an attribute that hides a method": record(__name__, "Derived", "side", "__post_init__"),
            "a missing field": record(__name__, "Derived"),
            "pointers": message(tag("ndarray", "|O", [1], "C", False, 8), bytes(8)),
            "a shape without bytes": message(tag("ndarray", "|u1", [10**12], "C", False, 1), b"x"),
            "a tuple of a range": message(tag("tuple", huge)),
            "bytes used twice": message([tag("bytes", 1)] * 2, b"x"),
            "bytes not used": message([], b"x"),
            "colliding keys": message(tag("set", [n * sys.hash_info.modulus for n in range(1000)])),
            "a long number": message(b"9" * 5000),
            "a long fraction": message(tag("Fraction", 1, tag("int", "f" * 5000))),
            "an unknown handle": message(tag("handle", "Client", "")),
            "plain JSON": json.dumps(list(range(20))).encode(),
            "a cut message": values.dumps(b"abc")[:-1],
        }.items():
            with self.subTest(name):
                self.assertRaises(skep.Invalid, values.loads, data)
        self.assertEqual((ran, "this" in sys.modules), ([], False))


class Errors(unittest.TestCase):
    def trip(self, error, **options):
        data = values.dump_error(raised(error), **options)
        self.assertLessEqual(len(data), ERROR_BYTES_MAX)
        return values.load_error(data)

    def test_class_text_and_attributes_arrive(self):
        for error in (TooHeavy(9, limit=8), KeyError("a"), FileNotFoundError(2, "No such file", "a"), UnicodeDecodeError("utf-8", b"\xff", 0, 1, "bad"),
                      subprocess.CalledProcessError(3, ["ls"], b"out"), json.JSONDecodeError("bad", "{", 1), skep.Busy("full")):
            for back in (self.trip(error), trip(error)):
                self.assertEqual((type(back), str(back), vars(back)), (type(error), str(error), vars(error)))

    def test_the_name_of_what_is_missing_arrives(self):
        for send in (self.trip, trip):
            back = send(ModuleNotFoundError("no", name="a", path="b"))
            self.assertEqual((back.name, back.path, vars(back)), ("a", "b", {}))
            self.assertEqual([send(kind("no", name="a")).name for kind in (AttributeError, NameError)], ["a", "a"])

    def test_a_group_arrives_whole_or_as_a_remote_error(self):
        group = builtins.ExceptionGroup
        self.assertEqual(repr(self.trip(group("all", [ValueError(1)]))), repr(group("all", [ValueError(1)])))
        self.assertIs(type(self.trip(group("all", [ValueError("x" * 10_000)]))), values.RemoteError)
        self.assertEqual(self.trip(SyntaxError("bad", ("a.py", 1, 2, "x"))).filename, "a.py")

    def test_the_traceback_is_the_cause_without_hidden_frames(self):
        back = self.trip(ValueError("no"))
        self.assertIn("in raised", "".join(traceback.format_exception(type(back), back, None)))
        self.assertEqual(str(self.trip(ValueError("no"), hide=[os.path.dirname(__file__)]).__cause__).strip(), "ValueError: no")

    def test_an_unknown_class_keeps_its_built_in_base(self):
        data = values.dump_error(TooHeavy(9, limit=8))
        with mock.patch.dict(sys.modules, values_samples=None):
            back = values.load_error(data)
        self.assertEqual((isinstance(back, ValueError), isinstance(back, values.RemoteError)), (True, True))
        self.assertEqual(str(back), "values_samples.TooHeavy: 9 g exceed 8 g")

    def test_no_exception_ends_the_receiver_or_makes_another_object(self):
        self.assertIs(type(self.trip(SystemExit(1))), values.RemoteError)
        self.assertIs(type(values.loads(message(tag("error", __name__, "Plain", "object", "", [], [], [])))), values.RemoteError)
        self.assertRaises(skep.Invalid, values.load_error, values.dumps([1, 2, 3]))

    def test_an_attribute_may_fill_the_space_of_an_exception(self):
        self.assertEqual(self.trip(subprocess.CalledProcessError(3, ["ls"], stderr="e" * 13_000)).stderr, "e" * 13_000)
        cut = self.trip(subprocess.CalledProcessError(3, ["ls"], stderr="e" * 20_000 + "the cause")).stderr
        self.assertRegex(cut, r"^e{2000,} \[\.\.\.\] e{7000,}the cause$")

    def test_a_large_exception_is_cut_and_keeps_its_class(self):
        back = self.trip(subprocess.CalledProcessError(3, ["ls"], bytes(1 << 20), list(range(10_000))))
        self.assertEqual((back.returncode, back.cmd, type(back.stderr)), (3, ["ls"], values.NotSent))
        for error in (ValueError("\0\U0001f600" * 100_000), ValueError(*range(10_000)), ValueError(object())):
            self.assertIs(type(self.trip(error)), ValueError)


class InFolder(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))


class Dicts(InFolder):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.object(dictionary, "MOUNT", str(self.folder)))
        self.enterContext(mock.patch.object(place, "is_local", lambda: False))
        self.made = skep.Dict("made")

    def test_a_misspelled_name_is_refused_and_not_created(self) -> None:
        self.enterContext(mock.patch.dict(place.INSTANCE, namespace="lab"))
        self.addCleanup(dictionary.cluster.namespace.cache_clear)
        typo = skep.Dict.from_name("mad")
        self.made["key"] = 1
        for use in (typo.hydrate, typo.len, lambda: "key" in typo, lambda: typo.get("key"), lambda: typo.put("key", 2), lambda: list(typo)):
            self.assertRaisesRegex(skep.exception.NotFoundError, "there is no Dict mad.*create_if_missing=True", use)
        self.assertEqual(skep.Dict.from_name("made")["key"], 1)
        self.assertEqual(skep.Dict.from_name("new", create_if_missing=True).len(), 0)
        self.assertEqual(sorted(os.listdir(self.folder)), ["made", "new"])

    def test_an_unknown_id_is_refused(self) -> None:
        self.enterContext(mock.patch.dict(place.INSTANCE, namespace="lab"))
        self.addCleanup(dictionary.cluster.namespace.cache_clear)
        self.assertRaisesRegex(skep.exception.NotFoundError, "there is no Dict unknown", skep.Dict.from_id("unknown").len)
        with skep.Dict.ephemeral() as unwritten:
            self.assertEqual(skep.Dict.from_id(unwritten.object_id).len(), 0)
        self.assertEqual(os.listdir(self.folder), [])
        with mock.patch.object(place, "is_local", lambda: True), mock.patch("skep.app.volume._existing", return_value=set()):
            self.assertRaisesRegex(skep.exception.NotFoundError, "there is no volume unknown", skep.Volume.from_id("unknown").listdir, "/")

    def test_a_pickled_dict_keeps_create_if_missing_in_another_process(self) -> None:
        self.enterContext(mock.patch.dict(place.INSTANCE, namespace="lab"))
        self.addCleanup(dictionary.cluster.namespace.cache_clear)
        with mock.patch.object(dictionary, "_creatable", set()):
            sent = pickle.dumps(skep.Dict.from_name("sent", create_if_missing=True))
        pickle.loads(sent)["key"] = 1
        self.assertEqual(skep.Dict.from_name("sent")["key"], 1)

    def test_handles_in_a_pickle_of_0_3_0_work(self) -> None:
        made, volume = object.__new__(skep.Dict), object.__new__(skep.Volume)
        vars(made).update(name="made")
        vars(volume).update(name="notes", read_only_mount=False, _should_exist=True, _server=None)
        self.enterContext(mock.patch.dict(place.INSTANCE, volumes={str(self.folder): "notes"}))
        made["key"] = 1
        self.assertEqual([entry.path for entry in volume.read_only().listdir("/")], ["made"])

    def test_an_entry_that_cannot_be_decoded_survives_pop_and_can_be_deleted(self):
        self.made.update(a=Jar(1), b=Jar(2))
        with mock.patch.dict(sys.modules, values_samples=None):
            self.assertRaises(skep.Invalid, self.made.pop, "a")
            del self.made["b"]
        self.assertEqual(dict(self.made.items()), {"a": Jar(1)})
        self.assertRaises(KeyError, self.made.__delitem__, "b")

    def test_the_entries_of_release_0_2_0_open_and_are_written_alike(self):
        stored = {
            "4cf6829aa93728e8f3c97df913fb1bfa95fe5810e2933a05943f8312a98d9cf2":
                b'\x17\0\0\0\0\0\0\0\xffSK1\x03' + bytes(15) + b'"a"*\0\0\0\0\0\0\0\xffSK1\x15\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0[1,{"$":["bytes",1]}]x',
            "ae89f0ff6079e970d2bff23060fd1c13089f8a85700f453e4096e94659c897d6":
                b'G\0\0\0\0\0\0\0\xffSK13' + bytes(15) + b'{"$":["tuple",[1.0,{"$":["frozenset",["b","a"]]}]]}\x18\0\0\0\0\0\0\0\xffSK1\x04' + bytes(15) + b"null",
            ".skep-partial-0123": b"the beginning of an entry",
        }
        (self.folder / "made").mkdir()
        for name, content in stored.items():
            (self.folder / "made" / name).write_bytes(content)
        self.assertEqual(dict(self.made.items()), {"a": [1, b"x"], (1, frozenset("ab")): None})
        self.assertIsNone(self.made.pop((1, frozenset("ab"))))
        self.made["a"] = [1, b"x"]
        name = next(iter(stored))
        self.assertEqual((self.folder / "made" / name).read_bytes(), stored[name])

    def test_a_key_is_written_and_deleted_again_and_may_be_long(self):
        key = "k" * 10_000
        for value in (1, 2):
            self.made[key] = value
            self.assertEqual((self.made[key], list(self.made.keys())), (value, [key]))
        del self.made[key]
        self.assertRaises(KeyError, self.made.__delitem__, key)

    def test_times_of_numpy_are_neither_integers_nor_none(self):
        keys = [None, numpy.datetime64("NaT", "ns"), 1, numpy.datetime64(1, "ns"), 1000, numpy.datetime64(1000, "ns"), numpy.timedelta64(1000, "ns")]
        for number, key in enumerate(keys):
            self.made[key] = number
        self.assertEqual([self.made[key] for key in keys], list(range(len(keys))))
        self.assertEqual(self.made[datetime.datetime(1970, 1, 1, microsecond=1)], 5)

    def test_a_script_names_its_classes_alike_before_and_after_a_run(self):
        for before, encode in (("", "dictionary_entries._canonical"), ("@skep.App().function()\ndef work(): pass", "values.dumps")):
            (self.folder / "script.py").write_text(
                f"import enum, skep\nfrom skep.app import dictionary_entries, local_files, values\nclass Color(enum.Enum): RED = 1\n{before}\n"
                f"first = {encode}((Color.RED,)); local_files.import_name('__main__'); assert first == {encode}((Color.RED,))")
            subprocess.run([sys.executable, "-B", self.folder / "script.py"], check=True)


class Volumes(InFolder):
    def test_a_link_to_a_file_is_listed_as_a_link(self):
        self.enterContext(mock.patch.object(place, "is_local", lambda: False))
        self.enterContext(mock.patch.dict(place.INSTANCE, volumes={str(self.folder): "notes"}))
        (self.folder / "file").write_text("text")
        (self.folder / "link").symlink_to("file")
        volume = skep.Volume.from_name("notes")
        self.assertEqual([entry.type.name for entry in volume.listdir("/")], ["FILE", "SYMLINK"])
        self.assertEqual([entry.type.name for entry in volume.listdir("link")], ["SYMLINK"])


class VolumeRequests(unittest.TestCase):
    def test_tasks_take_turns_and_do_not_wait_for_threads(self):
        sandbox = volume_sandbox.VolumeSandbox("notes")
        limit = volume_sandbox._TOOLS_MAX
        all_threads = threading.Barrier(limit + 1, timeout=60)
        running, counts = set(), []

        async def exchange(waits, message):
            if waits.blocks:
                all_threads.wait()
                all_threads.wait()
            else:
                running.add(message)
                await asyncio.sleep(0)
                counts.append(len(running))
                running.remove(message)
            return b"{}\n"

        async def tasks():
            requests = [sandbox.perform(LOOP, {"op": "read"}, b"%d" % number) for number in range(100)]
            await asyncio.wait_for(asyncio.gather(*requests), 30)

        with mock.patch.object(sandbox, "_exchange", exchange), ThreadPoolExecutor(limit) as pool:
            threads = [pool.submit(complete, sandbox.perform(BLOCKING, {"op": "read"}, b"")) for _ in range(limit)]
            all_threads.wait()
            for _ in range(2):  # A later loop of the same thread works too.
                asyncio.run(tasks())
            all_threads.wait()
        self.assertEqual([thread.result().fields for thread in threads], [{}] * limit)
        self.assertEqual((len(counts), max(counts)), (200, limit))


class LocalBox:
    """A sandbox's commands and files, on this machine. Other tasks run before an asynchronous call takes effect."""

    def __init__(self, workdir):
        self._workdir = workdir

    async def _run_tool(self, waits, words, env, stdin):
        return await waits.call(self, "run", words, env, stdin)

    def run(self, words, env, stdin):
        done = subprocess.run(words, input=stdin, capture_output=True, env={**os.environ, **env})
        return types.SimpleNamespace(code=done.returncode, stdout=done.stdout, stderr=done.stderr)

    def read(self, path):
        return pathlib.Path(path).read_bytes()

    def write(self, path, data):
        pathlib.Path(path).write_bytes(data.encode() if isinstance(data, str) else data)

    async def _load(self, waiter):
        pass

    async def _write_at(self, waiter, path, data, start):
        await waiter.sleep(0)
        self.write(path, pathlib.Path(path).read_bytes()[:start] + data)

    async def arun(self, *args, **kwargs):
        await asyncio.sleep(0)
        return self.run(*args, **kwargs)

    async def awrite(self, path, data):
        await asyncio.sleep(0)
        self.write(path, data)


class SandboxFiles(InFolder):
    def setUp(self):
        super().setUp()
        self.files = sandbox_files.Filesystem(LocalBox(str(self.folder)))

    def open(self, path, mode):
        return complete(sandbox_files.FileIO(self.files, path, mode)._load(BLOCKING))

    def test_concurrent_flushes_neither_repeat_nor_lose_data(self):
        async def log(file, text):
            await file.write.aio(text)
            await file.flush.aio()

        async def steps(file):
            await asyncio.gather(log(file, "1"), log(file, "2"))
            await asyncio.gather(log(file, "3"), file.write.aio("4"))
            await asyncio.gather(file.write.aio("5"), file.close.aio(), file.write.aio("6"))

        for mode in "aw":
            asyncio.run(steps(self.open(mode, mode)))
            self.assertEqual((self.folder / mode).read_text(), "123456")

    def test_a_blocking_flush_does_not_wait_for_its_own_loop(self):
        async def block(file):
            self.assertRaisesRegex(skep.Invalid, "flush.aio", file.flush)

        async def steps(file):
            await asyncio.gather(file.write.aio("1"), file.flush.aio(), block(file))

        asyncio.run(steps(self.open("log", "a")))

    def test_a_failed_flush_keeps_its_data(self):
        for mode, call in (("a", "run"), ("w", "write")):
            with self.open(mode, mode) as file, mock.patch.object(LocalBox, call, side_effect=OSError):
                self.assertRaises(OSError, file.write, "1")
                self.assertRaises(OSError, file.flush)
            self.assertEqual((self.folder / mode).read_text(), "1")

    def test_a_write_sends_only_its_piece_without_close(self):
        file = self.open("notes", "w+")
        with mock.patch.object(LocalBox, "_write_at", autospec=True, side_effect=LocalBox._write_at) as sent:
            file.write("é")
            file.write("tude")
        self.assertEqual([(call.args[3], call.kwargs["start"]) for call in sent.call_args_list], [("é".encode(), 0), (b"tude", 2)])
        file.seek(0)
        file.write("e")
        self.assertEqual(file.read(), "tude")
        file.write("s")
        self.assertEqual((self.folder / "notes").read_bytes(), b"etudes")

    def test_appending_reads_nothing(self):
        (self.folder / "log").write_bytes(b"\xff")
        for path in ("log", "new/log"):
            with mock.patch.object(LocalBox, "read", side_effect=AssertionError), self.open(path, "a") as file:
                file.write("1")
        self.assertEqual((self.folder / "log").read_bytes(), b"\xff1")
        with self.open("new/log", "a+") as file:
            file.seek(0)
            self.assertEqual(file.read(), "1")
        self.assertRaises(IsADirectoryError, self.open, "new", "a")

    def test_an_empty_path_removes_nothing(self):
        self.assertRaises(FileNotFoundError, self.files.remove, "", recursive=True)
        self.assertTrue(self.folder.exists())


class SandboxEnds(unittest.TestCase):
    def end(self, code, message, **fields):
        return sandbox_end.of({"code": code, "message": message, **fields})[:2]

    def test_the_fields_decide_whatever_the_message_says(self):
        self.assertEqual(self.end("TIMEOUT", "its timeout has passed", ended_by="idle"), ("idle", 124))
        self.assertEqual(self.end("TIMEOUT", "it was idle for 5s", ended_by="timeout"), ("timeout", 124))
        self.assertEqual(self.end("CANCELED", "canceled", ended_by="exit", exit_code=3), ("exit", 3))
        self.assertEqual(self.end("CANCELED", "canceled: it was idle, and its timeout has passed"), ("", 137))
        self.assertEqual(self.end("CANCELED", "", ended_by="a cause of a later version"), ("", 137))

    def test_outcomes_that_release_0_2_0_has_stored_give_the_same_ends(self):
        self.assertEqual(self.end("TIMEOUT", "it was idle for 5s (sandbox.idle)"), ("idle", 124))
        self.assertEqual(self.end("TIMEOUT", "its timeout has passed"), ("timeout", 124))
        self.assertEqual(self.end("CANCELED", "canceled: its entry point exited with 5"), ("exit", 5))
        self.assertEqual(self.end("CRASHED", "instance ended: its entry point exited with 5"), ("", 137))


class PlainCalls(unittest.TestCase):
    def dumps(self, value):
        return value_plain.dumps(value, encoding.convert, "payload")

    def test_arrays_stay_arrays_and_other_values_are_converted_as_for_json(self):
        grid = numpy.arange(6, dtype="f4").reshape(2, 3)
        data = self.dumps({"grid": [grid], "rest": [Derived(2), numpy.int64(3), numpy.float64(0.5), http.HTTPStatus.OK, numpy.array([None])]})
        self.assertTrue(value_plain.is_message(data) and data.endswith(grid.tobytes()))
        back = value_plain.loads(data)
        self.assertEqual((back["grid"][0].dtype, back["grid"][0].tolist()), (grid.dtype, grid.tolist()))
        self.assertEqual(repr(back["rest"]), "[{'side': 2}, 3, 0.5, 200, [None]]")
        self.assertRaisesRegex(skep.Invalid, r"payload\['a'\] is a Plain", self.dumps, {"a": Plain()})

    def test_a_message_names_no_class(self):
        self.assertFalse(value_plain.is_message(values.dumps(1)) or value_plain.is_message(self.dumps(1) + b" "))
        self.assertRaisesRegex(skep.Invalid, "only plain data", value_plain.loads, value_plain.MAGIC + values.dumps(Derived(2))[4:])
