"""An arm64 skep, under qemu-user, uses an x86-64 cluster. The step other_laptop runs this test."""

import os
import re

from builders import BUILD_SECONDS, BuilderCase
from cluster import DONE, run

SKEP = ["qemu-aarch64", "-L", "/var/cache/skep-arm64/root", os.environ["SKEP_ARM64"]]


class OtherLaptop(BuilderCase):
    def test_a_package_is_built_in_the_cluster(self):
        folder = self.project("moved", "{python: [top]}", imports="import top")
        done = run([*SKEP, "deploy", folder], env=self.cluster.environ, timeout=BUILD_SECONDS)
        self.assertEqual(done.returncode, DONE, done.stderr)
        self.assertIn(b"building in the cluster, because it is x86-64 and this machine is arm64", done.stderr)
        self.assertEqual(self.value("moved", "top.VERSION"), "1.0")
        # qemu-user has openat2 only since 9.2. Without that call, skep names the lock file that it could not write.
        written = [path.name for path in folder.glob("*.lock")]
        unwritten = re.findall(r"warning: cannot write (\S+)", done.stderr.decode())
        self.assertEqual(written + unwritten, ["requirements.lock"])
        self.assertFalse(os.path.exists(os.path.join(self.cache, "skep", "layers")), "the laptop has built no layer")
