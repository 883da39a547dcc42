"""The tables and columns of pyarrow, polars and pandas, as Arrow IPC streams.

Arrow's metadata for pandas names types to look up, so it is never used. Labels and dtypes are sent beside the stream. So are columns of Python
objects, which Arrow would change.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from typing import Any

from .value_arrow import CELLS_PER_BYTE_MAX, count_cells
from .value_format import Unfit, expect, library
from .value_kinds import is_a
from .value_reader import Source, check_comparable, keys
from .value_writer import Writer, tag

_NULLABLE_DTYPE = re.compile(r"U?Int(8|16|32|64)|Float(32|64)|boolean|string|str")
# For each class: how an object becomes a table, and how a table becomes such an object.
_FORMS: dict[str, tuple[Callable[[Any, Any], Any], Callable[[Any], object]]] = {
    "pyarrow.Table": (lambda arrow, value: value, lambda table: table),
    "pyarrow.RecordBatch": (lambda arrow, value: arrow.Table.from_batches([value]),
                            lambda table: _arrow().RecordBatch.from_arrays([column.combine_chunks() for column in table.columns], schema=table.schema)),
    "pyarrow.ChunkedArray": (lambda arrow, value: arrow.table([value], [""]), lambda table: table.column(0)),
    "pyarrow.Array": (lambda arrow, value: arrow.table([value], [""]), lambda table: table.column(0).combine_chunks()),
    "polars.DataFrame": (lambda arrow, value: value.to_arrow(), lambda table: _to_polars(table)),
    "polars.Series": (lambda arrow, value: value.to_frame("_" + value.name).to_arrow(),  # polars renames a column without a name.
                      lambda table: _to_polars(table).to_series().alias(table.column_names[0][1:])),
}


def _arrow() -> Any:
    return library("pyarrow", "a table")


def _to_polars(table: Any) -> Any:
    polars = library("polars", "a DataFrame or Series")
    try:
        return polars.DataFrame(table)
    except polars.exceptions.PanicException as panic:  # It is not an Exception.
        raise ValueError(str(panic)) from None


def _write_table(writer: Writer, form: str, table: Any) -> object:
    arrow = _arrow()
    table, sink = table.combine_chunks(), arrow.BufferOutputStream()
    with arrow.ipc.new_stream(sink, table.schema, options=arrow.ipc.IpcWriteOptions(metadata_version=arrow.ipc.MetadataVersion.V5)) as stream:
        stream.write_table(table)
    data = memoryview(sink.getvalue()).cast("B")
    padding = bytes(max(0, count_cells(data) // CELLS_PER_BYTE_MAX + 1 - len(data)))
    return tag("arrow", form, writer.attach(data) + writer.attach(padding))


def _read_table(source: Source, form: str, size: int) -> object:
    arrow, data = _arrow(), source.take(size)
    if count_cells(data) > CELLS_PER_BYTE_MAX * len(data):
        raise ValueError("a table has more cells than its bytes can hold")
    aligned = arrow.allocate_buffer(len(data))
    memoryview(aligned).cast("B")[:] = data
    table = arrow.ipc.open_stream(aligned).read_all()
    table.validate(full=True)
    metadata = {key: text for key, text in (table.schema.metadata or {}).items() if key != b"pandas"}
    return _FORMS[expect(form, str)][1](table.replace_schema_metadata(metadata or None))


def _describe_column(column: Any) -> list[object]:
    """The dtype's name, and the values of a Series or a flat Index."""
    pandas, dtype = sys.modules["pandas"], column.dtype
    if isinstance(dtype, pandas.CategoricalDtype):
        return ["category", [_describe_column(dtype.categories), column.array.codes, bool(dtype.ordered)]]
    if isinstance(dtype, sys.modules["numpy"].dtype) and dtype.kind in "Oc":
        return ["numpy", column.to_numpy()]
    name = "arrow" if is_a(dtype, "pandas", "ArrowDtype") else str(dtype) if _NULLABLE_DTYPE.fullmatch(str(dtype)) else "plain"
    return [name, _arrow().array(column)]


def _build_column(pandas: Any, description: Any) -> Any:
    name, data = expect(description, list)
    if expect(name, str) == "category":
        categories, codes, ordered = expect(data, list)
        if (index := _flat_index(pandas, categories, None)).dtype == object:
            keys(list(index))
        return pandas.Categorical.from_codes(_flat(codes), index, expect(ordered, bool))
    if name == "numpy":
        return _flat(data)
    arrow = _arrow()
    if not isinstance(data, (arrow.Array, arrow.ChunkedArray)):
        raise ValueError("a column is not an Arrow array")
    if name == "arrow":
        return pandas.arrays.ArrowExtensionArray(data)
    if data.type.num_fields or arrow.types.is_dictionary(data.type):  # Converting these could multiply their size.
        raise ValueError("a column has a nested type")
    if _NULLABLE_DTYPE.fullmatch(name) and hasattr(dtype := pandas.api.types.pandas_dtype(name), "__from_arrow__"):
        return dtype.__from_arrow__(data)
    column = data.to_pandas()
    return (column.to_numpy() if isinstance(column.dtype, sys.modules["numpy"].dtype) else column.array).copy()  # Arrow's memory is read-only.


def _flat(array: Any) -> Any:
    if expect(array, sys.modules["numpy"].ndarray).ndim != 1:
        raise ValueError("a column is not flat")
    return array


def _flat_index(pandas: Any, description: Any, name: object) -> Any:
    column = _build_column(pandas, description)
    return pandas.Index(column, dtype=column.dtype, name=name, tupleize_cols=False)


def _describe_index(index: Any) -> list[object]:
    if is_a(index, "pandas", "RangeIndex"):
        return [[index.name], range(index.start, index.stop, index.step)]
    return [list(index.names), [_describe_column(index.get_level_values(level)) for level in range(index.nlevels)]]


def _build_index(pandas: Any, description: Any) -> Any:
    names, levels = expect(description, list)
    if type(levels) is range:
        return pandas.RangeIndex(levels, name=expect(names, list)[0])
    flat = [_flat_index(pandas, level, name) for name, level in zip(expect(names, list), expect(levels, list))]
    if len(flat) == 1:
        return flat[0]
    for level in flat:
        if level.dtype == object:  # pandas sorts each level.
            check_comparable(list(level))
    return pandas.MultiIndex.from_arrays(flat)


def _read_pandas(source: Source, form: str, index: Any, labels: Any, columns: Any, attrs: Any = None) -> object:
    pandas = library("pandas", "a DataFrame or Series")
    rows, data = _build_index(pandas, index), [_build_column(pandas, column) for column in expect(columns, list)]
    if any(len(column) != len(rows) for column in data):
        raise ValueError("the columns of a table differ in length")
    if expect(form, str) == "Index":
        return rows
    if form == "Series":
        made = pandas.Series(data[0], rows, data[0].dtype, labels)
    else:
        made = pandas.DataFrame({place: pandas.Series(column, dtype=column.dtype) for place, column in enumerate(data)}, pandas.RangeIndex(len(rows)))
        made.index, made.columns = rows, _build_index(pandas, labels)
    made.attrs = {} if attrs is None else expect(attrs, dict)
    return made


def _write_pandas(writer: Writer, value: Any) -> object:
    members: list[object]
    if is_a(value, "pandas", "DataFrame"):
        members = ["DataFrame", _describe_index(value.index), _describe_index(value.columns), [_describe_column(column) for _, column in value.items()]]
    elif is_a(value, "pandas", "Series"):
        members = ["Series", _describe_index(value.index), value.name, [_describe_column(value)]]
    elif is_a(value, "pandas", "Index"):
        members = ["Index", _describe_index(value), None, []]
    else:
        return None
    lenient, writer.lenient = writer.lenient, False  # A placeholder cannot stand for a column.
    try:
        described = writer.each(members)
    except Unfit as unfit:
        raise Unfit(f"it holds a {unfit.args[1]}: {unfit.args[0]}") from None
    finally:
        writer.lenient = lenient
    return tag("pandas", *described, *writer.each([value.attrs] if getattr(value, "attrs", None) else [], ["attrs"], ".{}"))


def write(writer: Writer, value: object) -> object:
    """None for another object of these libraries."""
    try:
        for form, (to_table, _) in _FORMS.items():
            if is_a(value, *form.split(".")):
                return _write_table(writer, form, to_table(_arrow(), value))
        return _write_pandas(writer, value)
    except (TypeError, ValueError, NotImplementedError) as error:
        raise Unfit(f"Arrow cannot hold it: {error}") from None


READERS: dict[str, Callable[..., object]] = {"arrow": _read_table, "pandas": _read_pandas}
