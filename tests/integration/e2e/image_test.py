"""Images: imported from what others make, shared by instances, kept while they are used, repaired when they are damaged."""

import base64
import contextlib
import gzip
import io
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import tarfile
import time

from cluster import BIN, DONE, FAILED, USAGE, ClusterCase, run, spawn, wait_for
from debian_images import Entry, directory, layer_of, symlink, write_image
from image_archives import archives, config_of, plain_folder, sha, two_images, write_archive
from web_apps import Site

PROGRAMS = ("/bin/cat", "/bin/sh")
BUILD_PYTHON = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "..", "deploy", "build-python-image.sh")
# The machine has perl, the image does not.
IN_IMAGE = """
import hashlib, os, ssl
def handle(p):
    ssl.create_default_context()
    return [p, hashlib.sha256(b"x").name, os.path.exists("/usr/bin/perl")]
"""
HOUR = 3600
# A server with a fixed port, which writes into its directories before it listens.
SERVER = r"""
open(F, ">", $_) or die "$_: $!" for "here", "/data/file", "$ENV{HOME}/file";
$SIG{PIPE} = "IGNORE";
$SIG{QUIT} = sub { print STDERR "stopped by QUIT\n"; exit };
socket(S, 2, 1, 0) and bind(S, pack("SnNx8", 2, 80, 0)) and listen(S, 8) or die $!;
while (1) { accept(C, S); sysread(C, $_, 65536); syswrite(C, "HTTP/1.0 200 OK\r\n\r\n$> $) $ENV{HOME} " . readlink("/proc/self/cwd")); close(C) }
"""


def libraries(program):
    """The files a program needs to start."""
    text = subprocess.run(["ldd", program], capture_output=True, check=True, text=True).stdout
    return sorted({word for word in text.split() if word.startswith("/")})


def root_files(texts, programs=PROGRAMS):
    """Path to (bytes, mode): what a cell needs to run cat and sh, and these texts."""
    files = {path.lstrip("/"): (text.encode(), 0o644) for path, text in texts.items()}
    for program in programs:
        for path in (program, *libraries(program)):
            with open(path, "rb") as f:
                files[path.lstrip("/")] = (f.read(), 0o755)
    return files


def runner_libraries():
    """What a runner with a sanitizer needs, in the form of root_files(). The compiler's own directory may be one that a cell hides."""
    paths = map(pathlib.Path, libraries(f"{BIN}/../runners/skep-command-runner"))
    return {f"usr/lib/{path.name}": (path.read_bytes(), 0o755) for path in paths}


def tar_of(files):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for path, (data, mode) in sorted(files.items()):
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(data), mode
            tar.addfile(entry, io.BytesIO(data))
    return out.getvalue()


def write_files(folder, files):
    for path, (data, mode) in files.items():
        path = os.path.join(folder, path)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as f:
            f.write(data)
        os.chmod(path, mode)


def write_layout(folder, layers, **config):
    """An OCI image layout with gzip layers; returns the path of the last layer's blob."""
    blobs = {}

    def blob(data, kind):
        blobs[f"blobs/sha256/{sha(data)}"] = (data, 0o644)
        return {"mediaType": kind, "digest": f"sha256:{sha(data)}", "size": len(data)}

    packed = [gzip.compress(layer, mtime=0) for layer in layers]
    manifest = json.dumps({
        "schemaVersion": 2,
        "config": blob(config_of(layers, **config), "application/vnd.oci.image.config.v1+json"),
        "layers": [blob(layer, "application/vnd.oci.image.layer.v1.tar+gzip") for layer in packed],
    }).encode()
    index = {"schemaVersion": 2, "manifests": [blob(manifest, "application/vnd.oci.image.manifest.v1+json")]}
    write_files(folder, {
        **blobs,
        "oci-layout": (b'{"imageLayoutVersion": "1.0.0"}', 0o644),
        "index.json": (json.dumps(index).encode(), 0o644),
    })
    return os.path.join(folder, "blobs", "sha256", sha(packed[-1]))


def write_docker_archive(path, layers):
    config = config_of(layers)
    manifest = [{"Config": f"{sha(config)}.json", "RepoTags": ["x:1"],
                 "Layers": [f"{sha(layer)}/layer.tar" for layer in layers]}]
    files = {f"{sha(config)}.json": (config, 0o644), "manifest.json": (json.dumps(manifest).encode(), 0o644)}
    files |= {f"{sha(layer)}/layer.tar": (layer, 0o644) for layer in layers}
    with open(path, "wb") as f:
        f.write(gzip.compress(tar_of(files)))


class ImageCase(ClusterCase):
    """What tests do with images."""

    def setUp(self):
        self.work = os.path.join(self.cluster.folder, self.id().rsplit(".", 1)[-1])
        os.makedirs(self.work)

    def source(self, name, text):
        """A plain folder whose /etc/only says text."""
        folder = os.path.join(self.work, name)
        write_files(folder, root_files({"/etc/only": text}))
        return folder

    def take(self, name, source):
        (row,) = self.cluster.rows("image", "import", name, source)
        return row

    def deploy(self, function, image, **settings):
        return self.cluster.deploy_files(function, {}, command='["/bin/cat", "/etc/only"]', image=image, **settings)

    def images(self):
        return {f'{row["name"]}@sha256:{row["digest"]}': row for row in self.cluster.rows("image", "list")}

    def delete(self, function):
        self.cluster.skep("function", "delete", function, "--yes")
        wait_for(lambda: not self.cluster.ps(function), f"no instance of {function}")


class Images(ImageCase):
    AGENTS, GVISOR = 1, True

    def files(self, kind):
        folder = os.path.join(self.cluster.vault("n1"), "images")
        return {name for name in os.listdir(folder) if name.endswith(f".{kind}")} if os.path.isdir(folder) else set()

    def mounts(self, image):
        with open("/proc/self/mountinfo", encoding="utf-8") as f:
            return [line for line in f if self.cluster.vault("n1") in line and f'{image["digest"]}.mnt ' in line]

    def test_a_function_sees_its_image_and_nothing_else_of_the_node(self):
        image = self.take("plain", self.source("root", "from the image"))
        self.cluster.deploy_files("sees", {}, command="[/bin/sh, -c, 'cat /etc/only; test -e /usr/bin/python3 || printf \", alone\"']",
                                  image="plain")
        self.assertEqual(self.cluster.call("sees"), b"from the image, alone")
        (row,) = self.cluster.rows("function", "show", "sees")
        self.assertEqual(row["image"], f'plain@sha256:{image["digest"]}')
        self.delete("sees")

    def test_the_same_files_give_the_same_image_from_every_kind_of_source(self):
        files = root_files({"/etc/only": "same"})
        lower, upper = {**files, "etc/gone": (b"x", 0o644), "etc/only": (b"old", 0o644)}, {
            "etc/only": (b"same", 0o644), "etc/.wh.gone": (b"", 0o644)}
        layers = [tar_of(lower), tar_of(upper)]
        folder, layout = os.path.join(self.work, "root"), os.path.join(self.work, "layout")
        archive, docker = os.path.join(self.work, "oci.tar"), os.path.join(self.work, "docker.tar.gz")
        write_layout(folder, [tar_of(files)])
        write_layout(layout, layers)
        with tarfile.open(archive, "w") as tar:
            tar.add(layout, ".")
        write_docker_archive(docker, layers)
        digests = {self.take(name, source)["digest"] for name, source in
                   (("same-f", folder), ("same-l", layout), ("same-a", archive), ("same-d", docker))}
        self.assertEqual(len(digests), 1)
        (row,) = self.cluster.rows("image", "show", "same-l")
        self.assertEqual((row["env"], row["workdir"], row["entrypoint"]), ("LANG=C MADE=by them SET=by them HOME=/root", "/srv", "/bin/sh -i"))
        self.cluster.deploy_files("same", {}, image="same-d", env="{SET: by us}",
                                  command="[/bin/sh, -c, 'cat /etc/only /etc/hosts; echo \"$LANG, $MADE, $SET, $HOME\"']")
        self.assertEqual(self.cluster.call("same").decode().splitlines(),
                         ["same127.0.0.1 localhost", "::1 localhost", "127.0.0.1 n1", "C, by them, by us, /tmp"])
        self.delete("same")

    def test_what_other_tools_write_gives_the_same_root(self):
        upper = tar_of({"usr/lib/new": (b"new", 0o644), "etc/only": (b"only", 0o644)})
        layers = [tar_of({"usr/lib/old": (b"old", 0o644), "etc/only": (b"old", 0o644)}), upper,
                  tar_of({"usr/lib/.wh.old": (b"", 0o644)}), upper]
        root, archive = os.path.join(self.work, "root"), os.path.join(self.work, "archive")
        write_files(root, {"usr/lib/new": (b"new", 0o644), "etc/only": (b"only", 0o644)})
        write_layout(root + ".oci", [tar_of({"usr/lib/new": (b"new", 0o644), "etc/only": (b"only", 0o644)})])
        wanted = self.take("tools", root + ".oci")["digest"]
        for tool, files, packing in archives(layers):
            with self.subTest(tool):
                write_archive(archive, files, packing)
                self.assertEqual(self.take("tools", archive)["digest"], wanted)
        with self.subTest("skopeo's dir:"):
            folder = os.path.join(self.work, "dir")
            write_files(folder, {path: (data, 0o644) for path, data in plain_folder(layers).items()})
            self.assertEqual(self.take("tools", folder)["digest"], wanted)
        with self.subTest("docker export, through a pipe"):
            os.mkfifo(archive + ".pipe")
            with tarfile.open(archive, "w") as tar:
                tar.add(root, "rootfs")
            writer = spawn(["cp", archive, archive + ".pipe"])
            self.assertEqual(self.take("tools", archive + ".pipe")["digest"], self.take("tools", root)["digest"])
            self.assertEqual(writer.wait(), 0)
        write_archive(archive, two_images())
        self.fails(USAGE, "image", "import", "tools", archive, says='"docker.io/library/a:1", "docker.io/library/b:1"')

    def programs(self, *programs: str) -> dict[str, Entry]:
        return {path: Entry(*file) for path, file in root_files({}, programs).items()}

    def test_user_1000_has_a_name_and_errors_name_the_writable_root(self) -> None:
        files = {**self.programs("/bin/sh", "/bin/cat"), "root": directory(0o700), "root/python": Entry("#!/bin/sh\n", 0o755)}
        root, own = "root:x:0:0::/root:/bin/sh", "ubuntu:x:1000:1000::/home/ubuntu:/bin/sh\n"
        cell, group = "cell:x:1000:1000:cell:/tmp:/bin/sh\n", "cell:x:1000:\n"
        cases = [({}, cell + group), ({"etc/passwd": root}, f"{root}\n{cell}{group}"), ({"etc/passwd": own, "etc/group": "own:x:1000:"}, own + "own:x:1000:")]
        for number, (accounts, expected) in enumerate(cases):
            self.take("accounts", write_image(f"{self.work}/{number}", None, {**files, **accounts}))
            self.cluster.deploy_files("accounts", {}, image="accounts", command="[cat, /etc/passwd, /etc/group]")
            self.assertEqual(self.cluster.call("accounts").decode(), expected)
        handler = dict(runtime="python", handler="main.py:handle")
        for keys in dict(command="[/root/python]"), dict(handler, python="/root/python"), dict(handler, env="{PATH: /root}"):
            self.delete("accounts")
            self.cluster.deploy_files("accounts", {"main.py": ""}, image="accounts", **keys)
            self.fails(FAILED, "call", "accounts", "--data", "1", says="set root: writable")
        self.delete("accounts")

    def test_an_entry_point_runs_with_the_settings_of_its_image(self) -> None:
        files = {**self.programs("/bin/sh", "/usr/bin/perl"), "app/server.pl": Entry(SERVER, 0o400, 1001), "home/app": directory(0o700, 1001),
                 "etc/passwd": symlink("/lib/accounts"), "lib/accounts": "app:x:1001:100::/home/app:/bin/sh\n", "etc/group": "video:x:44:app\n"}
        config = dict(WorkingDir="/project/new", ExposedPorts={"80/tcp": {}}, Volumes={"/data": {}}, StopSignal="SIGQUIT", Cmd=["perl", "/app/server.pl"])
        self.take("site", write_image(f"{self.work}/ghost", None, files, User="ghost", **config))
        refused = self.cluster.deploy_files("site", {}, check=False, image="site", web="{}", root="writable")
        self.assertIn(b"""USER names "ghost", which is not in the image's /etc/passwd; correct""", refused.stderr)
        warned = self.cluster.deploy_files("ghost", {}, image="site", command=json.dumps(["perl", "-e", "print $>"]), sandbox="{max: 1}", isolation="cell")
        self.assertIn(b"/etc/passwd, so the function runs as user 1000", warned.stderr)
        self.assertEqual(self.cluster.call("ghost"), b"1000")
        self.delete("ghost")
        self.take("site", write_image(f"{self.work}/app", None, files, User="app", **config))
        shown = dict(user="app", uid=1001, gid=100, groups="44", home="/home/app", ports="80/tcp", volumes="/data", stop_signal="SIGQUIT")
        (row,) = self.cluster.rows("image", "show", "site")
        self.assertEqual({key: row[key] for key in shown}, shown)
        self.cluster.deploy_files("site", {"server.pl": "die"}, image="site", web="{login: none}", scaling="{idle: 1s}")
        self.assertEqual(Site(self.cluster, "site").wait_routed().request("GET", "/").body, b"1001 100 44 /home/app /project/new")
        self.assertEqual(self.cluster.skep("exec", "site", "--", "perl", "-e", 'print "$> ", -s "/app/server.pl", readlink "/proc/self/cwd"').stdout.decode(),
                         f"1001 {len(SERVER)}/project/new")
        wait_for(lambda: b"stopped by QUIT" in self.cluster.skep("logs", "site").stdout, "the image's stop signal")
        self.delete("site")
        # Without code, another program also gets the image's directories.
        look = ["sh", "-c", "echo $PWD /app/*.pl"]
        for code, wanted in (({}, b"/project/new /app/server.pl\n"), ({"own.pl": ""}, b"/app /app/own.pl\n")):
            self.cluster.deploy_files("look", code, image="site", command=json.dumps(look))
            self.assertEqual((self.cluster.call("look"), self.cluster.skep("exec", "look", "--", *look).stdout), (wanted, wanted))
            self.delete("look")
        self.cluster.deploy_files("own", {}, image="site", root="writable", server="[perl, /app/server.pl]", web="{login: none}")
        self.assertEqual(Site(self.cluster, "own").wait_routed().request("GET", "/").body, b"1001 100 44 /home/app /project/new")
        self.delete("own")

    def test_a_second_user_has_secrets_output_and_files_in_a_volume(self) -> None:
        cluster = self.cluster
        self.take("db", write_image(f"{self.work}/db", None, self.programs(*PROGRAMS, "/bin/chown", "/bin/mkdir", "/usr/bin/setpriv")))
        pathlib.Path(self.work, "password").write_text("swordfish")
        cluster.skep("secret", "set", "password", "--file", f"{self.work}/password")
        cluster.deploy_files("db", {}, image="db", root="writable", command="[sh]", secrets="[password]", resources="{disk: 16Mi}",
                             volumes="{/data: {shared: rows}}")
        script = """mkdir -m 700 /data/db && chown 999 /data/db && setpriv --reuid 999 --regid 999 --clear-groups sh -ec '
                    cat /run/secrets/password >/scratch/f; cat /scratch/f >/data/db/f; echo stored >/dev/stdout'"""
        self.assertEqual(cluster.call("db", script), b"stored\n")
        cluster.kill("n1", signal.SIGKILL)
        cluster.restart("n1")
        pathlib.Path(self.work, "password").write_text("marlin")
        cluster.skep("secret", "set", "password", "--file", f"{self.work}/password")
        wait_for(lambda: cluster.call("db", "cat /scratch/f /run/secrets/password") == b"swordfishmarlin", "the new secret in the adopted instance")
        self.assertEqual(cluster.call("db", "cat /dev/zero >/full || echo full"), b"full\n")
        self.delete("db")
        cluster.skep("volume", "get", "rows", "/db/f", f"{self.work}/copy")
        self.assertEqual(pathlib.Path(self.work, "copy").read_text(), "swordfish")
        cluster.skep("volume", "delete", "rows", "--yes")

    def test_chroot_changes_the_user_but_never_the_root(self) -> None:
        self.take("drops", write_image(f"{self.work}/drops", None, self.programs(*PROGRAMS, "/usr/bin/id", "/usr/sbin/chroot")))
        self.cluster.deploy_files("drops", {}, image="drops", root="writable", command="[sh]")
        script = """chroot --userspec=999:999 / id -u
                    chroot /tmp id 2>&1
                    chroot --userspec=999:999 / chroot / id 2>&1 || true"""
        self.assertRegex(self.cluster.call("drops", script), rb"^999\n.*'/tmp': Operation not permitted\n.*'/': Operation not permitted\n$")
        self.delete("drops")

    def test_a_node_without_writable_roots_falls_back_and_says_so(self) -> None:
        config = pathlib.Path(self.cluster.data, "n1", "config.yaml")

        def restart(text: str, offered: bool) -> None:
            self.cluster.kill("n1", signal.SIGTERM)
            config.write_text(text)
            self.cluster.restart("n1")
            wait_for(lambda: (n := self.cluster.rows("node", "show", "n1")[0])["state"] == "ready" and n["writable_root"] == offered, "the report")

        self.addCleanup(restart, config.read_text(), True)
        restart(config.read_text() + "cells: {id_ranges: {count: 0}}\n", False)
        self.take("writes", write_image(f"{self.work}/writes", None, self.programs("/bin/sh"), Cmd=["sh", "-c", "echo 1 >/pid"]))
        failed = self.cluster.deploy_files("writes", {}, check=False, trial=True, image="writes", web="{}")
        self.assertIn(b"this node has no writable root", failed.stderr)

    def test_an_import_keeps_owners_and_modes_whoever_runs_it(self) -> None:
        lower = {**self.programs("/usr/bin/stat"), "m/again": directory(0o700, 9, 9), "m/closed": directory(0, 3, 4), "m/closed/file": Entry("x", 0, 5, 6)}
        upper = {"m/.wh.again": "", "m/again/file": "", "m/hard": Entry("m/closed/file", 0, 5, 6, tarfile.LNKTYPE), "m/shared": directory(0o3775, 0, 50),
                 "m/shared/unlisted/file": "", "m/setuid": Entry("", 0o4711), "m/large": Entry("", 0o600, 1000680000, 65535)}
        wanted = {"again": "755 0 0 2", "closed": "0 3 4 2", "hard": "0 5 6 2", "shared": "3775 0 50 3", "shared/unlisted": "755 0 0 2",
                  "setuid": "4711 0 0 1", "large": "600 65534 65535 1"}
        source = write_image(f"{self.work}/image", None, lower, upper)
        digest = self.take("owners", source)["digest"]
        # In a user namespace with one ID, the importer can neither give files away nor ignore their modes.
        again = run(["unshare", "--map-user=1234", "--map-group=1234", "sh", "-c", 'umask 077; exec "$@"', "-", os.path.join(self.cluster.programs, "skep"),
                     "image", "import", "owners", source], env=self.cluster.environ)
        self.assertIn(digest.encode(), again.stdout, again.stderr)
        self.assertIn(b"above 65535", again.stderr)
        self.cluster.deploy_files("owners", {}, image="owners", root="writable", command=json.dumps(["stat", "-c%a %u %g %h", *(f"/m/{n}" for n in wanted)]))
        self.assertEqual(dict(zip(wanted, self.cluster.call("owners").decode().splitlines())), wanted)
        self.delete("owners")

    def test_the_owner_of_a_directory_counts_as_root(self) -> None:
        archive, folder = pathlib.Path(self.work, "root.tar"), pathlib.Path(self.work, "root")
        archive.write_bytes(layer_of({"etc": directory(0o2750), "etc/a": Entry("x", 0o640, 5, 6), "etc/b": Entry("etc/a", 0o640, 5, 6, tarfile.LNKTYPE)}))
        folder.mkdir()
        subprocess.run(["tar", "-xpf", archive, "-C", folder], check=True)
        for path in (folder, folder / "etc"):
            os.chown(path, 1234, 1235)
        digest = self.take("tree", archive)["digest"]
        self.assertEqual(self.take("tree", folder)["digest"], digest)
        os.chown(folder / "etc/a", 7, 6)
        self.assertNotEqual(self.take("tree", folder)["digest"], digest)

    def test_a_damaged_layer_is_refused_by_its_name(self):
        layout = os.path.join(self.work, "layout")
        blob = write_layout(layout, [tar_of({"a": (b"x" * 1000, 0o644)})])
        with open(blob, "r+b") as f:
            f.seek(20)
            f.write(b"\xff\x00")
        says = self.fails(FAILED, "image", "import", "bad", layout, says="wrong digest")
        self.assertIn(os.path.basename(blob), says)

    def test_an_unknown_image_cannot_be_deployed(self):
        result = self.cluster.deploy_files("unknown", {}, check=False, command='["/bin/cat"]', image="nowhere")
        self.assertNotEqual(result.returncode, DONE)
        self.assertIn(b"nowhere", result.stderr)

    def test_instances_share_one_mount_which_goes_with_the_last_of_them(self):
        image = self.take("shared", self.source("root", "shared"))
        self.deploy("shares", "shared", scaling="{min: 2, max: 2}")
        wait_for(lambda: [i["state"] for i in self.cluster.ps("shares")] == ["ready", "ready"], "two instances")
        self.assertEqual(len(self.mounts(image)), 1)
        self.delete("shares")
        wait_for(lambda: not self.mounts(image), "unmounted")
        self.assertNotIn(f'{image["digest"]}.mnt', self.files("mnt"))

    def test_a_restarted_agent_takes_the_mount_over(self):
        image = self.take("stays", self.source("root", "stays"))
        self.deploy("adopts", "stays", scaling="{min: 1, max: 1}")
        self.assertEqual(self.cluster.call("adopts"), b"stays")
        (before,) = self.cluster.ps("adopts")
        self.cluster.kill("n1", signal.SIGKILL)
        self.cluster.restart("n1")
        wait_for(lambda: [i["instance"] for i in self.cluster.ps("adopts")] == [before["instance"]], "adopted")
        self.assertEqual(self.cluster.call("adopts"), b"stays")
        self.delete("adopts")
        wait_for(lambda: not self.mounts(image), "unmounted")

    def test_a_damaged_chunk_on_a_node_is_fetched_again(self):
        text = "intact " * 100000
        image = self.take("repair", self.source("root", text))
        self.deploy("repairs", "repair")
        self.assertEqual(self.cluster.call("repairs"), text.encode())
        self.delete("repairs")
        wait_for(lambda: not self.mounts(image), "unmounted")
        self.cluster.kill("n1", signal.SIGKILL)
        path = os.path.join(self.cluster.vault("n1"), "images", f'{image["digest"]}.erofs')
        with open(path, "r+b") as f:
            whole = f.read()
            f.seek(whole.index(b"intact intact"))
            f.write(b"broken")
        self.cluster.restart("n1")
        self.deploy("repairs", "repair")
        self.assertEqual(self.cluster.call("repairs"), text.encode())
        with open(path, "rb") as f:
            self.assertEqual(sha(f.read()), image["digest"])
        # No cell was made ahead for an image that was not mounted.
        self.assertNotIn(f'{image["digest"]}.mnt: No such file', self.cluster.log("n1"))
        self.delete("repairs")

    def test_a_large_image_is_scrubbed_and_its_next_version_shares_its_chunks(self):
        cluster, source = self.cluster, self.source("root", "intact " * 1000)
        write_files(source, {"weights": (random.Random(9).randbytes(65 << 20), 0o644)})
        image = self.take("scrub", source)
        self.deploy("scrubs", "scrub", scaling="{min: 1, max: 1}")
        self.assertEqual(cluster.call("scrubs"), b"intact " * 1000)
        (before,) = cluster.ps("scrubs")
        cluster.kill("n1", signal.SIGKILL)
        with open(os.path.join(cluster.vault("n1"), "images", f'{image["digest"]}.erofs'), "r+b") as f:
            f.seek(f.read().index(b"intact intact"))
            f.write(b"broken")
        cluster.restart("n1")
        wait_for(lambda: "an image is damaged on the disk" in cluster.log("n1"), "the scrub finds the damage")
        wait_for(lambda: [i for i in cluster.ps("scrubs") if i["instance"] != before["instance"] and i["state"] == "ready"], "a new instance")
        self.assertEqual(cluster.call("scrubs"), b"intact " * 1000)

        write_files(source, {"etc/added": (b"x" * 20000, 0o644), "etc/only": (b"second", 0o644)})
        second = self.take("scrub", source)
        self.assertLess(second["uploaded_chunks"], image["uploaded_chunks"] / 20)
        self.delete("scrubs")
        self.deploy("scrubs", "scrub")
        self.assertEqual(cluster.call("scrubs"), b"second")
        chunks, reused = map(int, re.findall(rf'digest={second["digest"]} chunks=(\d+) from_agents=0 reused=(\d+)', cluster.log("n1"))[0])
        self.assertGreater(reused, chunks * 0.95)
        self.delete("scrubs")

    def test_python_runs_in_an_image_of_debian_packages_alone(self):
        folder = os.path.join(self.work, "python")
        made = run([BUILD_PYTHON, "--installed", folder])
        self.assertEqual(made.returncode, 0, made.stderr.decode())
        self.take("python", folder)
        kinds = ["cell", "gvisor"] if os.path.exists("/usr/bin/runsc") else ["cell"]
        wait_for(lambda: "gvisor" not in kinds or self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor on n1", 60)
        for kind in kinds:
            name = f"python-{kind}"
            self.cluster.deploy_python(name, IN_IMAGE, image="python", isolation=kind, resources="{cpu: 1, memory: 128Mi}")
            self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
            self.assertEqual(json.loads(self.cluster.call(name, '"x"')), ["x", "sha256", False])
            self.cluster.deploy_python(name, IN_IMAGE, image="python", isolation=kind, resources="{cpu: 1, memory: 128Mi}", calls=f"[{name}]")
            self.assertEqual(json.loads(self.cluster.call(name, '"x"')), ["x", "sha256", False])

    def test_an_import_leaves_no_temporary_file(self):
        folder = os.path.join(self.work, "tmp")
        os.makedirs(folder)
        self.cluster.skep("image", "import", "clean", self.source("root", "clean"), env={**self.cluster.environ, "TMPDIR": folder})
        self.assertEqual(os.listdir(folder), [])
        shutil.rmtree(folder)


class Replicated(ImageCase):
    SCHEDULERS, AGENTS = 3, 1

    def chunk_files(self, scheduler):
        for folder, _, names in os.walk(os.path.join(self.cluster.data, scheduler, "data", "chunks")):
            yield from (os.path.join(folder, name) for name in names)

    def chunks_age(self):
        """gc leaves alone what was asked for lately: it may belong to an upload."""
        long_ago = time.time() - 2 * HOUR
        for scheduler in ("s1", "s2", "s3"):
            for path in self.chunk_files(scheduler):
                with contextlib.suppress(FileNotFoundError):  # one that another gc removes
                    os.utime(path, (long_ago, long_ago))

    def chunks_bytes(self):
        def size(path):
            try:
                return os.path.getsize(path)
            except FileNotFoundError:  # removed since it was listed
                return 0

        return [sum(map(size, self.chunk_files(s))) for s in ("s1", "s2", "s3")]

    def test_a_used_image_stays_and_a_superseded_one_goes_with_its_chunks(self):
        first = self.take("versions", self.source("one", "one " * 300000))
        self.deploy("uses", "versions")
        self.fails(FAILED, "image", "delete", "versions", "--yes", says="function uses uses image versions")
        second = self.take("versions", self.source("two", "two"))
        self.assertEqual(self.cluster.call("uses"), b"one " * 300000)
        self.cluster.skep("image", "gc")
        self.assertIn(f'versions@sha256:{first["digest"]}', self.images())
        self.delete("uses")
        before = self.chunks_bytes()
        self.cluster.skep("image", "gc")
        self.assertNotIn(f'versions@sha256:{first["digest"]}', self.images())
        self.assertIn(f'versions@sha256:{second["digest"]}', self.images())
        wait_for(lambda: all(now < then for now, then in zip(self.chunks_bytes(), before)), "chunks removed everywhere")
        self.deploy("uses", "versions")
        self.assertEqual(self.cluster.call("uses"), b"two")
        self.delete("uses")

    def test_a_chunk_that_the_leader_lacks_comes_from_another_scheduler(self):
        self.take("elsewhere", self.source("root", "elsewhere"))
        self.deploy("finds", "elsewhere")
        leader = self.cluster.elected()
        for path in self.chunk_files(leader):
            os.remove(path)
        # The code itself is asked of the leader alone: it is given back to it.
        self.deploy("finds", "elsewhere")
        self.assertEqual(self.cluster.call("finds"), b"elsewhere")
        self.delete("finds")

    def test_nodes_leave_the_leader_alone(self):
        def chunks(scheduler):
            return {os.path.basename(path) for path in self.chunk_files(scheduler)}

        self.chunks_age()
        self.cluster.skep("image", "gc")
        wait_for(lambda: chunks("s1") == chunks("s2") == chunks("s3"), "no scheduler gets anything from another")
        leader = self.cluster.elected()
        before = chunks(leader)
        text = base64.b64encode(random.Random(7).randbytes(2 << 20)).decode()
        self.take("large", self.source("root", text))
        self.deploy("fetches", "large")
        new = chunks(leader) - before
        wait_for(lambda: all(new <= chunks(s) for s in ("s1", "s2", "s3")), "all schedulers have the image")
        sent = self.cluster.metric("skep_link_sent_bytes_total", leader)
        self.assertEqual(self.cluster.call("fetches"), text.encode())
        self.assertLess(self.cluster.metric("skep_link_sent_bytes_total", leader) - sent, 1 << 22)
        self.delete("fetches")

    def test_an_import_goes_on_when_the_leader_ends(self):
        source = self.source("root", "another leader")
        with open(os.path.join(source, "ballast"), "wb") as f:
            f.write(random.Random(7).randbytes(24 << 20))
        leader = self.cluster.elected()
        before = len(list(self.chunk_files(leader)))
        upload = spawn([os.path.join(self.cluster.programs, "skep"), "image", "import", "moves", source],
                       env=self.cluster.environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        try:
            wait_for(lambda: len(list(self.chunk_files(leader))) > before, "the upload has begun", pause=0.002)
            os.kill(upload.pid, signal.SIGSTOP)
            self.assertNotIn("moves@", "".join(self.images()))
            self.cluster.kill(leader, signal.SIGKILL)
            wait_for(lambda: self.cluster.leader() not in ("", leader), "another leader")
            os.kill(upload.pid, signal.SIGCONT)
            said, _ = upload.communicate(timeout=60)
        finally:
            upload.kill()
            upload.wait()
            self.cluster.restart(leader)
        self.assertEqual(upload.returncode, DONE, said)
        self.deploy("moved", "moves")
        self.assertEqual(self.cluster.call("moved"), b"another leader")
        self.delete("moved")


class BetweenNodes(ImageCase):
    SCHEDULERS, AGENTS = 1, 2

    def test_a_node_gets_an_image_from_another_one(self):
        cluster = self.cluster
        text = base64.b64encode(random.Random(8).randbytes(2 << 20)).decode()
        self.take("travels", self.source("root", text))
        self.deploy("seen", "travels", scaling="{min: 0, max: 1, idle: 1s}")
        for other, node in (("n2", "n1"), ("n1", "n2")):
            cluster.skep("node", "uncordon", node)
            cluster.skep("node", "cordon", other)
            wait_for(lambda: not cluster.ps("seen"), "no instance")
            self.assertEqual(cluster.call("seen"), text.encode())
        fetched = re.findall(r'event="image fetched" digest=\w+ chunks=(\d+) from_agents=(\d+)', cluster.log("n1") + cluster.log("n2"))
        (chunks, first), second = fetched
        self.assertGreater(int(chunks), 8)
        self.assertEqual((first, second), ("0", (chunks, chunks)))
        self.delete("seen")


class SharedStore(ClusterCase):
    """Code and images are in one chunk store, which the namespaces divide."""

    SCHEDULERS, AGENTS = 1, 1

    def deploy(self, name, size, check=True):
        files = {"main.py": "def handle(p):\n    return 7\n", "data": os.urandom(size)}
        return self.cluster.deploy_files(name, files, check=check, runtime="python", handler="main.py:handle")

    def test_a_namespace_that_is_full_of_code_stops_no_other(self):
        cluster = self.cluster
        with open(os.path.join(cluster.data, "s1", "config.yaml"), "a", encoding="utf-8") as f:
            f.write("limits: {chunks: 8Mi}\n")
        cluster.kill("s1", signal.SIGTERM)
        cluster.restart("s1")
        cluster.elected()
        for name in ("shop", "bank"):
            cluster.skep("namespace", "create", name)
        self.deploy("shop/kept", 3 << 20)
        self.assertRegex(self.deploy("shop/refused", 7 << 20, check=False).stderr.decode(), "namespace shop would have .* bytes of code")
        wait_for(lambda: any(a["alert"] == "namespace_full/shop" for a in cluster.rows("alerts", check=False)), "the alert")
        (code,) = (r for r in cluster.rows("namespace", "usage", "shop") if r["resource"] == "code_bytes")
        self.assertEqual(code["used"] >> 20, 3)
        self.deploy("bank/f", 1 << 20)
        wait_for(lambda: "unreferenced chunks removed" in cluster.log("s1"), "the collection has ended")
        self.assertEqual([cluster.call(name).strip() for name in ("bank/f", "shop/kept")], [b"7", b"7"])
