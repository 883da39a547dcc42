"""Another program fills the daemons' disks to the last byte. Deleting and reading go on, and the daemons recover without a restart."""

import contextlib
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import FAILED, Cluster, ClusterCase, wait_for
from small_disk import MIB, SmallDisk

ECHO = "def handle(data: bytes):\n    print('handled')\n    return data\n"


def low_disks(cluster: Cluster) -> dict[str, str]:
    return {row["object"]: row["text"] for row in cluster.rows("alerts") if row["kind"] == "disk_low"}


def await_full(cluster: Cluster, *names: str) -> None:
    wait_for(lambda: {name for name, text in low_disks(cluster).items() if "refuses writes" in text} == set(names), f"{names} are full")


class AllFull(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    def test_deleting_and_reading_work_on_full_disks(self) -> None:
        cluster = self.cluster
        with contextlib.ExitStack() as stack:
            disks = [stack.enter_context(SmallDisk(cluster, name, 512)) for name in ("s1", "s2", "s3")]
            cluster.skep("cluster", "status", "--wait")
            cluster.transfer("s1")
            cluster.skep("access", "mode", "enforce")
            cluster.skep("setting", "set", "audit.sign_every", "1s")
            cluster.skep("namespace", "create", "shop")
            cluster.skep("secret", "set", "shop/db", "--file", "-", input=b"secret")
            cluster.skep("token", "create", "ci", "--role", "developer", "--in", "shop")
            cluster.deploy_python("echo", ECHO)
            cluster.skep("spawn", "echo", "-", "--wait", input=os.urandom(20000))
            cluster.skep("spawn", "echo", "--data", "1", "--delay", "1h")

            for disk in disks[1:]:
                disk.fill()
            await_full(cluster, "s2", "s3")
            self.fails(FAILED, "namespace", "create", "bank", says="no quorum has space")
            disks[0].fill()
            await_full(cluster, "s1", "s2", "s3")
            cluster.transfer("s2")
            self.fails(FAILED, "namespace", "create", "bank", says="disk is nearly full")
            wait_for(lambda: cluster.skep("image", "gc") and "cannot write the audit log" in cluster.log("s2"), "an audit file does not fit", pause=0.3)
            self.assertIn(b"handled", cluster.skep("logs", "echo").stdout)
            for command in ("why echo", "token revoke ci --in shop", "ca revoke user/bob --yes", "secret delete shop/db --yes", "namespace delete shop --yes",
                            "cancel --function echo", "output delete --function echo --yes", "function delete echo --yes", "image gc"):
                cluster.skep(*command.split())
            self.assertIn(b"function.delete", cluster.skep("audit", "list").stdout)
            cluster.kill("s3")
            cluster.skep("cluster", "remove", "s3", "--yes")
            cluster.kill("s1")
            cluster.restart("s1")
            cluster.skep("image", "gc")

            for disk in disks:
                disk.free()
            await_full(cluster)
            cluster.skep("namespace", "create", "bank")


class Alone(ClusterCase):
    SCHEDULERS, AGENTS = 1, 0

    def test_a_log_that_runs_out_of_space_loses_no_spawn(self) -> None:
        cluster, count = self.cluster, 2500
        cluster.deploy_python("echo", ECHO)
        cluster.configure_raft("s1", "free_min: 0B, snapshot_entries: 1024")
        inputs = b"".join(b"%015000d\n" % n for n in range(count))
        with SmallDisk(cluster, "s1", 400) as disk, ThreadPoolExecutor() as pool:
            wait_for(lambda: sum(p.stat().st_size for p in Path(disk.path).glob("raft/open-*")) == 96 * MIB, "the segments are allocated")
            disk.fill()
            load = pool.submit(cluster.skep, "spawn", "echo", "--each", "--delay", "1h", input=inputs)
            await_full(cluster, "s1")
            cluster.skep("image", "gc")
            disk.free()
            load.result()
            await_full(cluster)
        cluster.restart("s1")
        cluster.elected()
        self.assertIn(("invocations", count), [(row["resource"], row["used"]) for row in cluster.rows("namespace", "usage", "default")])

    def test_the_alert_names_the_disk_of_skep_web(self) -> None:
        cluster = self.cluster
        config = Path(cluster.data, "w1/config.yaml")
        shutil.copy(config.with_name("cert.pem"), config.with_name("data"))
        config.write_text(config.read_text().replace("/cert.pem", "/data/cert.pem"))
        with SmallDisk(cluster, "w1", 32) as disk:
            cluster.kill("w1")
            disk.fill()
            cluster.restart("w1")
            self.assertIn(disk.path, wait_for(lambda: low_disks(cluster).get("web/w1"), "the alert"))
            disk.free()
            wait_for(lambda: not low_disks(cluster), "the alert ends")


class LargeOutputs(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1
    NOISE = "import os, time\ndef handle(n):\n    for _ in range(10):\n        time.sleep(0.1)\n        yield os.urandom(4 << 20)\n"

    def test_outputs_that_fit_only_alone_finish_in_turn(self) -> None:
        cluster = self.cluster
        cluster.kill("s1", signal.SIGTERM)
        with open(os.path.join(cluster.data, "s1", "config.yaml"), "a", encoding="ascii") as f:
            f.write("limits: {payloads: 48Mi}\n")
        cluster.restart("s1")
        cluster.elected()
        cluster.deploy_python("noise", self.NOISE, scaling="{min: 2}", retries="{max: 0}")
        waiting = {cluster.skep("spawn", "noise", "--data", n).stdout.decode().split()[0] for n in "12"}
        while waiting:
            done = wait_for(lambda: [i for i in waiting if len(cluster.skep("result", i, check=False).stdout) == 40 * MIB], "an output", pause=0.3)
            cluster.skep("output", "delete", done[0])
            waiting.remove(done[0])
