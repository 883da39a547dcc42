"""Who is at the other end of a connection to a tunnel on loopback."""

import os
import pathlib
import socket
import struct
import subprocess
import sys
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "clients/python"))

from skep._client import local_peer  # noqa: E402

SOURCE, TARGET = ("127.0.0.1", 50000), ("127.0.0.1", 8000)


class LocalPeer(unittest.TestCase):
    def connect(self) -> tuple[socket.socket, socket.socket]:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            client = self.enterContext(socket.create_connection(listener.getsockname()))
            return client, self.enterContext(listener.accept()[0])

    def test_only_the_own_user_is_admitted(self) -> None:
        client, accepted = self.connect()
        client.shutdown(socket.SHUT_WR)
        self.assertTrue(local_peer.is_own_user(accepted))
        with mock.patch("os.geteuid", return_value=os.geteuid() + 1):
            self.assertFalse(local_peer.is_own_user(accepted))

    def test_a_closed_connection_is_nobodys(self) -> None:
        client, accepted = self.connect()
        client.close()
        for uid in 0, os.geteuid():
            with mock.patch("os.geteuid", return_value=uid):
                self.assertFalse(local_peer.is_own_user(accepted))

    def test_lsof_must_list_the_connecting_end(self) -> None:
        accepting, connecting = b"p7\nf4\nn127.0.0.1:8000->127.0.0.1:50000\n", b"p9\nf3\nn127.0.0.1:50000->127.0.0.1:8000\n"
        for listed, admitted in (accepting, False), (accepting + connecting, True):
            with mock.patch("subprocess.run", return_value=subprocess.CompletedProcess([], 0, listed)):
                self.assertEqual(local_peer._is_own_by_lsof(SOURCE, TARGET), admitted)

    def test_windows_table_names_the_connecting_process(self) -> None:
        def row(local: int, remote: int, pid: int) -> bytes:
            ends = (socket.inet_aton("127.0.0.1") + struct.pack(">H2x", port) for port in (local, remote))
            return struct.pack("<I", 5) + b"".join(ends) + struct.pack("<I", pid)

        rows = row(8000, 50000, 7) + row(50000, 8000, 9)
        self.assertEqual(local_peer._windows_process(struct.pack("<I", 2) + rows, SOURCE, TARGET), 9)
        self.assertEqual(local_peer._windows_process(struct.pack("<I", 1) + rows, SOURCE, TARGET), 0)


if __name__ == "__main__":
    unittest.main()
