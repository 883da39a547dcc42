"""Uploads and their replication travel on lanes, also after a change of the leader. A large store is counted in the background."""

import os
import pathlib
import re
import signal
import subprocess

from builders import BuilderCase
from cluster import COMMAND_SECONDS, DONE, ClusterCase, wait_for

MIB = 1 << 20
IN_MESSAGES = "skep_chunks_message_bytes_total"


class Replicas(ClusterCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 0, None

    def chunks(self, scheduler: str) -> set[str]:
        return {path.name for path in pathlib.Path(self.cluster.data, scheduler, "data", "chunks").glob("??/*")}

    def test_followers_copy_during_an_upload_that_survives_its_leader(self) -> None:
        cluster = self.cluster
        root = pathlib.Path(cluster.folder, "image")
        root.mkdir()
        (root / "weights").write_bytes(os.urandom(96 * MIB))
        leader, followers = cluster.elected(), cluster.followers()
        client = cluster.start_skep("image", "import", "large", root, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.addCleanup(client.kill)
        early = wait_for(lambda: self.chunks(leader), "the upload begins", pause=0.002)
        client.send_signal(signal.SIGSTOP)
        wait_for(lambda: all(early <= self.chunks(name) for name in followers), "the followers have the first chunks")
        self.assertEqual(cluster.rows("image", "list"), [])
        cluster.kill(leader)
        client.send_signal(signal.SIGCONT)
        said = client.communicate(timeout=COMMAND_SECONDS)[0]
        self.assertEqual(client.returncode, DONE, said)

        self.assertEqual(self.chunks(followers[0]), self.chunks(followers[1]))
        cluster.restart(leader)
        wait_for(lambda: self.chunks(leader) >= self.chunks(followers[0]), "the former leader catches up")
        cluster.skep("cluster", "status", "--wait")
        # Only the chunks that were on their way, and the lists, were sent as messages.
        for name in leader, *followers:
            self.assertLess(cluster.metric(IN_MESSAGES, name), 40 * MIB, name)
        self.assertGreater(sum(cluster.metric(IN_MESSAGES, name) for name in followers), 0)


class LargeStore(ClusterCase):
    AGENTS, ENCRYPTED = 0, False

    def test_a_scheduler_counts_its_chunks_after_the_start(self) -> None:
        cluster = self.cluster
        cluster.kill("s1", signal.SIGTERM)
        for number in range(8192):
            folder = pathlib.Path(cluster.data, "s1", "data", "chunks", f"{number % 256:02x}")
            folder.mkdir(exist_ok=True)
            (folder / f"{number:062x}").write_bytes(b"four")
        cluster.restart("s1")
        wait_for(lambda: re.search(r"stored chunks counted.* bytes=32768\b", cluster.log("s1")), "the complete count")
        cluster.elected()
        cluster.deploy_files("job", {}, command="[/bin/cat]")


class Builders(BuilderCase):
    AGENTS = 1

    def test_the_agent_sends_the_chunks_of_a_builder(self) -> None:
        folder = self.project("weights", "{models: [./weights]}")
        (folder / "weights").mkdir()
        (folder / "weights" / "model.bin").write_bytes(os.urandom(24 * MIB))
        self.remote(folder)
        self.assertGreater(self.cluster.metric("skep_chunks_bytes"), 24 * MIB)
        self.assertLess(self.cluster.metric(IN_MESSAGES), 4 * MIB)
