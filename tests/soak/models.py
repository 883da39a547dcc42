"""A model whose weights change with each deploy. They go up and down on lanes, and all nodes fetch them at once."""

import concurrent.futures
import hashlib
import re

from app import insist
from interruptions import INTERRUPTIONS, check_exit
from record import PATIENCE_SECONDS, eventually, expect
from roots import Shell

WEIGHTS_BYTES = 12 << 20  # enough for an upload on lanes
# The pause makes concurrent calls reach several instances.
READ = "echo $SKEP_NODE; head -n 1 weights/model.bin; md5sum <weights/model.bin; sleep 1"


class Model(Shell):
    def __init__(self, app):
        self._nodes = app.cluster.agents
        super().__init__(app, "model", packages={"models": ["./weights"]}, placement={"spread": "node"},
                         scaling={"min": self._nodes, "max": self._nodes, "concurrency": 1, "idle": "2s"})
        (self.folder / "weights").mkdir()
        self._digests = {}  # of all weights that were sent, by their first line
        self._possible = []  # the first lines of the last acknowledged weights, and of those sent since

    def piece(self, text, number):
        """Every other deploy is remote."""
        label = f"{text} of {self.app.namespace}"
        weights = f"{label}\n".encode() + hashlib.shake_128(label.encode()).digest(WEIGHTS_BYTES)
        (self.folder / "weights/model.bin").write_bytes(weights)
        self._digests[label] = hashlib.md5(weights).hexdigest()
        self._possible.append(label)
        done = self.app.cluster.skep("deploy", self.folder, *["--remote"] * (number % 2),
                                     check=False, text=True, timeout=PATIENCE_SECONDS)
        check_exit(f"deploy {self.name}", done.returncode, done.stderr)
        self._possible = [label]
        self.await_current()

    def await_current(self):
        def all_are_current():
            with concurrent.futures.ThreadPoolExecutor(self._nodes) as pool:
                return all(label in self._possible for label in pool.map(self._read, range(self._nodes)))

        eventually(all_are_current, f"{self.name} has {self._possible}")

    def end_minimum(self):
        insist(self.app.cluster, "function", "scale", self.name, "--min", "0")

    def _read(self, _):
        """Returns the first line of an instance's weights, or None. The other bytes must belong to that line."""
        try:
            node, label, digest = self.lines(READ)
        except INTERRUPTIONS:
            return None
        expect(digest.split()[0], self._digests.get(label), f"the weights {label} on {node}")
        return label


def chunks_from_agents(cluster, node):
    return sum(map(int, re.findall(r'event="image fetched" .* from_agents=(\d+)', cluster.log(node))))
