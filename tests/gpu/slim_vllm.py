"""Leaves out of vLLM's packages what a Llama in bfloat16 does not need. No file of Python is changed."""

import re
import shutil
import struct

# PyTorch's own packages, and those for other models, other kernels and telemetry.
UNUSED_PACKAGES = re.compile(
    r"torch|triton|nvidia-(?!ml-py)|cuda-|tokenspeed|tilelang|z3|quack|pynvvideo|humming|flashinfer|fastapi-cloud|sentry|supervisor"
    r"|fastsafetensors|opencv|anthropic|outlines-core|fastar|rignore|cryptography|opentelemetry-exporter|googleapis")
UNUSED_PATHS = ["bin", "vllm/vllm-rs", "vllm/third_party/deep_gemm", "vllm/third_party/fmha_sm100", "mistral_common/data", "pycountry/locales"]

# A fat binary is a header and entries. Each entry has a header and the code for one architecture.
FAT_BINARY = b"\x50\xed\x55\xba\x01\x00\x10\x00"
ENTRY_HEADER = struct.Struct("<H2xIQ12xI")
MACHINE_CODE = 2


def is_needed(package, host_packages):
    return package not in host_packages and not UNUSED_PACKAGES.match(package)


def kernel_is_needed(kind, built_for, code, architecture):
    """Machine code also runs on the later cards of its generation."""
    fits = built_for == architecture or (architecture < 90 and built_for // 10 == architecture // 10 and built_for < architecture)
    is_for_other_types = b"FlashAttnFwdSm90" in code and (b"half_t" in code or b"e4m3" in code)
    return kind == MACHINE_CODE and fits and not is_for_other_types


def blank_other_kernels(library, architecture):
    """Zeros compress to nothing, and keep all offsets."""
    data = bytearray(library.read_bytes())
    end = 0
    while (start := data.find(FAT_BINARY, end)) >= 0:
        entry = start + 16
        end = entry + struct.unpack_from("<Q", data, start + 8)[0]
        if end > len(data):
            end = entry  # The bytes only look like a header.
        while entry < end:
            kind, header_bytes, code_bytes, built_for = ENTRY_HEADER.unpack_from(data, entry)
            code = slice(entry + header_bytes, entry + header_bytes + code_bytes)
            if not kernel_is_needed(kind, built_for, data[code], architecture):
                data[code] = bytes(code_bytes)
            entry = code.stop
    library.write_bytes(data)


def slim(packages, architecture):
    for path in (packages / name for name in UNUSED_PATHS):
        shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)
    if architecture is not None:
        for library in (packages / "vllm").rglob("*.so"):
            blank_other_kernels(library, architecture)
