"""Tells whether a TCP connection on loopback comes from the user who runs this process.

Such a socket has no credentials, so the system's table of connections is searched for its other
end. A connection whose owner cannot be found counts as another user's.
"""

from __future__ import annotations

import os
import socket
import struct
import subprocess
from typing import Any

PROC_TABLES = ("/proc/net/tcp", "/proc/net/tcp6")
PROC_READS = 3  # A read can skip a row while other connections come and go.
LSOF_S = 10.0
MAPPED_PREFIX = bytes(10) + b"\xff\xff"  # of an IPv4 address in an IPv6 socket

Address = tuple[str, int]


def is_own_user(accepted: socket.socket) -> bool:
    try:
        source, target = accepted.getpeername(), accepted.getsockname()
        if os.path.exists(PROC_TABLES[0]):
            return _is_own_by_proc(source, target)
        if os.name == "nt":
            return _is_own_on_windows(source, target)
        return _is_own_by_lsof(source, target)
    except (OSError, subprocess.SubprocessError):
        return False


# ---- Linux ----


def _proc_text(address: Address, prefix: bytes) -> str:
    words = struct.iter_unpack("=I", prefix + socket.inet_aton(address[0]))
    return "".join(f"{word:08X}" for (word,) in words) + f":{address[1]:04X}"


def _is_own_by_proc(source: Address, target: Address) -> bool:
    for path, prefix in [*zip(PROC_TABLES, (b"", MAPPED_PREFIX))] * PROC_READS:
        if not os.path.exists(path):
            continue
        ends = f" {_proc_text(source, prefix)} {_proc_text(target, prefix)} "
        with open(path, encoding="ascii") as table:
            for row in table:
                if ends in row:
                    uid, _, inode = row.split()[7:10]
                    # A socket that its process has closed has no inode, and may show user 0.
                    return inode != "0" and int(uid) == os.geteuid()
    return False


# ---- macOS and the BSDs ----


def _is_own_by_lsof(source: Address, target: Address) -> bool:
    listed = subprocess.run(
        ["lsof", "-nP", "-Fn", "-a", f"-u{os.geteuid()}", f"-iTCP:{source[1]}"],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        env={"PATH": "/usr/sbin:/usr/bin:/usr/local/sbin"},
        timeout=LSOF_S,
    )
    name = f"n{source[0]}:{source[1]}->{target[0]}:{target[1]}"
    return name.encode() in listed.stdout.splitlines()


# ---- Windows ----

_TCP_TABLE_OWNER_PID_CONNECTIONS = 4
_ERROR_INSUFFICIENT_BUFFER = 122
_PROCESS_QUERY_LIMITED_INFORMATION = 0x1000
_TOKEN_QUERY = 8
_TOKEN_USER = 1
_TOKEN_USER_BYTES_MAX = 256


def _windows_library(name: str) -> Any:
    import ctypes

    return getattr(ctypes, "WinDLL")(name)


def _windows_table() -> bytes:
    import ctypes

    read = _windows_library("iphlpapi").GetExtendedTcpTable
    size = ctypes.c_uint32(1 << 16)
    code = _ERROR_INSUFFICIENT_BUFFER
    while code == _ERROR_INSUFFICIENT_BUFFER:
        table = ctypes.create_string_buffer(size.value)
        code = read(table, ctypes.byref(size), 0, 2, _TCP_TABLE_OWNER_PID_CONNECTIONS, 0)
    if code != 0:
        raise OSError(code, "GetExtendedTcpTable")
    return table.raw


def _windows_process(table: bytes, source: Address, target: Address) -> int:
    """Searches a MIB_TCPTABLE_OWNER_PID. 0: no process has that connection."""
    row = struct.Struct("<4x4s2s2x4s2s2xI")
    wanted = [
        part
        for host, port in (source, target)
        for part in (socket.inet_aton(host), port.to_bytes(2, "big"))
    ]
    count = int.from_bytes(table[:4], "little")
    for *ends, pid in row.iter_unpack(table[4 : 4 + count * row.size]):
        if ends == wanted:
            return int(pid)
    return 0


def _windows_user(pid: int) -> bytes:
    """The SID of the process's user."""
    import ctypes

    kernel, security = _windows_library("kernel32"), _windows_library("advapi32")
    kernel.OpenProcess.restype = ctypes.c_void_p
    process = ctypes.c_void_p(kernel.OpenProcess(_PROCESS_QUERY_LIMITED_INFORMATION, 0, pid))
    token, size = ctypes.c_void_p(), ctypes.c_uint32()
    user = ctypes.create_string_buffer(_TOKEN_USER_BYTES_MAX)
    try:
        if not (
            process
            and security.OpenProcessToken(process, _TOKEN_QUERY, ctypes.byref(token))
            and security.GetTokenInformation(
                token, _TOKEN_USER, user, len(user), ctypes.byref(size)
            )
        ):
            raise OSError(f"cannot read the user of process {pid}")
    finally:
        for handle in filter(None, (token, process)):
            kernel.CloseHandle(handle)
    sid = ctypes.c_void_p.from_buffer(user)
    return ctypes.string_at(sid, security.GetLengthSid(sid))


def _is_own_on_windows(source: Address, target: Address) -> bool:
    pid = _windows_process(_windows_table(), source, target)
    return pid == os.getpid() or (pid != 0 and _windows_user(pid) == _windows_user(os.getpid()))
