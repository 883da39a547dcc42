"""Links a program so that it loads on any Linux with glibc 2.34 and OpenSSL 3: the small libraries go inside.

usage: static_link.py LINK_COMMAND...

deploy/cmake/DebianTree.cmake links through this script, and deploy/build-archive.py imports it.
"""

from __future__ import annotations

import os
import re
import sys

# Each static library with those that it needs.
STATIC = {name: [name] for name in ("zstd", "popt", "yaml", "protobuf-c", "jansson", "nghttp2")} | {
    "uv": ["uv_a"], "nng": ["nng", "mbedtls", "mbedx509", "mbedcrypto"], "cjose": ["cjose", "jansson"]}


def rewritten(command: list[str]) -> list[str]:
    words = []
    for word in command:
        shared = re.fullmatch(r"(/.*)/lib([\w-]+)\.so[.\d]*", word)
        words += [f"{shared[1]}/lib{name}.a" for name in STATIC[shared[2]]] if shared and shared[2] in STATIC else [word]
    has_mnl = any("/libmnl.so" in word for word in words)
    has_openssl = any("/libcrypto.so" in word for word in words)
    return words + ["-lcrypto"] * has_openssl + ["-Wl,--enable-new-dtags,-rpath,$ORIGIN/../lib/skep"] * has_mnl + ["-Wl,--gc-sections"] * (words != command)


if __name__ == "__main__":
    os.execvp(sys.argv[1], rewritten(sys.argv[1:]))
