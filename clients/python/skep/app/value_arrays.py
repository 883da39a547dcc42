"""numpy arrays and scalars, torch tensors and PIL images: a description and the raw bytes. Each side copies the bytes once."""

from __future__ import annotations

import math
import re
import struct
import sys
from collections.abc import Callable
from typing import Any

from .value_format import Unfit, expect, library
from .value_kinds import is_a
from .value_reader import Source
from .value_writer import Writer, tag

_DIMENSIONS_MAX = 64
_DTYPE = re.compile(r"[<>|][biufcSUV][1-9]\d{0,8}|[<>][mM]8(\[([1-9]\d{0,8})?[a-zA-Z]{1,2}\])?")
# The formats of struct for the scalars that a receiver without numpy gets as Python's numbers.
_NUMBERS = {"|b1": "?", "|i1": "b", "|u1": "B", "<i2": "<h", "<u2": "<H", "<i4": "<i", "<u4": "<I", "<i8": "<q", "<u8": "<Q",
            "<f2": "<e", "<f4": "<f", "<f8": "<d"}
_TENSOR_DTYPE = re.compile(r"bool|u?int(8|16|32|64)|b?float(16|32|64)|complex(32|64|128)|float8_\w+")


def _shape(sizes: Any) -> list[int]:
    if len(expect(sizes, list)) > _DIMENSIONS_MAX or not all(0 <= expect(size, int) < 1 << 63 for size in sizes):
        raise ValueError("not a shape")
    return list(sizes)


def _describe(dtype: Any) -> object:
    if dtype.names:
        return [[name, _describe(dtype[name].base), list(dtype[name].shape)] for name in dtype.names]
    if not _DTYPE.fullmatch(dtype.str) or dtype.isbuiltin == 2:  # 2: another package defines it.
        raise Unfit(f"its dtype {dtype} is not plain data; convert it with astype()")
    return dtype.str


def _dtype(numpy: Any, description: Any) -> Any:
    if type(description) is list:
        return numpy.dtype([(expect(name, str), _dtype(numpy, base), tuple(_shape(shape))) for name, base, shape in (expect(f, list) for f in description)])
    if not _DTYPE.fullmatch(expect(description, str)):
        raise ValueError("not a plain dtype")
    return numpy.dtype(description)


def _write_ndarray(writer: Writer, value: Any) -> object:
    numpy = sys.modules["numpy"]
    if is_a(value, "numpy.ma", "MaskedArray"):
        raise Unfit("it would lose its mask; use filled()")
    if writer.pickle and isinstance(value, numpy.ndarray) and type(value) not in (numpy.ndarray, numpy.memmap):
        raise Unfit("it would lose its class")  # The caller then pickles it.
    array = numpy.asarray(value)
    if array.dtype.kind in "OT":
        return tag("objects", array.shape, writer.each(array.ravel().tolist(), form=".flat[{}]"))
    description = _describe(array.dtype)
    order = "F" if array.flags.f_contiguous and not array.flags.c_contiguous else "C"
    flat = numpy.ascontiguousarray(array.astype(_dtype(numpy, description), copy=False).ravel(order))  # astype removes the padding of records.
    return tag("ndarray", description, array.shape, order, isinstance(value, numpy.generic), writer.attach(flat.view("u1").data))


def _read_ndarray(source: Source, description: Any, shape: Any, order: str, is_scalar: bool, size: int) -> object:
    try:
        numpy = library("numpy", "a numpy value")
    except Unfit:
        if is_scalar is True and type(description) is str and description in _NUMBERS:
            return struct.unpack(_NUMBERS[description], source.take(size))[0]
        raise
    array = numpy.frombuffer(source.take(size), _dtype(numpy, description)).copy().reshape(_shape(shape), order=expect(order, str))
    return array[()] if expect(is_scalar, bool) else array


def _read_objects(source: Source, shape: Any, members: Any) -> object:
    array = library("numpy", "an array").empty(len(expect(members, list)), object)
    for index, member in enumerate(members):  # Assigning the whole list would expand members that are sequences.
        array[index] = member
    return array.reshape(_shape(shape))


def _memory(tensor: Any) -> memoryview:
    """The bytes of a contiguous tensor on the CPU. numpy may be missing, and lacks bfloat16."""
    import ctypes

    size = tensor.numel() * tensor.element_size()
    if size == 0:
        return memoryview(bytearray())
    memory: Any = (ctypes.c_ubyte * size).from_address(tensor.data_ptr())
    memory.owner = tensor
    return memoryview(memory).cast("B")


def _write_tensor(writer: Writer, value: Any) -> object:
    torch = sys.modules["torch"]
    dtype, tensor = str(value.dtype).removeprefix("torch."), value.detach()
    wraps = type(tensor).__torch_dispatch__ is not torch.Tensor.__torch_dispatch__
    if wraps or tensor.layout != torch.strided or tensor.is_meta or tensor.is_nested or not _TENSOR_DTYPE.fullmatch(dtype):
        raise Unfit("only dense tensors of numbers are plain data")
    return tag("tensor", dtype, list(tensor.shape), writer.attach(_memory(tensor.cpu().resolve_conj().resolve_neg().contiguous())))


def _read_tensor(source: Source, name: str, shape: Any, size: int) -> object:
    if not _TENSOR_DTYPE.fullmatch(expect(name, str)):
        raise ValueError("not a dtype of tensors")
    torch, data = library("torch", "a tensor"), source.take(size)
    dtype = vars(torch)[name]
    if math.prod(_shape(shape)) * torch.empty(0, dtype=dtype).element_size() != len(data):
        raise ValueError("a tensor's shape does not match its bytes")
    tensor = torch.empty(shape, dtype=dtype, device="cpu")
    _memory(tensor)[:] = data
    return tensor


def _write_image(writer: Writer, image: Any) -> object:
    pixels = image.tobytes()
    palette = [image.palette.mode, bytes(image.getpalette(image.palette.mode))] if image.mode in ("P", "PA") and image.palette else None
    info = {key: member for key, member in image.info.items() if type(member) in (str, bytes, int, float, tuple)}
    return tag("image", image.mode, *image.size, *writer.each([palette, info]), writer.attach(pixels))


def _read_image(source: Source, mode: str, width: int, height: int, palette: Any, info: Any, size: int) -> object:
    """The pixels are raw, so no decoder of an image format sees the message."""
    data = source.take(size)
    if math.prod(max(side, 1) for side in _shape([width, height])) > 8 * len(data) + 64:
        raise ValueError("an image's size does not match its bytes")
    image = library("PIL.Image", "an image").frombytes(expect(mode, str), (width, height), bytes(data))
    if palette is not None:
        image.putpalette(expect(expect(palette, list)[1], bytes), expect(palette[0], str))
    image.info = expect(info, dict)
    return image


def write(writer: Writer, value: object) -> object:
    """None for another object of these libraries."""
    if is_a(value, "numpy", "ndarray") or is_a(value, "numpy", "generic"):
        return _write_ndarray(writer, value)
    if is_a(value, "torch", "Tensor"):
        return _write_tensor(writer, value)
    return _write_image(writer, value) if is_a(value, "PIL.Image", "Image") else None


READERS: dict[str, Callable[..., object]] = {"ndarray": _read_ndarray, "objects": _read_objects, "tensor": _read_tensor, "image": _read_image}
