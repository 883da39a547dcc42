"""Writable roots and sandboxes under gVisor, with the machine's runsc on n1 and a newer one on n2."""

import json
import os
import pathlib
import re
import signal
import sys
import tarfile
import unittest
from collections.abc import Iterator

from cluster import ClusterCase, wait_for
from debian_images import PATH, Files, debian_root, script, write_image

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "clients" / "python"))
import skep  # noqa: E402

RUNSC = {"n1": "/usr/bin/runsc", "n2": "/var/cache/skep-runsc/usr/bin/runsc"}
DEADLINE = 120
UNUSED = re.compile(r"/usr/share/(doc|man|locale|i18n|perl)/|/var/(cache|lib/(apt|dpkg|postgresql))/.|/bitcode/|/lib(LLVM|z3|perl)|/perl/|/gconv/|/runsc|-shim")
SERVER = """
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with open("/srv/state", "r+") as f:
            body = f"{os.getuid()} {f.read()}".encode()
            f.write(" changed")
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
http.server.HTTPServer(("", 80), Handler).serve_forever()
"""
FILES: Files = {"serve.py": SERVER, "start": script("printf prepared >/srv/state\nchown www-data /srv/state\nexec gosu www-data python3 /serve.py")}
POSTGRES = """
install -d -o postgres -m 700 /db
install -d -o postgres -m 3775 /var/run/postgresql
gosu postgres initdb --no-sync -A trust /db >&2
gosu postgres pg_ctl -D /db -l /tmp/log -t 300 start >&2
psql -U postgres -Atc 'select 6 * 7'
"""


@unittest.skipIf(not os.path.exists(RUNSC["n1"]), "no runsc")
class GvisorRoot(ClusterCase):
    AGENTS = 2
    client: skep.Client

    @classmethod
    def prepare(cls) -> None:
        cluster = cls.cluster
        for node, runsc in RUNSC.items():
            cluster.kill(node, signal.SIGTERM)
            config = pathlib.Path(cluster.data, node, "config.yaml")
            choice = f"program: {runsc}, platform: systrap" if node == "n2" and os.path.exists(runsc) else "platform: ptrace"
            config.write_text(re.sub(r"(?m)^gvisor:.*", f"gvisor: {{{choice}}}", config.read_text()))
            cluster.restart(node)
        root = os.path.join(cluster.folder, "slim.tar")
        with tarfile.open(debian_root()) as whole, tarfile.open(root, "w") as slim:
            for member in whole:
                if not UNUSED.search(member.name):
                    slim.addfile(member, whole.extractfile(member) if member.isreg() else None)
        image = write_image(os.path.join(cluster.folder, "image"), root, FILES, Env=[f"{PATH}:/usr/lib/postgresql/15/bin"], Cmd=["/start"],
                            ExposedPorts={"80/tcp": {}})
        cluster.skep("image", "import", "debian", image, timeout=300)
        cls.client = cls.enterClassContext(skep.Client(**json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())))
        wait_for(lambda: all(cluster.rows("node", "show", node)[0]["gvisor"] != "none" for node in RUNSC), "gVisor on both nodes", DEADLINE)

    def functions(self, prefix: str, **settings: str) -> Iterator[str]:
        """Deploys the function once for each node."""
        for node, other in (("n1", "n2"), ("n2", "n1")):
            name = f"{prefix}-{node}"
            self.cluster.skep("node", "uncordon", node)
            self.cluster.skep("node", "cordon", other)
            self.cluster.deploy_files(name, {"code.txt": "old\n"}, isolation="gvisor", **settings)
            yield name
            self.cluster.skep("function", "delete", name, "--yes")

    def boxes(self, prefix: str, **settings: str) -> Iterator[skep.Sandbox]:
        for name in self.functions(prefix, command="[cat]", sandbox="{max: 1}", **settings):
            with self.client.function(name).sandbox() as box:
                yield box

    def output(self, box: skep.Sandbox, command: str) -> str:
        return box.run(["sh", "-ec", command], check=True).stdout.decode()

    def test_postgresql_runs_on_a_disk_beside_a_cache_and_a_secret(self) -> None:
        self.cluster.skep("secret", "set", "password", "--file", "-", input=b"correct horse")
        for box in self.boxes("database", image="debian", resources="{disk: 128Mi}", secrets="[password]", volumes="{/cache: {cache: files, size: 16Mi}}"):
            self.assertEqual(self.output(box, POSTGRES), "42\n")
            self.assertEqual(self.output(box, "gosu postgres wc -c /run/secrets/password"), "13 /run/secrets/password\n")
            self.assertEqual(self.output(box, "chown redis /cache; gosu redis touch /cache/a /scratch/a; stat -c %U /cache/a"), "redis\n")
            self.assertIn(b"No space left", box.run("dd if=/dev/zero of=/full bs=1M").stderr)

    def test_a_sandbox_loses_only_the_command_that_exceeds_its_memory(self) -> None:
        for prefix, image in (("plain", {}), ("image", {"image": "debian"})):
            for box in self.boxes(prefix, resources="{memory: 128Mi}", **image):
                self.output(box, "echo new >>code.txt; cp /bin/cat own")
                other = box.start(["./own"])
                for program in ("b'1' * (2 << 30)", "[b'1' * (50000 + i % 2) for i in range(40000)]"):
                    done = box.run(["python3", "-c", program])
                    self.assertEqual((done.code, done.out_of_memory), (137, "memory limit of 128 MiB reached"))
                self.assertIn(b"No space left", box.run("dd if=/dev/zero of=/tmp/full bs=1M").stderr)
                self.assertEqual(self.output(box, "rm /tmp/full; ./own code.txt"), "old\nnew\n")
                other.write("alive")
                self.assertEqual(other.read()[0], b"alive")

    def restored_origin(self, name: str) -> str:
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance", DEADLINE)
        answer = self.cluster.call_json(name)
        self.assertEqual(answer["output"], "33 prepared")
        self.assertNotEqual(answer["origin"], "cold")
        return answer["origin"]

    def test_a_standby_has_the_files_and_the_user_of_its_entry_point(self) -> None:
        for name in self.functions("entry", image="debian", web="{ready: port}", snapshot="memory", scaling="{idle: 300ms}"):
            self.assertEqual(self.cluster.call(name), b"33 prepared")
            wait_for(lambda: "offered" in [row["state"] for row in self.cluster.rows("snapshot", "list", name)], f"a snapshot of {name}", DEADLINE)
            wait_for(lambda: self.restored_origin(name) == "standby", f"a standby of {name}", DEADLINE)
