"""The values of torch, pandas, polars, pyarrow, PIL, pydantic and cloudpickle. The theme e2e_torch installs these packages, and runs this file."""

import datetime
import decimal
import io
import os
import sys
import threading
import unittest
from unittest import mock

import numpy
import pandas
import PIL.Image
import polars
import polars.testing
import pyarrow
import pydantic
import pydantic.v1
import skep
import torch
from skep.app import values
from values_fuzz import fuzz, sweep
from values_samples import SAMPLES, message, tag


class Order(pydantic.BaseModel):
    item_id: int = pydantic.Field(alias="itemId")
    parts: list["Order"] = []


class Tricky(pydantic.BaseModel, extra="allow"):
    a: int = pydantic.Field(0, alias="b")
    b: int = pydantic.Field(0, alias="c")
    cls: str = ""
    _count: int = 0

    def model_post_init(self, _):
        self.a *= 2
        self._undeclared = self.a


class Numbers(pydantic.RootModel[list[int]]):
    pass


class Guarded(pydantic.BaseModel):
    _lock: object = pydantic.PrivateAttr(default_factory=threading.Lock)
    _connection: object = None


class Legacy(pydantic.v1.BaseModel, extra="allow"):
    a: int = pydantic.v1.Field(alias="b")
    b: int = pydantic.v1.Field(5, alias="c")
    _count: int = pydantic.v1.PrivateAttr(0)


def trip(value):
    return values.loads(values.dumps(value))


def stream(table, **options):
    sink = pyarrow.BufferOutputStream()
    with pyarrow.ipc.new_stream(sink, table.schema, options=pyarrow.ipc.IpcWriteOptions(**options)) as writer:
        writer.write_table(table)
    return message(tag("arrow", "pyarrow.Table", sink.tell()), sink.getvalue().to_pybytes())


FRAME = pandas.DataFrame({
    "int": [1, 2], "float": [1.5, numpy.nan], "text": ["a", None], "mixed": [[1], {"a": decimal.Decimal(1)}], 7: [True, False], "complex": [1j, 2],
    "nullable": pandas.array([2**60 + 1, None], "Int64"), "string": pandas.array(["a", None], "string"), "kind": pandas.Categorical([3, None], [5, 3], True),
    "zoned": pandas.date_range("2020-01-01", periods=2, tz="Europe/Berlin"), "span": pandas.to_timedelta([1, None], unit="s"),
    "arrow": pandas.array([[1], None], pandas.ArrowDtype(pyarrow.list_(pyarrow.int8()))),
})
TABLE = pyarrow.table({"a": [1, None], "b": [["x"], []], "c": pyarrow.array(["u", "u"]).dictionary_encode(), "d": [{"e": 1.5}, None], "f": [None, None]})
POLARS = polars.DataFrame({"a": [1, None], "b": ["x", "y"], "c": [[1], []], "d": [datetime.date(2020, 1, 1), None],
                           "e": polars.Series(["u", "v"], dtype=polars.Enum(["v", "u"]))})


class Libraries(unittest.TestCase):
    def test_tensors_keep_dtype_and_shape(self):
        grid = torch.arange(6).reshape(2, 3)
        for sent in (*(grid.to(dtype) for dtype in (torch.bool, torch.uint8, torch.float16, torch.bfloat16)), grid.T, grid[1, 1:], grid[:0], grid[1, 1],
                     (grid * 1j).conj(), torch.nn.Linear(2, 2).weight):
            back = trip(sent)
            self.assertEqual((back.dtype, back.shape, back.tolist(), back.requires_grad), (sent.dtype, sent.shape, sent.tolist(), False))
        torch.nn.Linear(2, 2).load_state_dict(trip(torch.nn.Linear(2, 2).state_dict()))
        self.assertRaisesRegex(skep.Invalid, "dense", values.dumps, grid.to_sparse())
        self.assertRaisesRegex(skep.Invalid, "shape", values.loads, message(tag("tensor", "uint8", [10**12], 1), b"x"))

    def test_pandas_keeps_labels_and_dtypes(self):
        grouped = FRAME.groupby(["int", 7]).agg({"float": ["min", "max"]})
        for sent in (FRAME, FRAME[:0], FRAME[[]], FRAME[["int", "int"]], FRAME.set_index("kind"), grouped, pandas.DataFrame(), pandas.DataFrame(numpy.eye(2))):
            pandas.testing.assert_frame_equal(trip(sent), sent)
        for _, column in FRAME.items():
            pandas.testing.assert_series_equal(trip(column), column)
        pandas.testing.assert_index_equal(trip(FRAME.columns), FRAME.columns)
        back = trip(FRAME)
        back.loc[0, "int"] = 5
        self.assertEqual(list(back["int"]), [5, 2])
        self.assertEqual(trip(FRAME["zoned"][0]), FRAME["zoned"][0])

    def test_arrow_and_polars_arrive_unchanged(self):
        for sent in (TABLE, TABLE[:0], TABLE.to_batches()[0], TABLE["b"], pyarrow.array([1]), pyarrow.nulls(100_000)):
            self.assertEqual((type(trip(sent)), trip(sent)), (type(sent), sent))
        polars.testing.assert_frame_equal(trip(POLARS), POLARS)
        for sent in (POLARS["e"], polars.Series([1])):
            polars.testing.assert_series_equal(trip(sent), sent)

    def test_a_table_cannot_expand_or_name_code(self):
        field = pyarrow.field("a", pyarrow.int8(), metadata={"ARROW:extension:name": "arrow.py_extension_type"})
        inner = pyarrow.table([pyarrow.array([[1]], pyarrow.list_(field))], ["list"])
        for reason, data in (("compressed", stream(TABLE, compression="zstd")), ("extension type", stream(inner)),
                             ("more cells", stream(pyarrow.table({"a": pyarrow.nulls(100_000)}))),
                             ("view", stream(pyarrow.table({"a": pyarrow.array(["a"], pyarrow.string_view())}))),
                             ("UTF8", stream(pyarrow.table({"a": ["text"]})).replace(b"text", b"\xff" * 4))):
            self.assertRaisesRegex(skep.Invalid, reason, values.loads, data)
        self.assertIsNone(values.loads(stream(pyarrow.table(FRAME[["int"]]))).schema.pandas_metadata)

    def test_what_arrow_cannot_hold_is_refused_or_pickled(self):
        months = pandas.Series(pandas.period_range("2020-01", periods=2, freq="M"))
        self.assertRaisesRegex(skep.Invalid, r"value\[0\] is a pandas.*Series.*pandas.period", values.dumps, [months])
        self.assertIsInstance(values.loads(values.dumps([FRAME, months], lenient=True))[1], values.NotSent)
        pandas.testing.assert_series_equal(values.loads(values.dumps(months, pickle=True), pickle=True), months)
        self.assertEqual(values.loads(values.dumps(lambda: 3, pickle=True), pickle=True)(), 3)

    def test_a_missing_pyarrow_is_named(self):
        data = values.dumps(FRAME)
        with mock.patch.dict(sys.modules, pyarrow=None):
            self.assertRaisesRegex(skep.Invalid, "needs the package pyarrow", values.dumps, FRAME)
            self.assertRaisesRegex(skep.Invalid, "needs the package pyarrow", values.loads, data)

    def test_images_keep_their_pixels(self):
        for mode in ("1", "L", "P", "RGB", "RGBA", "F"):
            sent = PIL.Image.effect_noise((9, 5), 50).convert("RGB").convert(mode)
            self.assertEqual(trip(sent), sent)

    def test_models_keep_their_fields(self):
        sent = Order(itemId=1, parts=[Order(itemId=2)])
        self.assertEqual((trip(sent), trip(sent).parts[0].model_fields_set), (sent, {"item_id"}))

    def test_models_arrive_with_their_whole_state(self):
        for sent in (Tricky(b=1, c=5, cls="x", a=9), Legacy(b=1, c=2, other=3)):
            sent._count = 7
            self.assertEqual(trip(sent).__getstate__(), sent.__getstate__())
        self.assertEqual(trip(Numbers([1])).__getstate__(), Numbers([1]).__getstate__())
        self.assertEqual(trip(Numbers([1])), Numbers([1]))

    def test_a_private_attribute_that_cannot_be_sent_does_not_cost_its_model(self):
        sent = Guarded()
        sent._connection = object()
        self.assertEqual((trip(sent)._lock.locked(), type(trip(sent)._connection)), (False, values.NotSent))

    def test_a_model_of_another_version_gets_defaults_and_hides_no_method(self):
        def load(name, *state):
            return values.loads(message(tag("record", "model", __name__, name, *state)))

        self.assertEqual(load("Order", ["item_id", "gone"], [1, 2], ["item_id"]), Order(itemId=1))
        self.assertEqual(vars(load("Legacy", ["dict"], [1], [])), {"b": 5})
        self.assertEqual(vars(load("Guarded", [], [], [], [], [], ["model_dump", "__class__"], [1, 2])), {})

    def test_pandas_keeps_nanoseconds_and_attrs(self):
        for sent in (pandas.Timedelta(1001), pandas.Timedelta(-1)):
            self.assertEqual(trip(sent), sent)
        for sent in (FRAME.copy(), FRAME["int"].copy()):
            sent.attrs = {"source": b"a"}
            self.assertEqual(trip(sent).attrs, sent.attrs)

    def test_a_truncated_image_costs_only_itself(self):
        PIL.Image.effect_noise((90, 50), 50).save(file := io.BytesIO(), "PNG")
        back = values.loads(values.dumps([1, PIL.Image.open(io.BytesIO(file.getvalue()[:500]))], lenient=True))
        self.assertEqual(list(map(type, back)), [int, values.NotSent])

    def test_no_constructor_expands_a_range_or_its_index(self):
        samples = [FRAME[["int", "kind", 7]].set_index(["int", "kind"]), FRAME["mixed"], PIL.Image.new("P", (2, 2)), Tricky(), io.BytesIO(), *SAMPLES]
        for lazy in (range(10**6), pandas.RangeIndex(10**6)):
            sweep(samples, lazy)

    def test_labels_that_are_costly_to_compare_are_refused(self):
        level = ["numpy", tag("objects", [2], [tag("Decimal", "0"), 7**3000 * sys.hash_info.modulus])]
        for levels in ([level, level], [["category", [level, tag("ndarray", "|i1", [0], "C", False, 0), False]]]):
            self.assertRaisesRegex(skep.Invalid, "keys compare", values.loads, message(tag("pandas", "Index", [[None] * len(levels), levels], None, [])))

    def test_mutants_are_decoded_or_refused(self):
        samples = [FRAME, FRAME["kind"], TABLE, POLARS, torch.ones(2, 2), PIL.Image.new("P", (2, 2)), Order(itemId=1)]
        self.assertGreater(fuzz(samples, 3000, os.environ.get("SKEP_NEW_SEED", "0")), 100)
