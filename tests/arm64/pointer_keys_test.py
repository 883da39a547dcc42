"""A C function that signs its return addresses works after a restore in a real cell. Needs a processor with pointer authentication."""

import pathlib
import shutil

from cluster import BIN, ClusterCase, wait_for

MANIFEST = "name: {name}\nruntime: c\nhandler: ./signed_function\nsnapshot: memory\nresources: {{cpu: 500m, memory: 32Mi}}\nscaling: {{idle: 300ms}}\n"


class PointerKeys(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def cold_answer(self, name):
        folder = pathlib.Path(self.cluster.folder, name)
        folder.mkdir()
        shutil.copy(pathlib.Path(BIN, "../tests/signed_function"), folder)
        (folder / "skep.yaml").write_text(MANIFEST.format(name=name))
        with self.cluster.first_start_by_call(name):
            self.cluster.skep("deploy", "--no-trial", folder)
        answer = self.cluster.call_json(name)
        self.assertEqual(answer["origin"], "cold")
        return answer["output"]

    def test_a_restored_instance_has_the_keys_of_its_snapshot(self):
        signature = self.cold_answer("signed")
        wait_for(lambda: [row["state"] for row in self.cluster.rows("snapshot", "list", "signed")] == ["offered"], "a snapshot")
        wait_for(lambda: not self.cluster.ps("signed"), "the cold instance has ended")
        restored = self.cluster.call_json("signed")
        self.assertIn(restored["origin"], ("restored", "standby"), restored)
        self.assertEqual(restored["output"], signature)
        self.assertNotEqual(self.cold_answer("other"), signature, "another process has other keys")
