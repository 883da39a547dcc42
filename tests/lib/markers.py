"""Random markers for user data, and the search that shows whether a disk gives them away.

    marks = markers.make("code", "input")           # {"code": "9f3c...", "input": "..."}
    markers.find(marks, cluster.data, backup_file)  # {"code": [path, ...]}; {} when no marker is found

The search reads file names and contents, also as hex and base64, and inside gzip and Zstandard streams, nested ones too. A marker
is random, so LZ4 keeps it as it is. Give each test a control in which the search finds its markers.
"""

import base64
import ctypes
import os
import re
import secrets
import zlib
from collections.abc import Iterator

from disk import files_below, written

STREAM = re.compile(rb"\x28\xb5\x2f\xfd|\x1f\x8b\x08")
DEPTH_MAX = 3
STREAM_BYTES_MAX = 256 << 20
STEP_BYTES = 1 << 20

_zstd = ctypes.CDLL("libzstd.so.1")
_zstd.ZSTD_createDStream.restype = ctypes.c_void_p
_zstd.ZSTD_decompressStream.restype = ctypes.c_ssize_t  # negative: an error


class _Buffer(ctypes.Structure):
    _fields_ = (("data", ctypes.c_void_p), ("size", ctypes.c_size_t), ("at", ctypes.c_size_t))


def make(*kinds: str) -> dict[str, str]:
    return {kind: "m" + secrets.token_hex(16) for kind in kinds}


def _forms(marker: str) -> list[bytes]:
    raw = marker.encode()
    return [raw, raw.hex().encode(), *(base64.b64encode(raw[skip:])[:-4] for skip in range(3))]


def _unzstd(data: bytes, at: int) -> bytes:
    """What the frame at that offset gives before it ends, is cut or is damaged."""
    stream = ctypes.c_void_p(_zstd.ZSTD_createDStream())
    source = _Buffer(ctypes.cast(data, ctypes.c_void_p), len(data), at)
    room, out = ctypes.create_string_buffer(STEP_BYTES), bytearray()
    while len(out) < STREAM_BYTES_MAX:
        target = _Buffer(ctypes.addressof(room), STEP_BYTES, 0)
        more = _zstd.ZSTD_decompressStream(stream, ctypes.byref(target), ctypes.byref(source))
        out += ctypes.string_at(room, target.at)
        if more <= 0 or (source.at == source.size and target.at < STEP_BYTES):
            break
    _zstd.ZSTD_freeDStream(stream)
    return bytes(out)


def _gunzip(data: bytes, at: int) -> bytes:
    try:
        return zlib.decompressobj(wbits=31).decompress(memoryview(data)[at:], STREAM_BYTES_MAX)
    except zlib.error:
        return b""


def _views(data: bytes, depth: int = 0) -> Iterator[bytes]:
    """The bytes, and the content of each compressed stream in them."""
    yield data
    if depth < DEPTH_MAX:
        for found in STREAM.finditer(data):
            yield from _views((_gunzip if found[0][0] == 0x1F else _unzstd)(data, found.start()), depth + 1)


def find(marks: dict[str, str], *paths: str) -> dict[str, list[str]]:
    """For each marker that is found, the files that hold it. A path is a file or a directory, and must exist."""
    forms = {kind: _forms(marker) for kind, marker in marks.items()}
    found: dict[str, list[str]] = {}
    for top in paths:
        os.stat(top)
        for path in files_below(top) if os.path.isdir(top) else [top]:
            views = (view for data in (os.fsencode(path), written(path)) for view in _views(data))
            for kind in {kind for view in views for kind in forms if any(form in view for form in forms[kind])}:
                found.setdefault(kind, []).append(path)
    return found
