"""A cluster of the architecture that this machine lacks: what it refuses, and what the CLI does about it."""

import json
import os
import pathlib
import platform
import shutil
import signal
import subprocess
import tempfile

from cluster import COMMAND_SECONDS, DONE, FAILED, UNREACHABLE, USAGE, ClusterCase, run, spawn, wait_for
from image_archives import Layout, config_of, write_archive
from image_archives import platform as oci_platform
from image_test import root_files, tar_of
from web import Api

OWN, OTHER = ("arm64", "x86-64") if platform.machine() == "aarch64" else ("x86-64", "arm64")
OCI_NAMES = {"x86-64": "amd64", "arm64": "arm64"}
AGENT_REFUSED = f"the agent is {OWN}, but the cluster is {OTHER}; use an {OTHER} machine"


class ArchitectureCase(ClusterCase):
    def folder(self, files):
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        for name, text in files.items():
            (folder / name).write_text(text)
        return folder

    def archive(self, *architectures):
        """An OCI archive with an image for each architecture, whose variable FOR names it."""
        oci, layers, path = Layout(), [tar_of({"etc/a": (b"a", 0o644)})], self.folder({}) / "image.tar"
        entries = [oci.manifest(layers, config=config_of(layers, OCI_NAMES[name], Env=[f"FOR={name}"])) | oci_platform(OCI_NAMES[name])
                   for name in architectures]
        write_archive(path, oci.done([oci.index(entries)]))
        return path


class LateAnswer(ArchitectureCase):
    SCHEDULERS, AGENTS = 1, 0

    @classmethod
    def prepare(cls):
        cls.cluster.skep("setting", "set", "cluster.architecture", OTHER)

    def late_import(self, name, source, **options):
        """The scheduler is stopped until the import has made its work directory. Returns the exit code and the errors."""
        temporary, scheduler = self.folder({}), self.cluster.pid("s1")
        os.utime(temporary, (0, 0))
        os.kill(scheduler, signal.SIGSTOP)
        try:
            process = spawn([os.path.join(self.cluster.programs, "skep"), "image", "import", name, source], stdout=subprocess.PIPE,
                            stderr=subprocess.PIPE, env={**self.cluster.environ, "TMPDIR": str(temporary)}, **options)
            self.addCleanup(lambda: (process.kill(), process.wait()))
            wait_for(lambda: temporary.stat().st_mtime > 0, "the build begins")
        finally:
            os.kill(scheduler, signal.SIGCONT)
        errors = process.communicate(timeout=COMMAND_SECONDS)[1].decode()
        return process.returncode, errors

    def test_a_file_is_built_again_for_the_cluster(self):
        for name, architectures in ("both", (OWN, OTHER)), ("other", (OTHER,)):
            with self.subTest(name):
                code, errors = self.late_import(name, self.archive(*architectures))
                self.assertEqual(code, DONE, errors)
                self.assertIn(f"FOR={OTHER}", self.cluster.rows("image", "show", name)[0]["env"])

    def test_a_pipe_is_not_read_twice(self):
        with spawn(["cat", self.archive(OWN, OTHER)], stdout=subprocess.PIPE) as cat:
            code, errors = self.late_import("piped", "/dev/stdin", stdin=cat.stdout)
        self.assertEqual(code, UNREACHABLE, errors)
        self.assertIn(f"the cluster answered that it is {OTHER}; run the import again", errors)

    def test_without_a_cluster_bad_input_is_reported(self):
        alone = {**self.cluster.environ, "SKEP_CONTEXTS": str(self.folder({}) / "missing.yaml")}
        self.fails(USAGE, "image", "import", "other", self.archive(OTHER), env=alone,
                   says=f"(?s)no cluster is configured.*assumed that the cluster is {OWN}.*no image for linux/{OCI_NAMES[OWN]}")
        said = self.fails(USAGE, "image", "import", "device", "/dev/null", env=alone, says="neither a file nor a directory")
        self.assertNotIn("no cluster", said)


class OtherArchitecture(ArchitectureCase):
    SCHEDULERS, AGENTS = 3, 0

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        cluster.skep("setting", "set", "cluster.architecture", OTHER)
        folder = os.path.join(cluster.data, "n1")
        token = cluster.skep("ca", "token", "--role", "agent", "--name", "n1").stdout
        joined = run([os.path.join(cluster.programs, "skep-agent"), "join", "--token-file", "-", "--name", "n1",
                      "--data", os.path.join(folder, "data"), "--config-out", os.path.join(folder, "config.yaml")], input=token)
        assert joined.returncode == DONE, joined.stderr
        with open(os.path.join(folder, "config.yaml"), "a", encoding="utf-8") as f:
            f.write("gvisor: {enabled: off}\n")
        cluster.adopt("agent", "n1", cluster.spawn_daemon("agent", "n1"))

    def refusal_alert(self):
        rows = json.loads(self.cluster.skep("alert", "list", "-o", "json", check=False).stdout or "[]")
        return next((json.dumps(row) for row in rows if row["kind"] == "wrong_architecture"), "")

    def test_each_leader_refuses_the_agent_and_says_why(self):
        cluster = self.cluster
        self.assertIn(AGENT_REFUSED, wait_for(self.refusal_alert, "the alert"))
        self.assertIn(AGENT_REFUSED, cluster.skep("why", "n1").stdout.decode())
        told = wait_for(lambda: cluster.log("n1").count(AGENT_REFUSED), "the agent logs the refusal")

        cluster.transfer(cluster.followers()[0])
        wait_for(lambda: cluster.log("n1").count(AGENT_REFUSED) > told, "the next leader refuses the agent")
        self.assertIn(AGENT_REFUSED, wait_for(self.refusal_alert, "the next leader's alert"))
        self.assertEqual(cluster.nodes(), {})
        self.assertEqual({row["architecture"] for row in cluster.status()}, {OTHER})
        self.assertIn(f"\narchitecture: {OTHER}\n", cluster.skep("cluster", "status", check=False).stdout.decode())

    def test_an_import_takes_the_image_for_the_cluster(self):
        self.cluster.skep("image", "import", "both", self.archive(OWN, OTHER))
        self.assertIn(f"FOR={OTHER}", self.cluster.rows("image", "show", "both")[0]["env"])
        self.fails(USAGE, "image", "import", "own", self.archive(OWN), says=f'no image for linux/{OCI_NAMES[OTHER]}, but for "{OCI_NAMES[OWN]}"')
        root = self.folder({}) / "root.tar"
        root.write_bytes(tar_of(root_files({}, ["/bin/sh"])))
        self.fails(USAGE, "image", "import", "root", root, says=f"/bin/sh is for {OWN}, but the cluster is {OTHER}")

    def test_the_leader_refuses_a_layer_and_an_image(self):
        api = Api(**json.loads(pathlib.Path(self.cluster.contexts).with_name("web.json").read_text()))
        for name, function, says in (("packages.python", "f", f"layers are built for {OWN}, but the cluster is {OTHER}; deploy with --remote"),
                                     ("base", "", f"the image is for {OWN}, but the cluster is {OTHER}")):
            put = {"spec": {"name": name, "space": "default"}, "function": function, "architecture": OWN}
            self.assertIn(says, api.ask("POST", "/api/v1/messages/image_put", put).body.decode())

    def test_plain_code_deploys_and_fixes_the_setting(self):
        self.cluster.deploy_python("plain", "def handle(payload): return payload\n")
        self.fails(FAILED, "setting", "set", "cluster.architecture", OWN, says=f"is for {OTHER}; remove all .* to {OWN}")

    def test_a_native_program_is_refused(self):
        folder = self.folder({"skep.yaml": "name: native\ncommand: [./true]\n"})
        shutil.copy("/bin/true", folder)
        self.fails(USAGE, "deploy", folder, says=f"./true is built for {OWN}, but the cluster is {OTHER}; compile it for {OTHER}")
        (folder / "skep.yaml").write_text("name: native\ncommand: [cat]\n")
        self.assertIn(f"warning: true is built for {OWN}", self.cluster.skep("deploy", folder, "--at-once").stderr.decode())

    def test_packages_are_built_in_the_cluster(self):
        folder = self.folder({"skep.yaml": "name: packed\nruntime: python\nhandler: main.py:handle\npackages: {python: [six]}\n", "main.py": ""})
        with self.cluster.start_skep("deploy", folder, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as deploy:
            try:
                wait_for(lambda: b"1 of another architecture" in self.cluster.skep("why", "skep.deploy", check=False).stdout, "the builder waits for a node")
            finally:
                deploy.terminate()
            self.assertIn(f"building in the cluster, because it is {OTHER} and this machine is {OWN}", deploy.communicate()[1].decode())
        self.assertEqual(sorted(os.listdir(folder)), ["main.py", "skep.yaml"])
