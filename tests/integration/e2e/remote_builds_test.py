"""Builds in the cluster: each kind of packages, failures, the operator's settings, and the loss of each daemon."""

import base64
import json
import os
import pathlib
import re
import shutil
import tempfile

from builders import BUILD_SECONDS, BuilderCase
from cluster import DENIED, FAILED, USAGE, wait_for
from debian_images import directory, layer_of
from image_test import root_files, tar_of, write_layout
from mirrors import PRIVATE, PUBLIC
from projects import BACKEND, BUILD_SYSTEM, node_python_version, publish_repository, write_files, write_library, write_wheel

SKOPEO = "/var/cache/skep-registry/usr/bin/skopeo"
# conda's Python is the node's, which can be told apart by this variable. Like a real one, it writes bytecode when micromamba asks its pip.
CONDA_PYTHON = '#!/bin/sh\ncase "$PYTHONDONTWRITEBYTECODE:$*" in :*"pip inspect"*) : >"$0.pyc" ;; esac\nFROM_CONDA=yes exec /usr/bin/python3 "$@"\n'


class Packages(BuilderCase):
    GVISOR = True

    def test_conda_pip_and_npm_together(self):
        if not shutil.which("micromamba", path="/usr/local/bin:/usr/bin"):
            self.skipTest("no micromamba")
        self.mirrors.add_npm("left", "1.2.3")
        self.mirrors.add_conda({"python": (f"{node_python_version()}.0", {"bin/python3": CONDA_PYTHON, "bin/python": CONDA_PYTHON}),
                                "pip": ("23.0", {"share/pip": ""}), "tables": ("2.0", {"share/tables": "rows"})})
        environment = f"channels: ['http://{PUBLIC}/conda', nodefaults]\ndependencies: [tables, {{pip: [top]}}]\n"
        folder = self.project("all", "{conda: environment.yml, npm: package.json}", imports="import top", files={
            "environment.yml": environment, "package.json": '{"dependencies": {"left": "1"}}', "node_modules/left/index.js": "of the laptop"})
        registry = f"--build-env=NPM_CONFIG_REGISTRY=http://{PUBLIC}/npm/"
        revision, _ = self.remote(folder, registry)
        self.assertEqual(self.value("all", "[os.environ['FROM_CONDA'], top.VERSION, open('/opt/conda/share/tables').read(), "
                                           "open('/node_modules/left/index.js').read(), os.path.exists('/app/node_modules')]"),
                         ["yes", "1.0", "rows", "module.exports = '1.2.3'", False])
        self.assertLessEqual({"environment.lock", "requirements.lock", "package-lock.json"}, set(os.listdir(folder)))
        home = f"--build-env=HOME={self.cluster.folder}"
        self.assertEqual(self.deploy(folder, "--rebuild", "--locked", registry, home)[0], revision)
        (folder / "environment.yml").write_text(environment.replace("top", "base, top"))
        self.assertIn("packages.python: resolving", self.remote(folder)[1], "uv gets the environment although the namespace has its layer")

    def test_git_logins(self) -> None:
        source, url = tempfile.mkdtemp(dir=self.cluster.folder), f"git+http://ci:p%40ss@{PUBLIC}/git/both.git"
        write_library(source, "both", "private")
        write_files(source, {"package.json": '{"name": "both", "version": "1.0.0"}'})
        publish_repository(source, f"{self.mirrors.folder}/git/both.git")
        self.mirrors.authorization = f"Basic {base64.b64encode(b'ci:p@ss').decode()}"
        folder = self.project("logins", "{python: requirements.txt, npm: package.json}", imports="import both", files={
            "requirements.txt": f"both @ {url}\n", "package.json": json.dumps({"dependencies": {"both": url}})})
        self.assertNotIn("has a login", self.remote(folder)[1])
        self.assertEqual(self.value("logins", "[both.VERSION, os.path.isdir('/node_modules/both')]"), ["private", True])

    def test_an_image_of_a_registry(self):
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        write_layout(folder / "layout", [tar_of(root_files({"/etc/only": "here"})), layer_of({"data": directory(0o2070, 5, 6)})], Env=["GREETING=from "])
        self.mirrors.add_image("team/app", "v1", folder / "layout")
        write_files(folder, {"app/skep.yaml": f"name: image\nimage: docker://{PUBLIC}/team/app:v1\n"
                                              "command: [/bin/sh, -c, 'echo -n \"$GREETING\"; cat /etc/only']\n"})
        for tool in SKOPEO, self.mirrors.ca:
            shutil.copy(tool, folder / "app")
        tools, login = ("--build-env=PATH=/usr/bin:/scratch/source", "--build-env=SSL_CERT_FILE=/scratch/source/cert.pem"), base64.b64encode(b"ci:pw").decode()
        self.mirrors.authorization = f"Basic {login}"
        self.refused(FAILED, folder / "app", *tools, says="authentication required|unauthorized")
        self.remote(folder / "app", *tools, "--build-env=DOCKER_AUTH_CONFIG=" + json.dumps({"auths": {PUBLIC: {"auth": login}}}))
        self.assertEqual(self.cluster.call("image"), b"from here")
        self.assertRegex((folder / "app/image.lock").read_text(), r"team/app@sha256:\w{64}\n$")
        (local,) = self.cluster.rows("image", "import", "default/local", folder / "layout")
        self.assertIn(local["digest"], self.cluster.rows("function", "show", "image")[0]["image"], "the builder has made the same file")

    def test_failures_name_their_cause_and_change_nothing(self):
        folder = self.project("bad", "{python: [absent]}")
        self.refused(FAILED, folder, says=r"(?s)absent was not found.*packages.python: on node n1: uv failed.*builder.egress")
        self.refused(FAILED, folder, "--locked", says="requirements.lock is missing")
        self.refused(USAGE, self.project("bad", "{debian: [jq]}", {"debian.lock": "jq=0\n"}), says="no layer for debian.lock.*delete any such file")
        self.refused(USAGE, self.project("bad", "{}", more="timeuot: 1s\n"), says=r"skep.yaml:6: timeuot: unknown key; did you mean timeout\?")
        self.refused(USAGE, self.project("skep.deploy", "{}"), says="is reserved")
        (folder / "out").symlink_to("..")
        self.refused(USAGE, folder, says="out: a symbolic link that points outside")
        self.assertEqual(sorted(os.listdir(folder)), ["main.py", "out", "skep.yaml"])
        (folder / "out").unlink()
        with open(folder / "large", "wb") as large:
            large.truncate((256 << 30) + 1)
        self.refused(USAGE, folder, says="large: is larger than a layer can be")
        os.truncate(folder / "large", 4 << 20)
        for number in range(64):
            os.link(folder / "large", folder / f"large{number}")
        self.refused(USAGE, folder, says="large9: the directory holds more than 256 MiB")
        self.fails(FAILED, "function", "show", "bad")

    def test_a_member_of_a_workspace_is_not_resolved_without_its_lock_file(self):
        python = {"pyproject.toml": '[project]\nname = "m"\nversion = "1"\ndependencies = ["base"]\n', "skep.yaml": "{python: pyproject.toml}"}
        node = {"package.json": '{"name": "m"}', "skep.yaml": "{npm: package.json}"}
        uv = '[tool.uv.workspace]\nmembers = ["apps/*"]\nexclude = ["apps/other"]\n'
        for root, member, says in [
                ({"pyproject.toml": uv, "uv.lock": "version = 1"}, python, r" \.\./\.\./uv.lock is outside the function's directory"),
                ({"pyproject.toml": uv + "[tool.uv.sources]\nbase = {workspace = true}\n"}, python, "base has a source in tool.uv"),
                ({"package.json": '\ufeff{"workspaces": ["apps/m"]}', "package-lock.json": "{}"}, node, r" \.\./\.\./package-lock.json locks this workspace's"),
                ({"package.json": "{}", "pnpm-workspace.yaml": "packages: [apps/m]", "pnpm-lock.yaml": ""}, node, "pnpm-lock.yaml locks this workspace's"),
                ({"package.json": '{"workspaces": []}'}, {"skep.yaml": "{npm: ../../package.json}"}, r"package.json.* (outside|inside)")]:
            folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
            manifest = f"name: member\ncommand: [cat]\npackages: {member['skep.yaml']}\n"
            write_files(folder, root | {f"apps/{app}/{name}": text for app in ("m", "other") for name, text in (member | {"skep.yaml": manifest}).items()})
            self.refused(USAGE, folder / "apps/m", says=says)
            self.fails(USAGE, "deploy", "--remote", folder / "apps/m", says=says)
            self.assertEqual(sorted(os.listdir(folder / "apps/m")), sorted(member))
            if "uv.lock" in root:
                self.assertIn("wrote pyproject.lock", self.remote(folder / "apps/other")[1])

    def test_the_installer_agrees_with_the_builder_about_a_members_lock_file(self):
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        write_files(folder, {"pyproject.toml": '[tool.uv.workspace]\nmembers = ["m"]\n', "m/poetry.lock": "left over",
                             "m/skep.yaml": "name: member\ncommand: [cat]\npackages: {python: pyproject.toml}\n",
                             "m/pyproject.toml": '[project]\nname = "m"\nversion = "1"\ndependencies = ["top"]\n'})
        self.assertIn("wrote pyproject.lock", self.remote(folder / "m")[1])

    def test_the_index_does_not_replace_packages_that_were_not_sent(self):
        for source, ignored in ("wheels", "wheels/"), ("wheels", "*.whl"), ("../wheels", ""):
            folder = self.project("own", "{python: requirements.txt}", {"requirements.txt": f"-f {source}\nbase\n", ".skepignore": ignored})
            write_wheel(folder / source, "base", "2.0")
            (folder / source / "README").touch()
            self.refused(FAILED, folder, says="wheels has no packages; the cluster gets nothing that is outside")
        (folder / "requirements.txt").write_text("-f wheels\nbase\n")
        write_wheel(folder / "wheels", "base", "2.0")
        self.remote(folder)
        self.assertIn("base==2.0", (folder / "requirements.lock").read_text())

    def test_both_clients_send_the_same_files(self):
        def strings(path, start):
            text = (pathlib.Path(__file__).parents[3] / path).read_text()
            return re.findall(r'"(.+?)"', re.search(start + r" = [{(](.*?)[})]", text, re.S)[1].replace("PNPM_WORKSPACE", '"pnpm-workspace.yaml"'))

        for name, path, table in [("READ_IF_IGNORED", "common/builder_files", "patterns"), ("ROOT_PROJECTS", "common/workspace_roots", "projects"),
                                  ("ROOT_LOCKS", "common/workspace_roots", "locks")]:
            self.assertEqual(strings("clients/python/skep/_cli/archive.py", name), strings(f"cli/{path}.c", rf"{table}\[\]"))

    def test_a_namespace_that_requires_gvisor_takes_layers_of_the_cluster(self):
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", 60)
        self.cluster.skep("namespace", "create", "bank", "--gvisor")
        tells = BACKEND.replace('open("source.txt").read()', 'f"KERNEL = {__import__(\'os\').uname().release!r}"')
        folder = self.project("bank/f", "{python: [./probe]}", imports="import probe", more="isolation: gvisor\n",
                              files={"probe/backend.py": tells, "probe/pyproject.toml": f'[project]\nname = "probe"\nversion = "0.1"\n{BUILD_SYSTEM}'})
        self.fails(FAILED, "deploy", folder, says="takes only images and package layers that the cluster has built.*--remote")
        self.remote(folder)
        self.assertNotEqual(self.value("bank/f", "probe.KERNEL"), os.uname().release, "the package's own code has run under gVisor")
        self.cluster.skep("function", "delete", "bank/f", "--yes")
        self.cluster.skep("namespace", "delete", "bank", "--yes")


class Disks(BuilderCase):
    """On a node with 2 GiB, the disks have 64, 256 and 512 MiB."""

    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        super().prepare()
        cls.cluster.skep("setting", "set", "builder.disk", "")
        cls.cluster.kill("n1")
        config = pathlib.Path(cls.cluster.data, "n1", "config.yaml")
        config.write_text(config.read_text().replace("capacity: {", "capacity: {disk: 2Gi, "))
        cls.cluster.restart("n1")
        wait_for(lambda: cls.cluster.rows("node", "show", "n1")[0].get("disk_bytes") == 2 << 30, "the node is back")

    def runs(self, space):
        """The builders with a disk that have run in the namespace."""
        names = [row["function"].partition("/")[2] for row in self.cluster.rows("invocation", "list", "--in", space)]
        return sorted(name for name in names if name.startswith("skep.build"))

    def project_in(self, space, *args, **more):
        self.cluster.skep("namespace", "create", space)
        return self.project(f"{space}/f", *args, **more)

    def test_a_small_or_wrong_build_stays_on_the_smallest_disk_of_its_namespace(self):
        self.remote(self.project_in("small", "{python: [top]}"))
        self.refused(FAILED, self.project("small/f", "{python: [absent]}"), says="absent was not found")
        self.assertEqual(self.runs("small"), ["skep.build"] * 2)
        self.assertEqual(self.cluster.rows("function", "show", "small/skep.install")[0]["disk_bytes"], 64 << 20)
        self.fails(FAILED, "function", "show", "skep.deploy")

    def test_large_downloads_skip_a_size_also_under_a_new_leader(self):
        self.mirrors.add_wheel("heavy", "1.0", files={"heavy/data": b"x" * (90 << 20)})
        process = self.build_waits(self.mac, self.project_in("wheels", "{python: [heavy]}", imports="import heavy"))
        self.cluster.transfer(self.cluster.followers()[0])
        self.mirrors.gate.set()
        self.assertIn(b"a disk of 64Mi is too small for this build; building again with 512Mi", process.communicate(timeout=BUILD_SECONDS)[1])
        self.assertEqual(self.value("wheels/f", "os.path.getsize(heavy.__path__[0] + '/data')"), 90 << 20)
        self.assertEqual(self.runs("wheels"), ["skep.build", "skep.build-l"])

    def test_a_tool_that_hides_a_full_disk_runs_again(self):
        fills = ("import os, tempfile, time\nwith tempfile.TemporaryFile() as f:\n"
                 "    try: os.posix_fallocate(f.fileno(), 0, 80 << 20)\n    except OSError: time.sleep(1); os._exit(1)\n")
        files = {"probe/backend.py": fills + BACKEND, "probe/source.txt": "",
                 "probe/pyproject.toml": f'[project]\nname = "probe"\nversion = "0.1"\n{BUILD_SYSTEM}'}
        self.deploy(self.project_in("silent", "{python: [./probe]}", files), "--remote")
        self.assertEqual(self.runs("silent"), ["skep.build", "skep.build-m"])

    def test_packages_that_fit_only_the_installer_run_again(self):
        self.mirrors.add_wheel("middle", "1.0", files={"middle/data": b"x" * (35 << 20)})
        self.remote(self.project_in("packing", "{python: [middle]}"))
        self.assertEqual(self.runs("packing"), ["skep.build", "skep.build-m"])

    def test_large_files_get_their_disk_at_once(self):
        self.remote(self.project_in("files", "{}", {"table": "x" * (24 << 20)}))
        self.assertEqual(self.runs("files"), ["skep.build-m"])

    def test_an_image_is_downloaded_once_to_a_disk_that_fits(self):
        layout = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        noise = [tar_of({f"noise{number}": (os.urandom(25 << 20), 0o644)}) for number in range(4)]
        write_layout(layout, [tar_of(root_files({"/etc/only": "here"})), *noise])
        self.mirrors.add_image("team/wide", "v1", layout)
        manifests = self.mirrors.folder / "v2/team/wide/manifests"
        huge = json.loads((manifests / "v1").read_text())
        huge["layers"][0]["size"] = 1 << 30
        (manifests / "huge").write_text(json.dumps(huge))
        self.cluster.skep("namespace", "create", "images")
        tools = "--build-env=PATH=/usr/bin:/scratch/source", "--build-env=SSL_CERT_FILE=/scratch/source/cert.pem"

        def app(tag):
            folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
            write_files(folder, {"skep.yaml": f"name: images/f\nimage: docker://{PUBLIC}/team/wide:{tag}\ncommand: [/bin/cat, /etc/only]\n"})
            for tool in SKOPEO, self.mirrors.ca:
                shutil.copy(tool, folder)
            return folder

        self.mirrors.requests.clear()
        self.refused(FAILED, app("huge"), *tools, says="needs at least 2.2Gi of disk, and a builder gets at most 512Mi")
        for _ in range(2):
            self.remote(app("v1"), *tools)
        self.assertEqual(self.cluster.call("images/f"), b"here")
        self.assertEqual(len([path for path in self.mirrors.requests if "/blobs/" in path]), 6, "the configuration and five layers")


class Operators(BuilderCase):
    SCHEDULERS, ELECTION_TIMEOUT = 3, None

    def test_images_builder_required(self):
        for name in "early", "late":
            self.mirrors.add_wheel(name, "1.0")
        folder = self.project("trusted", "{python: [early]}")
        first, _ = self.deploy(folder)
        (folder / "skep.yaml").write_text((folder / "skep.yaml").read_text().replace("early", "late"))
        self.deploy(folder)
        self.fails(FAILED, "setting", "set", "images.builder", "required", says="trusted uses an image or layer that the cluster has not built")
        self.remote(folder, "--rebuild")
        wait_for(lambda: self.cluster.skep("setting", "set", "images.builder", "required", check=False).returncode == 0, "earlier revisions have stopped")
        self.addCleanup(self.cluster.skep, "setting", "set", "images.builder", "")
        self.cluster.transfer(self.cluster.followers()[0])
        self.deploy(folder)
        self.fails(DENIED, "function", "rollback", "trusted", "--revision", first, says="images.builder")
        self.fails(DENIED, "deploy", self.project("local", "{python: [early]}"), says="images.builder.*--remote")
        self.assertIn("installing", self.remote(self.project("local", "{python: [early]}", {"requirements.lock": "early==1.0\n"}))[1])

    def test_a_private_mirror_needs_builder_egress(self):
        folder, index = self.project("inner", "{python: [base]}"), ("--rebuild", f"--build-env=PIP_INDEX_URL=http://{PRIVATE}/simple", "--build-env=PIP_RETRIES=0")
        self.refused(FAILED, folder, *index, says="builder.egress")
        self.fails(USAGE, "setting", "set", "builder.egress", "mirror.test:80", says="builder.egress: ")
        self.cluster.skep("setting", "set", "builder.egress", f"internet, {PRIVATE}:80")
        self.remote(folder, *index)

    def test_builders_wait_for_a_node_of_builder_nodes(self):
        self.cluster.skep("setting", "set", "builder.nodes", "role=build")
        self.addCleanup(self.cluster.skep, "setting", "set", "builder.nodes", "")
        process = self.enterContext(self.mac.start("deploy", self.project("picky", "{python: [base]}"), "--rebuild", "--no-trial"))
        self.addCleanup(process.kill)
        wait_for(lambda: b"role=build" in self.cluster.skep("why", "skep.deploy", check=False).stdout, "skep why names the label")
        self.cluster.skep("node", "label", "n1", "role=build")
        self.assertIn(b"picky is deployed", process.communicate(timeout=BUILD_SECONDS)[0])

    def test_a_confined_namespace_builds_on_its_own_nodes(self):
        self.cluster.skep("namespace", "create", "apart")
        for key, value in ("builder.nodes", "role=nowhere"), ("namespace.apart.nodes", "n1"), ("namespace.apart.confined", "yes"):
            self.cluster.skep("setting", "set", key, value)
            self.addCleanup(self.cluster.skep, "setting", "set", key, "")
        self.remote(self.project("apart/f", "{python: [base]}"), "--no-trial")
        self.assertEqual(len(self.cluster.rows("function", "show", "apart/f")), 1)

    def test_a_builder_that_gets_no_installer_returns_its_capacity_and_tries_again(self):
        cluster = self.cluster
        cluster.skep("namespace", "create", "tight")
        for key, value in ("builder.cpu", "400m"), ("namespace.tight.cpu", "500m"):
            cluster.skep("setting", "set", key, value)
            self.addCleanup(cluster.skep, "setting", "set", key, "")
        process = self.enterContext(self.mac.start("deploy", self.project("tight/f", "{python: [base]}"), "--no-trial"))
        self.addCleanup(process.kill)
        wait_for(lambda: [row["function"] for row in cluster.rows("invocation", "list", "--in", "tight")].count("tight/skep.build") > 1, "a second run", 120)
        cluster.skep("setting", "set", "namespace.tight.cpu", "")
        self.assertIn(b"tight/f is deployed", process.communicate(timeout=BUILD_SECONDS)[0])

    def test_a_build_survives_the_leader_the_gateway_and_the_agent(self):
        process = self.build_waits(self.mac, self.project("tough", "{python: [top]}", imports="import top"))
        for daemon in self.cluster.elected(), "w1", "n1":
            self.cluster.kill(daemon)
            self.cluster.restart(daemon)
        self.mirrors.gate.set()
        out, said = process.communicate(timeout=BUILD_SECONDS)
        self.assertEqual((process.returncode, said.count(b"resolving with uv")), (0, 1), said)
        self.assertIn(b"tough is deployed", out)
        self.assertEqual(self.value("tough", "top.VERSION"), "1.0")
