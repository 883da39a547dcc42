"""Functions on a kernel without SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, as before Linux 5.19, or without nfnetlink. `without` imitates such a kernel."""

import json
import os
import unittest

from cluster import BIN, Cluster, run

# A call that runs twice fails with EEXIST, ENOENT, EISCONN or EADDRINUSE, or leaves a descriptor open.
SIGNALED = """
import collections, ctypes, errno, os, signal, socket

def watch(path):
    libc, delete, only_new = ctypes.CDLL(None, use_errno=True), 0x200, 0x10000000
    with open(libc.inotify_init(), "rb") as events:
        if libc.inotify_add_watch(events.fileno(), path.encode(), delete | only_new) != 1:
            raise OSError(ctypes.get_errno(), "watch")

def once(n):
    path = f"/tmp/{n}"
    os.mkdir(path)
    os.close(os.open(f"{path}/a", os.O_CREAT | os.O_EXCL | os.O_WRONLY))
    os.rename(f"{path}/a", f"{path}/b")
    os.symlink("b", f"{path}/c")
    os.link(f"{path}/b", f"{path}/d")
    os.mkfifo(f"{path}/e")
    os.close(os.open(f"{path}/c", os.O_RDONLY))
    with socket.socket(socket.AF_UNIX) as server, socket.socket(socket.AF_UNIX) as client:
        server.bind(f"{path}/s")
        server.listen()
        client.connect(f"{path}/s")
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()
    if n % 10 == 0:
        watch(path)
    for name in "bcdes":
        os.unlink(f"{path}/{name}")
    os.rmdir(path)

def lowest_free():
    fds = [os.dup(0) for _ in range(8)]
    for fd in fds:
        os.close(fd)
    return fds

def handle(rounds):
    errors, before = collections.Counter(), lowest_free()
    signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
    for n in range(rounds):
        try:
            once(n)
        except OSError as e:
            errors[f"{errno.errorcode[e.errno]} in line {e.__traceback__.tb_next.tb_lineno}"] += 1
    signal.setitimer(signal.ITIMER_REAL, 0)
    return {"errors": errors, "leaked": lowest_free() != before, "signaled": signals > 0}

def count(*_):
    global signals
    signals += 1

signals = 0
signal.signal(signal.SIGALRM, count)
signal.siginterrupt(signal.SIGALRM, False)
"""


@unittest.skipUnless(os.geteuid() == 0, "cells need root")
class OldKernel(unittest.TestCase):
    def test_no_call_runs_twice_under_signals(self):
        cluster = Cluster(1, 1, gvisor=False, without="killable")
        self.addCleanup(cluster.remove)
        cluster.start()
        self.assertIn("5.19", cluster.rows("node", "show", "n1")[0]["sentry"])
        for name, settings in {"plain": {}, "restored": {"snapshot": "memory"}, "shared": {"volumes": "{/v: {shared: v}}"}}.items():
            cluster.deploy_python(name, SIGNALED, timeout="2m", **settings)
            self.assertEqual(json.loads(cluster.call(name, "1000")), {"errors": {}, "leaked": False, "signaled": True})
        cluster.stop()

    def test_an_agent_without_nfnetlink_serves_but_offers_no_egress(self) -> None:
        cluster = Cluster(1, 1, gvisor=False, without="nfnetlink")
        self.addCleanup(cluster.remove)
        cluster.start()
        self.assertIs(cluster.rows("node", "show", "n1")[0]["egress"], False)
        self.assertRegex(cluster.log("n1"), "no network egress.*the kernel lacks nfnetlink")
        cluster.deploy_python("plain", "def handle(event):\n    return event + 1\n")
        self.assertEqual(json.loads(cluster.call("plain", "1")), 2)
        cluster.stop()

    def test_the_host_check_passes(self):
        done = run([os.environ["SKEP_WITHOUT"], "killable", "--", f"{BIN}/skep-agent", "check", "--quick"])
        self.assertEqual([row["result"] for row in json.loads(done.stdout)["checks"] if row["check"] == "cell"], ["passed"])
