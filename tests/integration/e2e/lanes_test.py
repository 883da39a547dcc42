"""Ten nodes fetch a model in a chain, in which one node sends wrong bytes, one is killed and one is frozen."""

import contextlib
import fcntl
import glob
import hashlib
import os
import random
import re
import signal
import unittest

from cluster import ClusterCase, wait_for

MIB = 1 << 20
WEIGHTS_MIB = 32
SECONDS = 120
# An instance becomes ready only with the right weights.
PROGRAM = """
import hashlib
with open("weights/model.bin", "rb") as f:
    assert hashlib.sha256(f.read()).hexdigest() == "{digest}"
def handle(p):
    return "right"
"""


@contextlib.contextmanager
def unreadable(path):
    """A lease makes each open of the file wait, for up to 45 s."""
    before = signal.signal(signal.SIGIO, signal.SIG_IGN)
    try:
        with open(path, "rb") as f:
            fcntl.fcntl(f, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            yield
    finally:
        signal.signal(signal.SIGIO, before)


class Chain(ClusterCase):
    SCHEDULERS, AGENTS, GPUS = 1, 11, 1

    def large_files(self, node, suffix):
        large = []
        for path in glob.glob(f"{self.cluster.vault(node)}/images/*.{suffix}"):
            with contextlib.suppress(FileNotFoundError):  # The fetch of a small layer has ended meanwhile.
                if os.path.getsize(path) > WEIGHTS_MIB * MIB:
                    large.append(path)
        return large

    def ready_nodes(self):
        return {row["node"] for row in self.cluster.ps("model") if row["state"] == "ready"}

    def start_fetch(self, node):
        self.cluster.skep("node", "uncordon", node)
        wait_for(lambda: self.large_files(node, "part"), f"{node} fetches", SECONDS)

    def chunks_from_agents(self, node):
        return sum(map(int, re.findall(r'event="image fetched" .* from_agents=(\d+)', self.cluster.log(node))))

    def test_the_other_nodes_get_the_right_contents(self):
        cluster = self.cluster
        liar, *chain = (f"n{n + 1}" for n in range(self.AGENTS))
        killed, frozen = "n5", "n8"
        for node in chain:
            cluster.skep("node", "cordon", node)
        weights = random.Random(1).randbytes(WEIGHTS_MIB * MIB)
        files = {"main.py": PROGRAM.format(digest=hashlib.sha256(weights).hexdigest()), "weights/model.bin": weights}
        cluster.deploy_files("model", files, runtime="python", handler="main.py:handle", packages="{models: [./weights]}",
                             resources="{cpu: 0.1, gpu: {count: 1}}", scaling=f"{{min: {self.AGENTS}, max: {self.AGENTS}}}")
        wait_for(lambda: liar in self.ready_nodes(), "the first instance", SECONDS)
        with open(self.large_files(liar, "erofs")[0], "r+b") as f:
            f.seek(4096)
            f.write(bytes(os.path.getsize(f.name) - 4096))

        # No fetch can end while the scheduler cannot read one chunk.
        with unreadable(max(glob.glob(f"{cluster.data}/s1/data/chunks/*/*"), key=os.path.getsize)):
            for node in chain:
                self.start_fetch(node)
            cluster.kill(killed)
            os.kill(cluster.pid(frozen), signal.SIGSTOP)
            self.addCleanup(os.kill, cluster.pid(frozen), signal.SIGCONT)
        others = set(chain) - {killed, frozen}
        wait_for(lambda: others <= self.ready_nodes(), "an instance on each other node", SECONDS)
        self.assertRegex(cluster.log("n2"), f"cannot fetch an image from another agent.*node={liar} .*wrong digest")
        for node in others - {"n2", "n6", "n9"}:
            self.assertGreater(self.chunks_from_agents(node), WEIGHTS_MIB, node)

        cluster.restart(killed)
        os.kill(cluster.pid(frozen), signal.SIGCONT)
        wait_for(lambda: set(chain) <= self.ready_nodes(), "the two nodes resume their fetches", SECONDS)


if __name__ == "__main__":
    unittest.main()
