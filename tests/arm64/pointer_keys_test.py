"""A C function that signs its return addresses works after a restore in a real cell. Needs a processor with pointer authentication."""

import pathlib
import shutil

from cluster import BIN, ClusterCase, wait_for

MANIFEST = "name: {name}\nruntime: c\nhandler: ./signed_function\nsnapshot: memory\nresources: {{cpu: 500m, memory: 32Mi}}\nscaling: {{idle: 300ms}}\n"


class PointerKeys(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def deploy(self, name):
        folder = pathlib.Path(self.cluster.folder, name)
        folder.mkdir()
        shutil.copy(pathlib.Path(BIN, "../tests/signed_function"), folder)
        (folder / "skep.yaml").write_text(MANIFEST.format(name=name))
        self.cluster.skep("deploy", folder)
        wait_for(lambda: [row["state"] for row in self.cluster.rows("snapshot", "list", name)] == ["offered"], "a snapshot")

    def signature_of_a_new_instance(self, name):
        wait_for(lambda: not self.cluster.ps(name), "the last instance has ended")
        answer = self.cluster.call_json(name)
        self.assertIn(answer["origin"], ("restored", "standby"), answer)
        return answer["output"]

    def test_restored_instances_have_the_keys_of_their_snapshot(self):
        self.deploy("signed")
        self.deploy("other")
        signature = self.signature_of_a_new_instance("signed")
        self.assertEqual(self.signature_of_a_new_instance("signed"), signature)
        self.assertNotEqual(self.signature_of_a_new_instance("other"), signature, "another snapshot has other keys")
