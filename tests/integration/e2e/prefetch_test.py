"""A deploy on a full GPU stops the old instance only once the node has the new weights, if its disk holds both revisions."""

import pathlib
import random
import signal

from cluster import wait_for
from projects import ProjectCase

MANIFEST = "resources: {gpu: {count: 1}}\nscaling: {min: 1, max: 1}\n"
MIB = 1 << 20
EVICTED = "stop an instance on n1: evicted for the new revision"


class Prefetch(ProjectCase):
    GPUS = 1

    def deploy_weights(self, name: str, folder: pathlib.Path, size: int) -> None:
        (folder / "weights/model.bin").write_bytes(random.Random(size).randbytes(size))
        self.deploy(folder)
        wait_for(lambda: self.value(name, "os.path.getsize('weights/model.bin')") == size, "the new weights serve")

    def replace_weights(self, name: str, size: int) -> list[str]:
        """Deploys two revisions, and returns the leader's decisions about the prefetch and the eviction."""
        folder = pathlib.Path(self.project(name, "{models: [./weights]}", {"weights/model.bin": ""}, more=MANIFEST))
        self.deploy_weights(name, folder, size)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        self.deploy_weights(name, folder, size + 1)
        decisions = [row["decision"] for row in self.cluster.rows("why", name)]
        return [text for text in decisions if text.startswith(("n1 has fetched", "n1 cannot fetch", EVICTED))]

    def test_the_weights_arrive_before_the_old_instance_stops(self) -> None:
        self.assertEqual(self.replace_weights("small", MIB), ["n1 has fetched the revision", EVICTED])

    def test_the_old_instance_stops_first_if_the_disk_holds_one_revision(self) -> None:
        self.cluster.kill("n1", signal.SIGTERM)
        with open(f"{self.cluster.data}/n1/config.yaml", "a", encoding="utf-8") as f:
            f.write("limits: {images: 12Mi}\n")
        self.cluster.restart("n1")
        failure, eviction = self.replace_weights("large", 8 * MIB)
        self.assertRegex(failure, "n1 cannot fetch the revision before an instance starts: .*limits.images")
        self.assertEqual(eviction, EVICTED)
