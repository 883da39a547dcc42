"""The step driver: the cache, failures, secrets, rights, remote deploys, and builds that lose their leader or their sandbox."""

import concurrent.futures
import hashlib
import json
import os
import pathlib
import re
import select
import shutil
import signal
import subprocess
import tempfile

from builders import BUILD_SECONDS, BuilderCase
from cluster import DENIED, FAILED, USAGE, wait_for
from debian_images import Entry, directory, layer_of, symlink, write_image
from image_test import write_layout
from laptop import Laptop
from mirrors import PUBLIC
from projects import write_files
from remote_builds_test import SKOPEO

STAMP = "RUN head -c 8 /dev/urandom | od -x > /stamp\n"
WAITS = f"RUN echo started-$((6 * 7)); wget -O /index http://{PUBLIC}/simple/base/\n"


def busybox_files() -> dict[str, Entry]:
    libraries = re.findall(r"/\S+", subprocess.run(["ldd", "/bin/busybox"], capture_output=True, text=True).stdout)
    return {**{f"bin/{name}": symlink("busybox") for name in subprocess.check_output(["/bin/busybox", "--list"], text=True).split()},
            **{path[1:]: Entry(pathlib.Path(path).read_bytes(), 0o755) for path in ("/bin/busybox", *libraries)}, "tmp": directory(0o1777)}


class StepCase(BuilderCase):
    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        cls.cluster.skep("image", "import", "tiny-1", write_image(f"{cls.cluster.folder}/tiny", None, busybox_files()))

    def app(self, name: str, steps: str, more: str = "", **files: str) -> pathlib.Path:
        """The function runs the shell commands that it is called with."""
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        manifest = f"name: {name}\nimage: ./Dockerfile\ncommand: [sh]\nresources: {{cpu: 50m, memory: 128Mi}}\n{more}"
        write_files(folder, {"skep.yaml": manifest, "Dockerfile": f"FROM tiny:1\n{steps}", **files})
        return folder

    def build(self, folder: pathlib.Path, *args: str, laptop: Laptop | None = None) -> list[int]:
        """Returns the lines that ran."""
        done = (laptop or self.cluster).skep("deploy", folder, "--verbose", "-o", "json", *args, timeout=BUILD_SECONDS)
        self.said, answer = done.stderr.decode(), json.loads(done.stdout)
        rows = answer if isinstance(answer, list) else [answer]
        self.revision = rows[0]["revision"]
        return [int(re.findall(r"\d+", step["source"])[-1]) for row in rows for step in row["steps"] if not step["cached"]]

    def shell(self, function: str, script: str) -> str:
        return self.cluster.call(function, script).decode().strip()

    def holds(self) -> list[str]:
        return [row["function"] for row in self.cluster.ps() if row.get("sandbox") and "skep.step-" in row["function"]]

    def waiting(self, folder: pathlib.Path, *args: str) -> subprocess.Popen:
        """Returns once WAITS has shown its output. The step ends when the mirror's gate is set."""
        self.mirrors.gate.clear()
        self.addCleanup(self.mirrors.gate.set)
        process = self.enterContext(self.cluster.start_skep("deploy", folder, "--verbose", *args, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE))
        self.addCleanup(process.kill)
        self.assertIn(b"started-42\n", process.stderr)
        return process


class Steps(StepCase):
    GPUS = 1

    def test_only_the_steps_after_a_change_run(self) -> None:
        folder = self.app("edit", f"COPY first /\n{STAMP}COPY second /\nCOPY last /\n", first="1", second="2", last="3")
        self.assertEqual((self.build(folder, "--plan"), self.revision), ([2, 3, 4, 5], "unknown"))
        self.assertEqual(self.build(folder), [2, 3, 4, 5])
        revision, stamp = self.revision, self.shell("edit", "cat /stamp")
        os.utime(folder / "first", (1, 1))
        for args in [], ["--plan"], ["--remote"]:
            self.assertEqual((self.build(folder, *args), self.revision), ([], revision))
        (folder / "last").write_text("4")
        self.assertEqual(self.build(folder), [5])
        with open(folder / "Dockerfile", "a") as f:
            f.write("ENV LATE=5\n")
        self.assertEqual(self.build(folder), [])
        self.assertEqual(self.shell("edit", "cat /last; echo $LATE; cat /stamp"), f"45\n{stamp}")
        self.assertEqual(self.build(folder, "--rebuild"), [2, 3, 4, 5])
        self.assertEqual(self.build(folder), [])
        self.assertNotEqual(self.shell("edit", "cat /stamp"), stamp)

    def test_steps_that_read_a_stage_run_only_after_its_files_change(self) -> None:
        def layers_count() -> int:
            return sum("the digest of its sources" not in str(row) for row in self.cluster.rows("image", "list", "--all"))

        steps = f"""COPY make /make
                    RUN mkdir /out && cd /out && echo one >file && ln -s file link && . /make
                    FROM tiny:1
                    RUN --mount=from=0,source=/out,target=/in --mount=from=0,source=/out/file,target=/file cp -a /in /mounted
                    FROM tiny:1
                    COPY --from=0 --exclude=*.log /out /copied
                    COPY --from=1 /mounted /mounted
                    {STAMP}"""
        folder, everything = self.app("content", steps, make="true"), [2, 3, 5, 7, 8, 9]
        self.assertCountEqual(self.build(folder), everything)
        revision = self.revision
        for edit, args in ("date >/elsewhere", []), ("touch -d 2001-01-01 file .", ["--remote"]):
            (folder / "make").write_text(edit)
            layers = layers_count()
            self.assertEqual((self.build(folder, *args), self.revision), ([2, 3], revision), edit)
            self.assertEqual(layers_count(), layers + 2)
        self.cluster.skep("setting", "set", "builder.nodes", "has=none")  # No step could get a sandbox.
        try:
            for args in [], ["--plan"]:
                self.assertEqual((self.build(folder, *args), self.revision), ([], revision))
        finally:
            self.cluster.skep("setting", "set", "builder.nodes", "")
        for edit in "echo two >file", "chmod 600 file", "chown 7 file", "ln -sf other link", "ln file second", "mkdir empty":
            (folder / "make").write_text(edit)
            self.assertCountEqual(self.build(folder, "--no-trial"), everything, edit)
        self.assertEqual(self.shell("content", "ls -d /*ed/empty").split(), ["/copied/empty", "/mounted/empty"])
        (folder / "make").write_text("touch a.log")
        self.assertCountEqual(self.build(folder, "--no-trial"), [2, 3, 5, 8, 9])

    def test_a_steps_lock_file_is_resolved_once(self) -> None:
        def write(resolve: str) -> None:
            step = {"run": 'printf %s "$1" >/pins', "lock": "tools.lock", "resolve": resolve, "env": {"WORD": "own"}}
            write_files(folder, {"skep.yaml": f"name: locks\nimage: ./Dockerfile\ncommand: [sh]\nbuild: {{steps: [{json.dumps(step)}]}}\n"})

        folder = self.app("locks", "RUN echo built >/first\n")
        write("cat /first; echo $WORD; head -c 8 /dev/urandom | od -x")
        self.fails(FAILED, "deploy", folder, "--locked", says="tools.lock is missing")
        self.assertEqual((self.build(folder, "--plan"), (folder / "tools.lock").exists()), ([4], False))
        self.build(folder)
        revision, pins = self.revision, self.shell("locks", "cat /pins")
        self.assertTrue(pins.startswith("built\nown\n") and pins in (folder / "tools.lock").read_text(), pins)
        for args in ["--locked"], ["--remote"]:
            self.assertEqual((self.build(folder, *args), self.revision), ([], revision))
        for resolve, args, says in (("echo new", ["--locked"], "tools.lock is out of date"), ("exit 3", [], "resolving tools.lock: failed with exit code 3"),
                                    ("echo Could not resolve >&2; false", [], "builder.egress"),
                                    ("yes | head -c 32769", [], "more than 32 KiB")):
            write(resolve)
            self.fails(FAILED, "deploy", folder, *args, says=says)
        write("printf '\\377'")
        self.fails(USAGE, "deploy", folder, says="is not UTF-8")
        write("yes | head -c 32768")
        self.build(folder, "--remote")
        self.assertEqual((self.shell("locks", "wc -c </pins"), (folder / "tools.lock").read_text()[-4:]), ("32768", "y\ny\n"))

    def test_a_steps_lock_file_is_its_own_and_has_no_secret(self) -> None:
        def write(lock: str) -> None:
            step = {"run": 'printf %s "$1" >/pins', "lock": lock, "resolve": 'printf "a\\r\\n$WORD"', "secrets": [{"name": "lock-word", "env": "WORD"}]}
            write_files(folder, {"skep.yaml": f"name: pins\nimage: ./Dockerfile\ncommand: [sh]\nbuild: {{steps: [{json.dumps(step)}]}}\n"})

        folder = self.app("pins", "RUN echo built >/first\n")
        write_files(folder, {"Cargo.lock": "of cargo"})
        (folder / "link").symlink_to(folder.parent)
        self.cluster.skep("secret", "set", "lock-word", "--file", "-", input=b"swordfish-42")
        for lock, says in ("Cargo.lock", "Skep did not write Cargo.lock"), ("link/out.lock", "symbolic link"):
            write(lock)
            self.fails(USAGE, "deploy", folder, says=says)
        (folder / "link").unlink()
        write("own.lock")
        self.build(folder)
        self.assertTrue((folder / "own.lock").read_bytes().endswith(b"\na\n***"))
        self.assertEqual(self.build(folder), [])

    def test_a_failed_step_names_its_line_and_changes_nothing(self) -> None:
        self.build(self.app("fails", "RUN echo old > /age\n"))
        self.fails(FAILED, "deploy", self.app("fails", "RUN echo new > /age\nRUN printf last-$((6 * 7)); exit 3\n"),
                   says=r"last-42\nskep: .*Dockerfile:3: RUN printf .*: failed with exit code 3\n$")
        self.fails(FAILED, "deploy", self.app("fails", "RUN cat /dev/zero > /full\n"), says="Dockerfile:2: .*builder.disk")
        self.assertEqual(self.shell("fails", "cat /age"), "old")
        self.assertEqual(self.build(self.app("fails", "RUN echo new > /age\n")), [])

    def test_a_step_shows_its_output_only_if_it_fails(self) -> None:
        for args in [], ["--remote"]:
            folder = self.app("quiet", f"RUN echo {args} fine-$((6 * 7))\nRUN seq 3; printf broken-$((6 * 7)) >&2; false\n")
            said = self.fails(FAILED, "deploy", folder, *args, says="Dockerfile:3: .*exit code 1", timeout=BUILD_SECONDS)
            self.assertRegex(said, r"Dockerfile:2: RUN echo")
            self.assertNotIn("fine-42", said)
            self.assertIn("1\n2\n3\nbroken-42\n", said)

    def test_a_slow_step_shows_its_latest_line_on_a_terminal(self) -> None:
        self.mirrors.gate.clear()
        self.addCleanup(self.mirrors.gate.set)
        screen, terminal = os.openpty()
        self.addCleanup(os.close, screen)
        folder = self.app("slow", f"RUN echo slow-$((6 * 7)); wget -q -O /index http://{PUBLIC}/simple/base/\n")
        process = self.enterContext(self.cluster.start_skep("deploy", folder, "--no-trial", stdout=subprocess.DEVNULL, stderr=terminal))
        self.addCleanup(process.kill)
        os.close(terminal)
        shown = b""
        while not re.search(rb"Dockerfile:2: running, \d+ s: slow-42\x1b\[K\r", shown):
            self.assertTrue(select.select([screen], [], [], BUILD_SECONDS)[0], shown)
            shown += os.read(screen, 4096)
        self.mirrors.gate.set()
        self.assertEqual(process.wait(BUILD_SECONDS), 0)

    def test_a_step_that_fills_its_disk_gets_a_larger_one(self) -> None:
        self.cluster.skep("setting", "set", "builder.disk", "")
        self.addCleanup(self.cluster.skep, "setting", "set", "builder.disk", "256Mi")
        said = self.fails(FAILED, "deploy", self.app("full", "RUN df -m /; echo No space left on device; false\n"), says="raise resources.disk")
        first, second = map(int, re.findall(r"(?m)^overlay +(\d+)", said))
        self.assertGreater(second, first * 3)

    def test_an_interrupted_build_keeps_its_finished_steps(self) -> None:
        for args in [], ["--remote"]:
            folder = self.app("stops", f"RUN echo {args}\n{WAITS}")
            process = self.waiting(folder, *args)
            process.send_signal(signal.SIGTERM)
            self.assertRegex(process.stderr.read(), b"Dockerfile:3: .*interrupted")
            wait_for(lambda: not self.holds(), "the step has ended")
            self.assertEqual(self.build(folder, "--plan"), [3])

    def test_a_variable_reaches_only_the_steps_that_name_it_and_is_masked(self) -> None:
        steps = "RUN env | tee /unnamed\nRUN echo said $HF_TOKEN; echo ${#HF_TOKEN} >/named\nARG HF_TOKEN\nRUN env | grep -c ^HF_ >/declared\n"
        for number, args in enumerate(([], ["--remote"])):
            folder = self.app("token", f"RUN echo {number}\n{steps}")
            said = self.deploy(folder, "--build-env=HF_TOKEN=hf_marker_1", *args)[1]
            self.assertIn("said ***\n", said)
            self.assertNotIn("hf_marker", said)
            self.assertEqual(self.shell("token", "grep -c hf_marker /unnamed; cat /named /declared"), "0\n11\n1")
        self.fails(FAILED, "deploy", self.app("token", "RUN env | grep ^HF_\n"), "--build-env=HF_TOKEN=a", says=r"did not get HF_TOKEN.*NAME=\$NAME")
        self.fails(FAILED, "deploy", self.app("token", "RUN env | grep ^PIP_INDEX; false\n"), "--build-env=PIP_INDEX_URL=http://ci:abc@index.test/",
                   says="(?s)=https://withheld-by-skep.invalid/.*did not get PIP_INDEX_URL")

    def test_credentials_stay_out_of_the_context_unless_a_rule_names_them(self) -> None:
        files = {".env": "A=1", "named.env": "B=1", "tls.pem": "-----BEGIN PRIVATE KEY-----", ".npmrc": "_authToken=a", ".dockerignore": "!named.env"}
        whole, one = self.app("context", "COPY . /all\n", **files), self.app("context", "COPY .env /\n", **files)
        reason = "Dockerfile:2: .env: may hold credentials.* add the line !.env to .dockerignore"
        for args, laptop in ([], None), (["--remote"], None), ([], self.mac):
            self.build(whole, *args, laptop=laptop)
            self.assertEqual(self.said.count("tls.pem may hold credentials"), 1, self.said)
            self.assertEqual(self.shell("context", "ls -A /all").split(), [".dockerignore", "Dockerfile", "named.env"])
        self.fails(USAGE, "deploy", one, says=reason)
        self.fails(USAGE, "deploy", one, "--remote", says=reason)
        self.refused(USAGE, one, says=reason)

    def test_secrets_and_variables_reach_only_the_step(self) -> None:
        self.cluster.skep("namespace", "create", "vault")
        folder = self.app("vault/app", "RUN --mount=type=secret,id=token,required --mount=type=secret,id=token,env=TOKEN --mount=type=secret,id=absent "
                                       "echo $(cat /run/secrets/token) $TOKEN $GIVEN $PIP_INDEX_URL | tr a-z A-Z > /seen\n")
        self.assertRegex(self.cluster.skep("deploy", folder, check=False).stderr, b"Dockerfile:2: .*no secret vault/token")
        self.cluster.skep("secret", "set", "vault/token", "--file", "-", input=b"hush")
        self.assertEqual(self.build(folder, "--build-env", "GIVEN=quiet"), [2])
        self.assertEqual(self.shell("vault/app", "cat /seen /run/secrets/*; echo $TOKEN$GIVEN$PIP_INDEX_URL"), f"HUSH HUSH QUIET HTTP://{PUBLIC}/SIMPLE")
        self.cluster.skep("secret", "set", "vault/token", "--file", "-", input=b"other")
        self.assertEqual(self.build(folder, "--build-env", "GIVEN=other"), [])
        self.cluster.skep("secret", "set", "vault/absent", "--file", "-", input=b"present")
        self.assertEqual(self.build(folder), [2])
        self.refused(DENIED, folder, says="Dockerfile:2", laptop=self.laptop().log_in(self.web, self.token("narrow", "developer", "vault/app")))
        wait_for(lambda: self.cluster.skep("secret", "delete", "vault/token", "--yes", check=False).returncode == 0, "the idle builder is deleted")

    def test_a_step_gets_sets_of_variables_and_mapped_gpus(self) -> None:
        self.cluster.skep("secret", "set", "one", "--file", "-", input=b"A=a\nB=a\n")
        self.cluster.skep("secret", "set", "two", "--file", "-", input=b'{"B": "b"}')
        self.cluster.skep("setting", "set", "gpu.names", "any=none")
        self.addCleanup(self.cluster.skep, "setting", "set", "gpu.names", "")
        secrets = "[{name: one, variables: yes}, {name: two, variables: yes}]"
        self.build(self.app("sets", "ENV A=image\n", f"build: {{steps: [{{run: 'echo $A$B$SKEP_GPUS > /seen', gpu: yes, secrets: {secrets}}}]}}\n"))
        self.assertIn("a build step of sets asks for GPU any and gets no GPU", self.said)
        self.assertEqual(self.shell("sets", "cat /seen; ls -A /run/secrets; echo $A$B"), "ab\nimage")

    def test_steps_serve_only_those_who_trust_their_author(self) -> None:
        for space in "one", "two":
            self.cluster.skep("namespace", "create", space)
        narrow = self.laptop().log_in(self.web, self.token("single", "developer", "one/a"))
        folder = self.app("one/a", STAMP)
        self.assertEqual([self.build(folder, laptop=narrow), self.build(folder, laptop=narrow), self.build(folder)], [[2], [], [2]])
        self.assertEqual([self.build(self.app(name, STAMP)) for name in ("one/b", "two/a")], [[], [2]])

    def test_a_cache_directory_belongs_to_one_function(self) -> None:
        for name, word, seen in ("keeps", "a", "a"), ("other", "b", "b"), ("keeps", "c", "ac"):
            self.build(self.app(name, f"RUN --mount=type=cache,target=/usr/cache printf {word} >> /usr/cache/all; cp /usr/cache/all /seen\n"))
            self.assertEqual(self.shell(name, "cat /seen; test ! -e /usr/cache"), seen)
        disks = [record.with_name("disk").stat() for record in pathlib.Path(self.cluster.data).glob("n*/data/volumes/*/record")]
        self.assertTrue(disks and all(disk.st_blocks * 512 < disk.st_size / 4 for disk in disks), disks)

    def test_a_step_writes_to_a_shared_volume(self) -> None:
        def app(volume: str) -> pathlib.Path:
            step = f"{{run: 'echo {volume[0]} >> /cache/w; ls /cache > /seen', cache: [/var/kept], volumes: {{/cache: {volume}}}}}"
            return self.app("fetch", "", f"volumes: {{/w: {{shared: {volume}}}}}\nbuild: {{steps: [{step}]}}\n")

        self.assertEqual([len(self.build(app(volume))) for volume in ("weights", "weights", "words")], [1, 0, 1])
        self.assertEqual(self.shell("fetch", "cat /w/w /seen; test ! -e /cache"), "w\nw")
        narrow = self.laptop().log_in(self.web, self.token("narrow", "developer", "default/fetch"))
        folder = self.app("fetch", "", "build: {steps: [{run: 'rm /v/w', volumes: {/v: words}}]}\n")
        self.refused(DENIED, folder, says="function.deploy", laptop=narrow)

    def test_a_step_cannot_change_a_read_only_volume(self) -> None:
        def app(run: str, volume: str) -> pathlib.Path:
            return self.app("reader", "", f"build: {{steps: [{{run: '{run}', volumes: {{/v: {volume}}}}}]}}\n")

        write = "echo echo ran >/v/tool; chmod +x /v/tool"
        self.assertEqual([len(self.build(app(write, volume))) for volume in ("tools", "{shared: tools, write: yes}")], [1, 0])
        for how in [], ["--remote"]:
            self.fails(FAILED, "deploy", app(write, "{shared: tools, write: no}"), *how, says="Read-only file system", timeout=BUILD_SECONDS)
        self.build(app("/v/tool >/seen", "{shared: tools, write: no}"))
        self.assertEqual(self.shell("reader", "cat /seen"), "ran")

    def test_a_step_has_a_gpu_and_the_packages(self) -> None:
        more = "packages: {python: [top]}\nbuild: {steps: [{run: 'echo $SKEP_GPUS > /gpu; ls /opt/packages > /seen', gpu: yes}]}\n"
        self.build(self.app("rich", "COPY --chmod=755 python /bin/python3\n", more, python="#!/bin/sh\necho 3.11.2\n"))
        self.assertRegex(self.shell("rich", "cat /gpu /seen"), r"(?s)^SIM-.*top-1.0")

    def test_the_functions_of_an_application_share_their_steps(self) -> None:
        folder = self.app("", STAMP)
        (folder / "skep.yaml").write_text("image: ./Dockerfile\ncommand: [sh]\nfunctions: {left: {}, right: {}}\n")
        self.assertEqual(self.build(folder, "--rebuild"), [2])
        self.assertEqual(self.shell("left", "cat /stamp"), self.shell("right", "cat /stamp"))

    def test_skep_run_builds_in_its_private_cluster(self) -> None:
        folder = self.app("private", "", Dockerfile="FROM scratch\nCOPY --chmod=755 root /\nRUN echo built > /seen\n")
        for path, entry in busybox_files().items():
            if entry.mode == 0o755:
                file = folder / "root" / path.replace("busybox", "sh")
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(entry.data)
        environ = {**self.cluster.environ, "XDG_STATE_HOME": self.cluster.folder}
        done = self.cluster.skep("run", folder, "--idle", "1s", "--data", "read x < /seen; echo $x", env=environ, timeout=BUILD_SECONDS)
        self.assertEqual(done.stdout.strip(), b"built")
        wait_for(lambda: not os.path.exists(f"{self.cluster.folder}/skep/run"), "the private cluster has stopped", BUILD_SECONDS)

    def test_concurrent_builds_keep_their_own_files(self) -> None:
        names = [f"many{i}" for i in range(4)]
        folders = [self.app(name, "RUN --mount=source=own,target=/own cp /own /seen\n", own=name) for name in names]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(self.build, folders))
        self.assertEqual([self.shell(name, "cat /seen") for name in names], names)

    def test_a_remote_build_pulls_its_base_and_asks_for_large_files_once(self) -> None:
        layout = pathlib.Path(self.cluster.folder, "layout")
        write_layout(layout, [layer_of(busybox_files())], Env=["PATH=/bin", "FROM_BASE=a b"])
        self.mirrors.add_image("team/base", "v1", layout)
        folder = self.app("pulled", "", Dockerfile=f"FROM {PUBLIC}/team/base:v1\nCOPY large /\nCOPY last /\n", last="1")
        large = os.urandom(33 << 20)
        (folder / "large").write_bytes(large)
        shutil.copy(self.mirrors.ca, folder)
        # The node has no skopeo, and a builder gets no large file that it does not copy.
        subprocess.run(["split", "--bytes=4M", SKOPEO, folder / "part"], check=True)
        (folder / "skopeo").write_text('#!/bin/sh\ncat /scratch/source/part* > ~/skopeo && chmod +x ~/skopeo && exec ~/skopeo "$@"\n')
        (folder / "skopeo").chmod(0o755)
        self.build(folder, "--build-env=PATH=/usr/bin:/scratch/source", "--build-env=SSL_CERT_FILE=/scratch/source/cert.pem", laptop=self.mac)
        self.assertEqual(self.shell("pulled", "echo $FROM_BASE $(sha256sum /large)"), f"a b {hashlib.sha256(large).hexdigest()} /large")
        self.assertRegex((folder / f"image.{PUBLIC}_team_base-v1.lock").read_text(), r"team/base@sha256:\w{64}\n$")
        self.assertEqual(self.said.count("with skopeo"), 1, self.said)
        self.mirrors.requests.clear()
        (folder / "last").write_text("2")
        self.assertEqual((self.build(folder, "--locked", laptop=self.mac), self.mirrors.requests), ([3], []))
        self.assertNotIn("sending large", self.said)


class LargeNode(StepCase):
    @classmethod
    def prepare(cls) -> None:
        super().prepare()
        config = pathlib.Path(cls.cluster.data, "n1", "config.yaml")
        config.write_text(re.sub(r"capacity: \{.*\}", "capacity: {cpu: 64, memory: 256Gi}", config.read_text()))
        cls.cluster.kill("n1", signal.SIGTERM)
        cls.cluster.restart("n1")
        wait_for(lambda: cls.cluster.nodes()["n1"]["memory_bytes"] == 256 << 30, "the node has its new capacity")

    def seen(self) -> tuple[set[int], int]:
        """The numbers of CPUs that a step finds in several ways, and its memory in MiB."""
        counts = "nproc; grep -c ^processor /proc/cpuinfo; grep -c '^cpu[0-9]' /proc/stat; echo $(($(sed s/.*-// /sys/devices/system/cpu/online) + 1))"
        self.build(self.app("seen", f"RUN ({counts}; awk '/MemTotal/ {{print $2}}' /proc/meminfo) >/seen\n"), "--rebuild")
        *cpus, kib = map(int, self.shell("seen", "cat /seen").split())
        return set(cpus), kib >> 10

    def test_a_step_sees_the_cpus_for_which_it_has_memory(self) -> None:
        self.assertEqual(self.seen(), ({min(64, len(os.sched_getaffinity(0)))}, 64 * 512))
        for key, value, mib in ("builder.memory", "768Mi", 768), ("builder.cpu", "1", 4096):
            self.cluster.skep("setting", "set", key, value)
            self.assertEqual(self.seen(), ({1}, mib), key)
            self.cluster.skep("setting", "set", key, "")


class Unencrypted(StepCase):
    """Only without encryption can a test search the stored data. Such a cluster has no secrets, so the step prints a variable."""

    ENCRYPTED = False

    def test_printed_output_is_stored_nowhere(self) -> None:
        word = "token" + os.urandom(8).hex()
        for code, args in (0, []), (FAILED, ["--remote"]):
            folder = self.app("prints", f"RUN echo $TOKEN | tr a-z A-Z | tee /dev/stderr; exit {code}\n")
            done = self.cluster.skep("deploy", folder, "--verbose", "--build-env", f"TOKEN={word}", *args, timeout=BUILD_SECONDS, check=False)
            self.assertEqual((done.returncode, done.stderr.decode().count(word.upper())), (code, 2), done.stderr)
        for text, stored in (word, False), (word.upper(), False), ("skep.step-", True):
            found = subprocess.run(["grep", "-rlsF", text, self.cluster.data], stdout=subprocess.PIPE).stdout
            self.assertEqual(bool(found), stored, found)


class Faults(StepCase):
    SCHEDULERS, AGENTS, GVISOR = 3, 1, True

    def test_a_build_outlasts_its_leader_and_its_sandbox(self) -> None:
        self.addCleanup(self.cluster.skep, "function", "delete", "lasts", "--yes", check=False)  # No setting could require gVisor.
        for args in [], ["--remote"]:
            process = self.waiting(self.app("lasts", f"RUN echo {args}\n{WAITS}{STAMP}"), *args)
            self.cluster.skep("cancel", "--function", *self.holds())
            self.assertIn(b"started-42\n", process.stderr)
            self.cluster.transfer(self.cluster.followers()[0])
            self.mirrors.gate.set()
            rest = process.stderr.read()
            self.assertEqual((process.wait(), b"Dockerfile:2" in rest), (0, False), rest)
            self.assertIn("base-1.0", self.shell("lasts", "cat /index"))

    def test_steps_obey_the_required_isolation_and_count_as_built(self) -> None:
        for key, value in ("images.builder", "required"), ("tenant.default.isolation", "gvisor"):
            self.cluster.skep("setting", "set", key, value)
            self.addCleanup(self.cluster.skep, "setting", "set", key, "")
        steps = "RUN dmesg > /kernel\nFROM tiny:1\nCOPY --from=0 /kernel /\nCOPY last /\n"
        self.fails(DENIED, "deploy", self.app("strict", steps, last="!"), says="Dockerfile:2: .*gvisor is required")
        self.build(self.app("strict", steps, "isolation: gvisor\n", last="!"))
        self.assertRegex(self.shell("strict", "cat /kernel /last"), "(?s)gVisor.*!$")
