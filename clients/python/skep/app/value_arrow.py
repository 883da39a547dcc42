"""Checks an Arrow IPC stream before pyarrow reads it.

pyarrow would run the code of extension types, expand compressed buffers, and copy a string or a buffer once for each reference to it. It has no
option against these, so this module reads the stream's FlatBuffers headers. The field numbers are those of Arrow's Message.fbs and Schema.fbs.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator

from .value_format import DEPTH_MAX, Unfit

CELLS_PER_BYTE_MAX = 8  # A column of nulls has no bytes, so the sender pads the stream.
_BATCHES_MAX = 64  # Each batch validates its dictionaries again.
_VERSION_5 = 4
_SCHEMA, _DICTIONARY_BATCH, _RECORD_BATCH = 1, 2, 3
_TIMESTAMP = 10
_PLAIN_TYPES = frozenset(range(1, 22)) - {14}  # Unions, views and run-end encoding can refer to the same bytes many times.


class _Table:
    """A table of FlatBuffers."""

    def __init__(self, data: memoryview, reference: int) -> None:
        self.data = data
        self.at = reference + self.read("<I", reference)
        self.slots = self.at - self.read("<i", self.at)

    def read(self, form: str, at: int) -> int:
        if at < 0:
            raise ValueError("an offset is negative")
        return int(struct.unpack_from(form, self.data, at)[0])

    def place(self, field: int) -> int:
        """0 if the field is absent."""
        offset = self.read("<H", self.slots + 4 + 2 * field) if 4 + 2 * field < self.read("<H", self.slots) else 0
        return offset and self.at + offset

    def number(self, field: int, form: str) -> int:
        return self.read(form, self.place(field)) if self.place(field) else 0

    def table(self, field: int) -> _Table:
        if not self.place(field):
            raise ValueError("a header is incomplete")
        return _Table(self.data, self.place(field))

    def vector(self, field: int, width: int) -> range:
        """The places of the elements."""
        if not self.place(field):
            return range(0)
        start = self.place(field) + self.read("<I", self.place(field)) + 4
        end = start + width * self.read("<I", start - 4)
        if end > len(self.data):
            raise ValueError("a vector exceeds its header")
        return range(start, end, width)

    def tables(self, field: int) -> Iterator[_Table]:
        return (_Table(self.data, at) for at in self.vector(field, 4))


class _Schema:
    """Charges each field and string against the header's size, which fails if they are shared."""

    def __init__(self, schema: _Table) -> None:
        self.left = len(schema.data)
        self.dictionaries: set[int] = set()
        self.check_metadata(schema, 2)
        for field in schema.tables(1):
            self.check_field(field, 1)

    def text(self, table: _Table, field: int) -> bytes:
        span = table.vector(field, 1)
        self.left -= len(span) + 4
        if self.left < 0:
            raise ValueError("a schema repeats its parts")
        return bytes(table.data[span.start:span.stop])

    def check_metadata(self, table: _Table, field: int) -> None:
        for pair in table.tables(field):
            key, value = self.text(pair, 0), self.text(pair, 1)
            if key == b"ARROW:extension:name":
                raise Unfit(f"a column has the extension type {value[:80].decode(errors='replace')}; convert it to a plain type")

    def check_field(self, field: _Table, depth: int) -> None:
        name, kind = self.text(field, 0), field.number(2, "<B")
        if kind not in _PLAIN_TYPES or depth > DEPTH_MAX:
            raise Unfit(f"the column {name[:80].decode(errors='replace')} is a union, a view or run-end encoded; cast it to a plain type")
        if kind == _TIMESTAMP:
            self.text(field.table(3), 1)
        if field.place(4):
            if (number := field.table(4).number(0, "<q")) in self.dictionaries:
                raise ValueError("columns share a dictionary")
            self.dictionaries.add(number)
        self.check_metadata(field, 6)
        for child in field.tables(5):
            self.check_field(child, depth + 1)


def _batch_cells(batch: _Table, body_size: int) -> int:
    if batch.place(3):
        raise ValueError("a table is compressed")
    sizes = [batch.read("<Q", at + 8) for at in batch.vector(2, 16)]
    if sum(sizes) > body_size:
        raise ValueError("the buffers of a table overlap")
    return batch.number(0, "<Q") + sum(batch.read("<Q", at) for at in batch.vector(1, 16))


def count_cells(stream: memoryview) -> int:
    """The number of rows and values in the stream. Raises Unfit for a type that is not plain, and ValueError or struct.error for damage."""
    at = cells = batches = 0
    while True:
        marker, size = struct.unpack_from("<iI", stream, at)
        if marker != -1:
            raise ValueError("not an Arrow stream")
        if size == 0:
            return cells
        message = _Table(stream[at + 8:at + 8 + size], 0)
        kind, header, body_size = message.number(1, "<B"), message.table(2), message.number(3, "<Q")
        if message.number(0, "<h") != _VERSION_5 or message.vector(4, 4):  # Older versions name a compression in the metadata.
            raise ValueError("an Arrow message has another version, or metadata")
        if kind == _SCHEMA and at == 0:
            _Schema(header)
        elif kind == _DICTIONARY_BATCH and not header.number(2, "<B"):
            cells += _batch_cells(header.table(1), body_size)
        elif kind == _RECORD_BATCH and (batches := batches + 1) <= _BATCHES_MAX:
            cells += _batch_cells(header, body_size)
        else:
            raise ValueError("an Arrow message is out of place")
        at += 8 + size + body_size
