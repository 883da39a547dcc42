"""What only one machine has, in skep cluster status and at the end of skep cluster up."""

import os
import pathlib
import uuid

from cluster import ClusterCase, wait_for

# In namespaces of its own, the gateway has another host name and boot ID, as on another machine.
ELSEWHERE = """#!/bin/sh
exec unshare --mount --uts sh -c 'echo elsewhere >/proc/sys/kernel/hostname && mount --bind "$0" /proc/sys/kernel/random/boot_id &&
    exec "$@"' {boot_id} {program} "$@"
"""


class SinglePoints(ClusterCase):
    def status(self) -> list[str]:
        return self.cluster.skep("cluster", "status", "--wait").stdout.decode().splitlines()

    def move_the_gateway(self) -> None:
        folder = pathlib.Path(self.cluster.folder, "elsewhere")
        folder.mkdir()
        (folder / "boot_id").write_text(f"{uuid.uuid4()}\n")
        (folder / "skep-web").write_text(ELSEWHERE.format(boot_id=folder / "boot_id", program=os.path.join(self.cluster.programs, "skep-web")))
        (folder / "skep-web").chmod(0o755)
        self.cluster.programs_of["w1"] = str(folder)
        self.cluster.kill("w1")
        self.cluster.restart("w1")

    def test_the_verdict_and_up_name_each_machine_with_a_remedy(self) -> None:
        cluster = self.cluster
        lines = self.status()
        self.assertRegex(lines[-1], "^healthy: .*; everything runs on one machine$")
        self.assertEqual([line for line in lines if line.startswith(("only ", "to survive"))], [])

        os.mkdir(f"{cluster.folder}/backups")
        cluster.skep("backup", "schedule", f"file:{cluster.folder}/backups")
        self.move_the_gateway()
        expected = "quorum=s1,shared_volumes=s1,backups=s1,nodes=s1,gateway=w1"
        wait_for(lambda: cluster.rows("cluster", "status")[0]["single_points"] == expected, "the leader knows two machines")
        lines = self.status()
        self.assertIn("only w1 has a gateway; run a gateway (the role web) on another machine", lines)
        self.assertRegex(lines[-1], "^healthy: .*; only s1 has the scheduler, the shared volumes, .*; only w1 has a gateway$")

        file = pathlib.Path(cluster.folder, "dev.yaml")
        file.write_text(f"cluster: dev\nbackup: {{to: 'file:{cluster.folder}/backups'}}\n")
        said = cluster.skep("cluster", "up", file).stderr.decode().splitlines()
        self.assertIn("only s1 has the newest backups; store them outside the cluster: skep backup schedule s3://BUCKET", said)
        self.assertEqual(said[-1], "to survive the loss of a machine, see docs/operate/three-machines.md")
