"""Built images and saved sandboxes in the schedulers' store: owners, lists, the audit log, the inventory, and backups."""

import pathlib
import unittest

from backup_test import keys
from build_steps_test import busybox_files
from cluster import FAILED, Cluster, wait_for
from dashboard import DashboardCase
from debian_images import write_image
from projects import write_files
from sandboxes_test import skep

MANIFEST = "name: shop/box\nimage: ./Dockerfile\ncommand: [sh]\nisolation: cell\nsandbox: {max: 4}\nresources: {cpu: 100m, memory: 128Mi}\n"
DOCKERFILE = """FROM tiny
WORKDIR /opt/site-packages/shed-1.0.dist-info
RUN printf 'Name: shed\\nVersion: 1.0\\n' >METADATA
WORKDIR /
RUN echo built >/stamp
"""


def deploy_box(cluster: Cluster, folder: str) -> pathlib.Path:
    cluster.skep("namespace", "create", "shop")
    cluster.skep("image", "import", "tiny", write_image(f"{folder}/tiny", None, busybox_files()))
    project = pathlib.Path(folder, "box")
    project.mkdir()
    write_files(project, {"skep.yaml": MANIFEST, "Dockerfile": DOCKERFILE})
    cluster.skep("deploy", project)
    return project


class Stacks(DashboardCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls) -> None:
        deploy_box(cls.cluster, cls.cluster.folder)

    def invoker(self, name: str) -> skep.Function:
        token = self.cluster.skep("token", "create", name, "--role", "invoker", "--in", "shop/box").stdout.decode().strip()
        return self.enterContext(skep.Client(**{**self.web, "token": token})).function("shop/box")

    def test_a_built_image_keeps_its_base_and_has_an_inventory(self) -> None:
        self.fails(FAILED, "image", "delete", "tiny", "--yes", says="function shop/box uses image tiny")
        top, = self.cluster.rows("image", "show", "shop/packages.step")
        scanned, = (row for row in self.cluster.rows("vuln", "inventory") if row["name"] == "packages.step")
        self.assertEqual((scanned["version"], scanned["packages"]), (top["digest"], 1))
        self.check_pages({"#/images/shop/packages.step": ["Base image", "tiny"]})

    def test_each_owner_has_its_own_names(self) -> None:
        cluster, owners = self.cluster, {name: self.invoker(name) for name in ("ivy", "ian")}
        for name, function in owners.items():
            self.assertRaisesRegex(skep.Error, "no saved sandbox", function.sandbox, saved="draft")
            with function.sandbox() as box:
                box.write("/who", name)
                box.save("draft")
        cluster.skep("image", "gc")
        cluster.transfer(cluster.followers()[0])
        for name, function in owners.items():
            self.assertEqual([saved.name for saved in function.saved()], ["draft"])
            with function.sandbox(saved="draft") as box:
                self.assertEqual(box.read("/who").decode(), name)
        self.check_pages({"#/sandboxes": ["Saved sandboxes", "draft", "ivy"]})

        owners["ivy"].delete_saved("draft")
        left, = cluster.rows("saved", "list", "--in", "shop")
        self.assertIn("ian", left["owner"])
        cluster.skep("saved", "delete", "draft", "--in", "shop", "--owner", left["owner"], "--yes")
        self.assertEqual(cluster.rows("saved", "list"), [])
        actions = [row["action"] for row in cluster.rows("audit", "list", "--object", "draft", "--in", "shop") if row["code"] == "OK"]
        self.assertEqual(actions, ["saved.put"] * 2 + ["sandbox.create"] * 2 + ["saved.delete"] * 2)


class Backups(unittest.TestCase):
    def test_a_backup_brings_back_steps_saves_and_weights(self) -> None:
        first, second = (Cluster(schedulers=1, agents=1, gvisor=False) for _ in range(2))
        self.addCleanup(first.remove)
        self.addCleanup(second.remove)
        first.start()
        project = deploy_box(first, second.folder)
        first.skep("exec", "shop/box", "--save-as", "kept", "--", "sh", "-c", "echo saved >>/stamp")
        model = "name: model\ncommand: [cat, tuned/weights]\npackages: {models: [./tuned]}\n"
        write_files(f"{second.folder}/model", {"skep.yaml": model, "tuned/weights": "heavy"})
        first.environ["XDG_CACHE_HOME"] = f"{first.folder}/cache"
        first.skep("deploy", f"{second.folder}/model", "--no-trial")
        first.skep("backup", "create", f"{second.folder}/backup")
        options = keys(first, second.folder)
        first.stop()

        second.start()
        second.skep("backup", "restore", f"{second.folder}/backup", "--yes", "--no-hold", *options)
        self.assertEqual(second.skep("exec", "shop/box", "--saved", "kept", "--", "cat", "/stamp").stdout, b"built\nsaved\n")
        self.assertEqual({step["cached"] for step in second.rows("deploy", project)[0]["steps"]}, {True})
        self.assertEqual(second.call("model"), b"heavy")
        second.stop()

    def test_deploys_repair_what_a_backup_without_images_lacks(self) -> None:
        first, second = (Cluster(schedulers=1, agents=1, gvisor=False) for _ in range(2))
        self.addCleanup(first.remove)
        self.addCleanup(second.remove)
        first.environ["XDG_CACHE_HOME"] = second.environ["XDG_CACHE_HOME"] = f"{second.folder}/cache"
        first.start()
        project, model = deploy_box(first, second.folder), f"{second.folder}/model"
        write_files(model, {"skep.yaml": "name: model\ncommand: [cat, tuned/weights]\npackages: {models: [./tuned]}\n", "tuned/weights": "heavy"})
        first.skep("deploy", model, "--no-trial")
        first.skep("backup", "create", "--no-images", f"{second.folder}/backup")
        options = keys(first, second.folder)
        first.stop()

        second.start()
        said = second.skep("backup", "restore", f"{second.folder}/backup", "--yes", "--no-hold", *options).stdout
        self.assertIn(b"incomplete until you deploy or import them again", said)
        wait_for(lambda: b"deploy the same files again" in second.skep("why", "model", check=False).stdout, "the explanation")
        second.skep("deploy", model, "--no-trial")
        self.assertEqual(second.call("model"), b"heavy")
        second.skep("image", "import", "tiny", f"{second.folder}/tiny")
        second.skep("deploy", project)
        self.assertEqual(second.skep("exec", "shop/box", "--", "cat", "/stamp").stdout, b"built\n")
        second.stop()
