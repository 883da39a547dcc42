"""Transfers over a link with a round trip of 40 ms: windows grow, streams take turns, and memory stays within its budget.

The tests count bytes, not seconds.
"""

import contextlib
import json
import os
import socket
import threading
import unittest

import transfer_server
from cluster import cmdline, descendants, wait_for
from distant import DistantCase

MIB = 1 << 20
BUDGET = 64 * MIB  # common/stream_window.h


def resident(pid):
    with open(f"/proc/{pid}/statm", encoding="ascii") as f:
        return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


class Transfers(DistantCase):
    @classmethod
    def prepare(cls):
        cls.site = transfer_server.deploy(cls.cluster, "files")

    def link_bytes(self):
        """What the node has sent and received so far."""
        with open(f"/proc/{self.cluster.pid('n1')}/net/dev", encoding="ascii") as f:
            numbers = next(line for line in f if "eth0:" in line).split(":")[1].split()
        return int(numbers[0]) + int(numbers[8])

    def await_quiet_link(self):
        seen = [self.link_bytes()]

        def is_quiet():
            seen.append(self.link_bytes())
            return len(seen) > 3 and seen[-1] - seen[-4] < 32 << 10

        wait_for(is_quiet, "the transfers stall", pause=0.3)

    def stalled_download(self, stack, size, read):
        client = stack.enter_context(self.site.connect())
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
        client.sendall(f"GET /{size} HTTP/1.1\r\nHost: {self.site.host}\r\n\r\n".encode())
        with client.makefile("rb") as file:
            self.assertEqual(len(file.read(read)), read)

    def test_bodies_arrive_whole(self):
        size = 20_000_000
        self.assertTrue(self.site.request("GET", f"/{size}").body == transfer_server.body(size))
        self.assertEqual(self.site.request("PUT", "/", transfer_server.body(size)).body, b"%d" % size)

    def test_a_generator_and_a_large_call_pass_the_leader(self):
        self.cluster.deploy_python("counter", "def handle(_):\n    for k in range(200):\n        yield bytes([k]) * 100_000\n")
        self.assertTrue(self.cluster.skep("call", "counter").stdout == b"".join(bytes([k]) * 100_000 for k in range(200)))
        self.cluster.deploy_python("mirror", "def handle(text):\n    return text[::-1]\n")
        text = "abcdefg" * 400_000
        self.assertTrue(json.loads(self.cluster.skep("call", "mirror", "--file", "-", input=json.dumps(text).encode()).stdout) == text[::-1])

    def ahead_of_a_reader(self):
        before = self.link_bytes()
        with contextlib.ExitStack() as stack:
            self.stalled_download(stack, 100 * MIB, 8 * MIB)
            self.await_quiet_link()
        return self.link_bytes() - before - 8 * MIB

    def test_the_window_of_a_download_grows(self):
        """A reader stops anywhere in its window, so a single try may show little of it."""
        self.assertTrue(any(self.ahead_of_a_reader() > 1.5 * MIB for _ in range(10)))

    def test_clients_that_stop_reading_stay_within_the_budget(self):
        """Each would hold 4 MiB, whether its call goes on or has ended."""
        for size in (100 * MIB, 8 * MIB):
            before = {name: resident(self.cluster.pid(name)) for name in ("w1", "n1", "s1")}
            with self.subTest(size=size), contextlib.ExitStack() as stack:
                for _ in range(22):
                    self.stalled_download(stack, size, 4 * MIB)
                self.await_quiet_link()
                # The budget is used up, so the windows of further clients do not double what they read.
                sent = self.link_bytes()
                for _ in range(8):
                    self.stalled_download(stack, size, MIB)
                self.await_quiet_link()
                self.assertLess(self.link_bytes() - sent, 8 * (MIB + 768 * 1024))
                for name, bytes_before in before.items():
                    self.assertLess(resident(self.cluster.pid(name)) - bytes_before, 2 * BUDGET, name)
        self.test_the_window_of_a_download_grows()

    def test_handlers_that_stop_reading_hold_a_part_of_their_memory(self):
        """The instance has 256 MiB, so its windows may grow by 8 MiB together. Each would take 4 MiB."""
        site, count, read = transfer_server.deploy(self.cluster, "stuck"), 8, 4 * MIB
        body = transfer_server.body(16 * MIB)

        def upload(client):
            with contextlib.suppress(OSError):
                client.sendall(f"PUT /{read} HTTP/1.1\r\nHost: {site.host}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)

        runners = [pid for pid in descendants() if "skep-server-runner" in str(cmdline(pid))]
        before = sum(map(resident, runners))
        self.assertGreater(before, 0)
        with contextlib.ExitStack() as stack:
            for _ in range(count):
                client = stack.enter_context(site.connect())
                sender = threading.Thread(target=upload, args=(client,))
                sender.start()
                stack.callback(sender.join)
                stack.callback(socket.socket.shutdown, client, socket.SHUT_RDWR)
                self.await_quiet_link()
            self.assertLess(sum(map(resident, runners)) - before, 16 * MIB)

    def test_a_small_response_overtakes_downloads(self):
        """Four grown windows hold 16 MiB, which would pass first without turns."""
        with contextlib.ExitStack() as stack:
            done = threading.Event()

            def download():
                with self.site.open("GET", f"/{1000 * MIB}") as response:
                    while not done.is_set() and response.read(1 << 16):
                        pass

            start = self.link_bytes()
            for _ in range(4):
                reader = threading.Thread(target=download)
                reader.start()
                stack.callback(reader.join)
            stack.callback(done.set)
            self.cluster.network.rate("n1", 50)
            stack.callback(self.cluster.network.rate, "n1", 0)
            wait_for(lambda: self.link_bytes() - start > 20 * MIB, "the windows have grown")
            passed = []
            for _ in range(5):
                before = self.link_bytes()
                self.assertEqual(len(self.site.request("GET", "/100").body), 100)
                passed.append(self.link_bytes() - before)
            self.assertLess(min(passed), 2 * MIB)


if __name__ == "__main__":
    unittest.main()
