"""Writes a language model in the GGUF format that llama.cpp can run. Its weights are random, so its output is nonsense."""

import math
import random
import struct
from pathlib import Path

U32, I32, F32, TEXT, ARRAY = 4, 5, 6, 8, 9
NORMAL, UNKNOWN, CONTROL, BYTE = 1, 2, 3, 6
ALIGNMENT = 32
WIDTH, HIDDEN, HEADS, LAYERS = 256, 512, 4, 4


def encoded(kind: int, value: object) -> bytes:
    if kind == TEXT:
        data = str(value).encode()
        return struct.pack("<Q", len(data)) + data
    return struct.pack({U32: "<I", I32: "<i", F32: "<f"}[kind], value)


def entry(key: str, kind: int, value: object) -> bytes:
    if isinstance(value, list):
        return encoded(TEXT, key) + struct.pack("<IIQ", ARRAY, kind, len(value)) + b"".join(encoded(kind, item) for item in value)
    return encoded(TEXT, key) + struct.pack("<I", kind) + encoded(kind, value)


def write_model(path: Path) -> None:
    """The model has 11 MB, and produces only words of lowercase letters."""
    letters = "abcdefghijklmnopqrstuvwxyz"
    special = {"<unk>": UNKNOWN, "<s>": CONTROL, "</s>": CONTROL, **{f"<0x{n:02X}>": BYTE for n in range(256)}}
    tokens = {**special, **{prefix + letter: NORMAL for prefix in ("", "\u2581") for letter in letters}}
    numbers = {"context_length": 2048, "embedding_length": WIDTH, "feed_forward_length": HIDDEN, "block_count": LAYERS, "attention.head_count": HEADS}
    entries = [entry("general.architecture", TEXT, "llama"), *(entry(f"llama.{key}", U32, value) for key, value in numbers.items()),
               entry("llama.attention.layer_norm_rms_epsilon", F32, 1e-5), entry("tokenizer.ggml.model", TEXT, "llama"),
               entry("tokenizer.ggml.tokens", TEXT, list(tokens)), entry("tokenizer.ggml.token_type", I32, list(tokens.values())),
               entry("tokenizer.ggml.scores", F32, [0.0] * len(tokens))]
    layer = {"attn_norm": (WIDTH,), "ffn_norm": (WIDTH,), **{f"attn_{name}": (WIDTH, WIDTH) for name in ("q", "k", "v", "output")},
             "ffn_gate": (WIDTH, HIDDEN), "ffn_up": (WIDTH, HIDDEN), "ffn_down": (HIDDEN, WIDTH)}
    shapes = {"token_embd": (WIDTH, len(tokens)), "output_norm": (WIDTH,), "output": (WIDTH, len(tokens)),
              **{f"blk.{n}.{name}": shape for n in range(LAYERS) for name, shape in layer.items()}}
    draw = random.Random(1)
    noise = struct.pack("<10007f", *(draw.gauss(0, 1) for _ in range(10007)))
    head = b"GGUF" + struct.pack("<IQQ", 3, len(shapes), len(entries)) + b"".join(entries)
    data = bytearray()
    for name, shape in shapes.items():
        head += encoded(TEXT, f"{name}.weight") + struct.pack(f"<I{len(shape)}QIQ", len(shape), *shape, 0, len(data))
        size = 4 * math.prod(shape)
        # Zero rows give the special tokens a score far below that of the best letter.
        zeros = bytes(4 * WIDTH * len(special) if name == "output" else 0)
        data += (zeros + noise * (size // len(noise) + 1))[:size]
    path.write_bytes(head + bytes(-len(head) % ALIGNMENT) + data)
