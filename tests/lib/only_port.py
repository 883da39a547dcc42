"""Runs a foreign program in a network namespace from which it reaches one port of this machine's loopback, and nothing else. Needs root.

usage: only_port.py PORT COMMAND...
"""

import contextlib
import ctypes
import os
import socket
import subprocess
import sys
import threading

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)


def check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), "cannot change the network namespace")


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def relay(inner: socket.socket, port: int) -> None:
    with inner, socket.create_connection(("127.0.0.1", port)) as outer:
        for each in (inner, outer):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sender = threading.Thread(target=copy, args=(inner, outer), daemon=True)
        sender.start()
        copy(outer, inner)
        sender.join()


def serve(listener: socket.socket, port: int) -> None:
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0], port), daemon=True).start()


def main(port: int, command: list[str]) -> int:
    outside = os.open("/proc/self/ns/net", os.O_RDONLY)
    check(LIBC.unshare(CLONE_NEWNET))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    listener = socket.create_server(("127.0.0.1", port))
    with subprocess.Popen(command) as program:
        check(LIBC.setns(outside, CLONE_NEWNET))
        threading.Thread(target=serve, args=(listener, port), daemon=True).start()
    return program.returncode


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]), sys.argv[2:]))
