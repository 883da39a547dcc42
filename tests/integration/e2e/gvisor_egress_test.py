"""The network policy of functions under gVisor is that of cells: the same tests, with isolation: gvisor."""

import os
import unittest

import egress_test
from cluster import wait_for

RUNSC = "/usr/bin/runsc"
DEADLINE = 60

setUpModule = egress_test.setUpModule


@unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
class GvisorEgress(egress_test.Egress):
    GVISOR = True
    MANIFEST = {"resources": "{cpu: 1, memory: 128Mi}", "isolation": "gvisor"}
    NO_ROUTE = "EHOSTUNREACH"
    REFUSED = f"remote {egress_test.WORLD}:4430"
    test_where_the_host_has_a_firewall_the_fix_is_named = None  # The sandbox plays no part in it.
    test_an_idle_connection_is_restored_as_closed = None  # runsc has its own rules for connections.
    POOLED = False

    def setUp(self):
        super().setUp()
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor on n1", DEADLINE)


if __name__ == "__main__":
    unittest.main()
