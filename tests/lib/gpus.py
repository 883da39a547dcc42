"""Nodes with GPUs for end-to-end tests: simulated ones, or those of a fake driver."""

import os
import signal

from cluster import ClusterCase, wait_for


class GpuCase(ClusterCase):
    def configure(self, node, lines, labels=""):
        """Restarts a node's agent with these lines in its configuration, and further labels ("zone: a"), until the test ends."""
        path = os.path.join(self.cluster.data, node, "config.yaml")
        with open(path, encoding="utf-8") as f:
            before = f.read()

        def again(text):
            self.cluster.kill(node, signal.SIGTERM)
            with open(path, "w", encoding="utf-8") as f:
                f.write(text)
            self.cluster.restart(node)

        self.addCleanup(again, before)
        again(before.replace("labels: {", f"labels: {{{labels}, " if labels else "labels: {") + lines)

    def show(self, node):
        (row,) = self.cluster.rows("node", "show", node)
        return row

    def showing(self, node, condition, what):
        """Until a restarted agent has registered, its node's row still has the report of the previous agent."""
        def shown():
            row = self.show(node)
            return row if row["state"] not in ("suspect", "joining") and condition(row) else None

        return wait_for(shown, what)

    def says(self, text):
        """What the fake driver answers from now on."""
        path = os.path.join(self.cluster.folder, "nvml")
        with open(path + ".new", "w", encoding="utf-8") as f:
            f.write(text)
        os.rename(path + ".new", path)
        return path
