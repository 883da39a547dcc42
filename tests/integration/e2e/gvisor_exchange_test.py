"""Nodes get memory snapshots of functions under gVisor from each other as they get those of cells: the same tests."""

import os
import unittest

import snapshot_exchange_test
from cluster import wait_for

RUNSC = "/usr/bin/runsc"
DEADLINE = 60


@unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
class GvisorExchange(snapshot_exchange_test.SnapshotExchange):
    GVISOR = True
    MANIFEST = {"resources": "{cpu: 1, memory: 128Mi}", "isolation": "gvisor"}
    LARGER = {"resources": "{cpu: 1, memory: 512Mi}"}

    def setUp(self):
        super().setUp()
        for node in self.cluster.nodes():
            wait_for(lambda name=node: self.cluster.rows("node", "show", name)[0]["gvisor"] != "none", f"gVisor on {node}", DEADLINE)


if __name__ == "__main__":
    unittest.main()
