"""python -m skep and skep deploy --remote: deploys and builds in the cluster, from a mirror that the test starts."""

import io
import json
import os
import pathlib
import signal
import subprocess
import sys
import tarfile

from build_steps_test import WAITS, StepCase
from builders import BUILD_SECONDS
from cluster import COMMAND_SECONDS, DENIED, FAILED, UNKNOWN, USAGE, wait_for
from projects import programs_showing
from sandboxes_test import Terminal, skep
from web import Api

IGNORE_RULES = "\ufeff*.log\r\n!keep.log\r\n/data/\r\nbuild/**\r\n**/cache/*.bin\r\n[a-c]?.tmp\r\n[!x]9\r\n\\#odd\r\ntrail  \r\n*.lock\r\n# main.py\r\n"
IGNORE_RULES += "!named.env\r\n"
IGNORE_FILES = ["a.log", "keep.log", "sub/b.log", "data/x", "sub/data/x", "build/a/b", "cache/a.bin", "sub/cache/a.bin", "sub/cache/deep/a.bin", "a1.tmp",
                "d1.tmp", "x9", "y9", "#odd", "trail", "sub/own", "own", "__pycache__/a.pyc", ".git/config", "naïve ✓.txt", "notes.lock", "empty/.DS_Store",
                ".env", "sub/.netrc", "named.env"]


def archive_of(*entries):
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for name, fields in entries:
            entry = tarfile.TarInfo(name)
            for key, value in fields.items():
                setattr(entry, key, value)
            tar.fileobj.write(entry.tobuf(tarfile.GNU_FORMAT))
    return out.getvalue()


class Authors(StepCase):
    def test_a_dockerfile_is_built_cached_and_blamed(self) -> None:
        steps = "RUN echo built > /first\nCOPY last /\n"
        self.assertEqual(self.build(self.app("steps", steps, last="1"), "--no-trial"), [2, 3])
        edited = self.app("steps", steps, last="2")
        self.assertEqual(self.build(edited, "--no-trial", laptop=self.mac), [3])
        self.assertEqual(self.build(edited, "--no-trial"), [])
        self.fails(FAILED, "deploy", self.app("steps", "RUN echo $((6 * 7)); exit 3\n"), says=r"42\nskep: .*Dockerfile:2: .*exit code 3")
        self.assertEqual(self.shell("steps", "cat /first /last"), "built\n2")
        self.assertEqual([row["name"] for row in self.cluster.rows("vuln", "inventory") if "skep." in row["name"]], [])
        server = self.app("steps", "VOLUME /data\nCMD httpd -f -p 8000\n", **{"skep.yaml": "name: steps\nimage: ./Dockerfile\nweb: {}\n"})
        self.assertIn(b"volumes: {/data: {shared: steps-data}}", self.cluster.skep("deploy", server, "--at-once").stderr)
        self.cluster.skep("function", "delete", "steps", "--yes")

    def test_an_invoker_can_use_none_of_the_functions_of_a_build(self) -> None:
        process = self.waiting(self.app("guarded", WAITS), "--remote", "--no-trial")
        invoker = {**self.cluster.environ, "SKEP_URL": self.web["url"], "SKEP_CA": self.web["ca"], "SKEP_TOKEN": self.token("ivy", "invoker", "default")}
        names = [row["name"] for row in self.cluster.rows("function", "list", env=invoker) if row["name"].startswith("skep.")]
        self.assertLessEqual(set(self.holds()), set(names))
        for name in names:
            for work in ["call"], ["spawn"], ["spawn", "--delay", "1h"]:
                self.fails(DENIED, *work, name, "--data", "1", env=invoker, says="is a builder")
            self.fails(DENIED, "exec", name, "--", "true", env=invoker, says="function.deploy")
        self.mirrors.gate.set()
        self.assertEqual(process.wait(COMMAND_SECONDS), 0)
        self.cluster.skep("function", "delete", "guarded", "--yes")

    def test_a_builder_uses_idle_cpus_unless_its_namespace_has_a_quota(self):
        def limit():
            self.remote(self.project("idle/plain", "{}"))
            return self.cluster.rows("function", "show", "idle/skep.deploy")[0].get("cpu_limit_millis")

        self.cluster.skep("namespace", "create", "idle")
        self.assertIsNone(limit())
        self.cluster.skep("setting", "set", "namespace.idle.cpu", "1")
        self.assertEqual(limit(), 250)
        self.cluster.skep("function", "delete", "idle/plain", "--yes")

    def test_an_application_is_tried_after_the_builder_that_holds_its_capacity(self):
        folder = pathlib.Path(self.cluster.folder, "tight")
        folder.mkdir()
        (folder / "skep.yaml").write_text("runtime: python\nresources: {cpu: 900m}\nstartup_timeout: 20s\n"
                                          "functions:\n  tight/a: {handler: 'a.py:handle'}\n  tight/b: {handler: 'b.py:handle'}\n")

        def write(answer, first_line=""):
            (folder / "a.py").write_text(f"def handle(_):\n    return {answer}\n")
            (folder / "b.py").write_text(f"{first_line}\ndef handle(_):\n    return {answer}\n")
            return str(folder)

        self.cluster.skep("namespace", "create", "tight")
        self.cluster.skep("setting", "set", "namespace.tight.cpu", "1")
        self.cluster.skep("deploy", write(1), "--no-trial")
        for name in "tight/a", "tight/b":
            self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        for answer, first_line, end in (2, "", "promoted"), (3, "import absent", "rolled_back"):
            self.refused(UNKNOWN, write(answer, first_line), says="a builder holds the capacity that a trial needs")
            wait_for(lambda: self.cluster.rows("release", "status", "tight/a")[0]["state"] == end, f"the release is {end}")
            self.assertEqual(self.cluster.call("tight/a", "0"), b"2")

    def test_a_package_tool_shows_its_output_only_if_it_fails(self):
        for laptop in self.cluster, self.mac:
            folder = self.project("quiet", "{python: [top]}")
            said = laptop.skep("deploy", folder, "--no-trial", "--rebuild", timeout=BUILD_SECONDS).stderr.decode()
            self.assertIn(" with uv\n", said)
            self.assertNotIn("top==1.0", said)
        broken = self.project("loud", "{python: [nowhere]}")
        self.fails(FAILED, "deploy", broken, says="(?s)nowhere.*see its output above")
        self.refused(FAILED, broken, says="(?s)nowhere.*see its output above")
        self.cluster.skep("function", "delete", "quiet", "--yes")

    def test_an_author_on_windows_needs_only_python(self):
        self.cluster.skep("namespace", "create", "shop")
        self.cluster.skep("setting", "set", "namespace.shop.cpu", "1")
        windows = self.laptop(like_windows=True).log_in(self.web, self.token("ann", "developer", "shop"))
        folder = self.project("shop/cart", "{python: requirements.txt}", {"requirements.txt": "top\n", "tool": "#!/bin/sh\necho tool\n"}, "import top")
        for name in "skep.yaml", "main.py", "requirements.txt":
            (folder / name).write_text((folder / name).read_text(), newline="\r\n")
        first, said = self.remote(folder, laptop=windows)
        self.assertRegex(said, r"(?s)resolving with uv.*\+ top==1.0.*wrote requirements.lock")
        self.assertIn("base==1.0", (folder / "requirements.lock").read_text())
        self.assertEqual(windows.skep("call", "shop/cart", "-d", '"[top.VERSION, output(\'./tool\'), print(\'é \\u2713\')]"').stdout, b'["1.0","tool",null]')
        self.assertRegex(windows.skep("logs", "shop/cart").stdout, " i-\\w+ é ✓\n".encode())

        (folder / "requirements.lock").write_text((folder / "requirements.lock").read_text(), newline="\r\n")
        self.mirrors.requests.clear()
        second, said = self.remote(folder, "--locked", laptop=windows)
        self.assertEqual((self.mirrors.requests, "installing" in said), ([], False))
        self.assertEqual(windows.skep("rollback", "shop/cart").stdout.split()[3].decode(), first)
        self.assertEqual([row["revision"] for row in json.loads(windows.skep("get", "history", "shop/cart").stdout)].count(second), 1)
        self.assertEqual(windows.skep("secret", "set", "shop/db", "--file", "-", input=b"\xff\x00").stdout, b"secret shop/db has version 1\n")
        done = windows.skep("exec", "shop/cart", "--", "sh", "-c", "cat; top >&2; exit 3", input=b"\xff\r\n", code=3)
        self.assertEqual((done.stdout, done.stderr), (b"\xff\r\n", b"1.0\n"))
        with Terminal([*windows.command, "shell", "shop/cart"], windows.environ) as t:
            t.type("", "shop/cart:/app$ ")
            t.type("echo $((6 * 7)); sleep 600\n", "42")
            t.type("\x03", "shop/cart:/app$ ")
            t.type("exit 7\n", "exit")
            self.assertEqual(t.process.wait(COMMAND_SECONDS), 7)
        windows.skep("call", "cart", code=DENIED)
        self.assertEqual(windows.skep("call", "cart", "--in", "shop", "-d", '"1"').stdout, b"1")
        self.assertEqual(windows.skep("secret", "set", "db", "--namespace", "shop", "-f", "-", input=b"x").stdout, b"secret shop/db has version 2\n")
        self.assertIn(b"the name has the namespace shop", windows.skep("logs", "shop/cart", "--in", "other", code=USAGE).stderr)
        self.assertIn(b"\xe9?", windows.skep("deploy", "é✓", code=USAGE).stderr)

    def test_a_developer_deploys_renews_and_ends_a_temporary_application(self):
        def leases():
            rows = self.cluster.rows("function", "list", "--in", "trials") + self.cluster.rows("secret", "list", "--in", "trials")
            return {row["name"]: row.get("lease") for row in rows if "skep." not in row["name"]}

        self.cluster.skep("namespace", "create", "trials")
        token = self.token("eve", "developer", "trials")
        laptop, api, run = self.laptop().log_in(self.web, token), Api(**{**self.web, "token": token}), {"name": "trials/run"}
        self.assertEqual(api.ok("POST", "/actions/lease.renew", run)["message"], "")
        api.ok("POST", "/messages/secret_put", {"name": "trials/key", "value": "x", "lease": "run"})
        kept, trial = self.project("trials/kept", "{}"), self.project("trials/trial", "{}")
        for folder, keys in (kept, ""), (trial, "secrets: [key]\n"):
            (folder / "skep.yaml").write_text((folder / "skep.yaml").read_text() + "\napplication: same\n" + keys)
        self.cluster.skep("deploy", kept, "--at-once")
        self.remote(trial, "--lease", "run", "--lease-detached", laptop=laptop)
        self.fails(FAILED, "deploy", kept, "--remote", "--lease", "run", says="trials/kept is permanent")
        self.assertEqual(leases(), {"trials/kept": None, "trials/trial": "run", "trials/key": "run"})
        self.assertTrue(self.cluster.rows("function", "show", "trials/trial")[0]["lease_detached"])
        self.cluster.skep("spawn", "trials/trial", "--data", "1", "--delay", "1h")
        self.assertEqual(api.ok("POST", "/actions/lease.renew", run)["message"], "renewed")
        self.assertIn(api.ok("POST", "/actions/lease.end", run)["message"], ("ended", "ending"))
        wait_for(lambda: leases() == {"trials/kept": None}, "only the permanent function is left")
        self.fails(FAILED, "lease", "renew", "run", "--in", "trials", says="no such lease")
        self.cluster.skep("function", "delete", "trials/kept", "--yes")

    def test_a_shell_has_a_raw_terminal_and_logs_are_followed(self):
        self.remote(self.project("raw", "{}"))
        with Terminal([*self.mac.command, "shell", "raw"], self.mac.environ) as t:
            t.type("stty size\r", "31 97")
            t.type("", "$ ")  # The shell ignores a Ctrl-D that was typed before its prompt.
            t.type("\x04", "exit")
            self.assertEqual(t.process.wait(COMMAND_SECONDS), 0)
        self.mac.skep("exec", "raw", "none", code=127)
        self.value("raw", "print('before')")
        with self.mac.start("logs", "raw", "--follow") as follower:
            self.assertRegex(follower.stdout.readline(), b"before\n")
            self.cluster.kill("w1")
            self.cluster.restart("w1")
            self.value("raw", "print('after')")
            self.assertRegex(follower.stdout.readline(), b"after\n")
            follower.terminate()

    def test_local_and_remote_deploys_give_one_revision(self):
        folder = self.project("same", "{python: [top]}", {**dict.fromkeys(IGNORE_FILES, "x"), ".skepignore": IGNORE_RULES, "sub/.skepignore": "own\n",
                                                          "sub/node_modules/kept.js": ""})
        (folder / "x9").chmod(0o755)
        (folder / "link").symlink_to("./sub//data/")
        (folder / "sub/absolute").symlink_to(folder / "own")
        local, _ = self.deploy(folder)
        lock = (folder / "requirements.lock").read_text()
        self.mirrors.add_wheel("top", "2.0")
        self.addCleanup((self.mirrors.folder / "simple/top/top-2.0-py3-none-any.whl").unlink)
        self.assertEqual(self.remote(folder, "--rebuild")[0], local)
        self.assertEqual(self.deploy(folder, "--remote")[0], local)
        self.assertEqual((folder / "requirements.lock").read_text(), lock)
        (folder / "requirements.lock").unlink()
        self.assertNotEqual(self.deploy(folder, "--remote")[0], local)
        self.assertIn("top==2.0", (folder / "requirements.lock").read_text())

        code = "import io, sys, tarfile, skep._cli.archive as a\n"
        code += "print(*tarfile.open(fileobj=io.BytesIO(a.Archive(sys.argv[1], True).data.partition(b'\\n')[2])).getnames(), sep='|')"
        sent = subprocess.run([sys.executable, "-c", code, folder], env=self.mac.environ, capture_output=True, text=True, check=True).stdout
        self.assertEqual([name for name in IGNORE_FILES if name in sent.strip().split("|")],
                         ["keep.log", "sub/data/x", "sub/cache/deep/a.bin", "d1.tmp", "x9", "own", "naïve ✓.txt", "notes.lock", "named.env"])

    def test_a_lock_file_of_the_other_architecture_is_not_used(self):
        own, other = "requirements.lock", "requirements.arm64.lock"
        if os.uname().machine == "aarch64":
            own, other = other, own
        text = "# Written by skep deploy.\nmissing==1.0\n"
        folder = self.project("locks", "{python: [base]}", {other: text})
        self.refused(FAILED, folder, "--locked", says=f"{own} is missing")
        self.assertRegex(self.remote(folder)[1], f"warning: {other} is for .*, and is not used; this .* cluster uses {own}")
        self.assertIn("base==1.0", (folder / own).read_text())
        self.assertEqual((folder / other).read_text(), text)

    def test_a_builder_runs_only_one_deploy_of_a_safe_archive(self):
        Api(**self.web).ok("POST", "/actions/builder.prepare", {"name": "skep.deploy"})
        builder = self.enterContext(skep.Client(**self.web)).function("skep.deploy")
        for entry, says in [(("../out", {}), "is not a path inside"), (("/etc/x", {}), "is not a path inside"),
                            (("up", {"type": tarfile.SYMTYPE, "linkname": "../.."}), "points outside"),
                            (("huge", {"size": 1 << 40}), "larger than 256 MiB")]:
            with builder.sandbox() as box:
                done = box.run(["deploy", "."], stdin=b"{}\n" + archive_of(entry))
                self.assertEqual(done.code, USAGE)
                self.assertRegex(done.stderr.decode(), f"the directory was refused: .*{says}")
                self.assertRaises(PermissionError, box.run, ["deploy", "."])
        for head, says in [(b"", "a line of JSON"), (b'{"above": [{"child": ".."}]}\n', "invalid"), (b'{"above": [{"files": {"../x": ""}}]}\n', "invalid")]:
            with builder.sandbox() as box:
                self.assertIn(says, box.run(["deploy", "."], stdin=head).stderr.decode())
        with builder.sandbox() as box:
            self.assertRaises(PermissionError, box.run, ["sh"])
            self.assertRaises(PermissionError, box.write, "/tmp/a", b"")
            self.assertRaises(PermissionError, box.read, "/proc/self/environ")
            self.assertNotIn(b"preload", box.run(["deploy", "--help"], env={"LD_PRELOAD": "/none"}).stderr)
        self.remote(self.project("plain", "{}"), "--build-env=PATH=/none")

    def test_variables_that_come_as_words_leave_the_command_line(self):
        Api(**self.web).ok("POST", "/actions/builder.prepare", {"name": "skep.deploy"})
        secret, name = os.urandom(8).hex(), os.urandom(8).hex()
        archive = subprocess.run(["tar", "-c", "main.py", "skep.yaml"], cwd=self.project(f"f{name}", "{}"), capture_output=True, check=True).stdout
        with skep.Client(**self.web) as client, client.function("skep.deploy").sandbox() as box:
            process = box.start(["deploy", ".", f"--build-env=TOKEN={secret}", f"--function=f{name}", "--build-env=UNSET"])
            process.write(b"{}\n")
            wait_for(lambda: programs_showing(name), "the builder runs")
            self.assertEqual(programs_showing(secret), [])
            process.write(archive, end=True)
            said = b""
            while process.code is None:
                said += process.read()[1]
            self.assertIn(b"--build-env UNSET: the variable is not set", said)

    def test_a_deployer_of_one_function_gets_no_more_by_a_builder(self):
        self.cluster.skep("namespace", "create", "lab")
        self.cluster.skep("role", "create", "deployer", "--may", "function.read,function.deploy")
        one = self.laptop().log_in(self.web, self.token("one", "deployer", "lab/own"))
        self.remote(self.project("own", "{python: [base]}"), "--in", "lab", laptop=one)
        audited = {(row["who"], row["object"]) for row in self.cluster.rows("audit", "list", "--in", "lab")}
        self.assertLessEqual({("user/token.one", f"lab/{name}") for name in ("own", "skep.build", "skep.install")}, audited)
        self.refused(DENIED, self.project("lab/other", "{}"), says="function.deploy", laptop=one)
        self.refused(DENIED, self.project("own", "{}"), says="function.deploy", laptop=one)
        self.refused(DENIED, self.project("lab/own", "{}"), says="function.deploy", laptop=self.laptop().log_in(self.web, self.token("two", "invoker", "lab")))
        process = self.build_waits(one, self.project("lab/own", "{python: [top]}"))
        revision = self.cluster.rows("function", "show", "lab/own")[0]["revision"]
        self.cluster.skep("token", "revoke", "one")
        self.mirrors.gate.set()
        self.assertNotEqual(process.wait(COMMAND_SECONDS), 0)
        self.assertEqual(self.cluster.rows("function", "show", "lab/own")[0]["revision"], revision)

    def test_a_remote_deploy_deletes_what_has_left_its_application(self) -> None:
        for name in "earlier", "renamed":
            _, said = self.remote(self.project(name, "{}", more="application: moving\n"))
        self.assertIn("earlier is deleted: it has left the application moving", said)
        self.assertEqual([row["name"] for row in self.cluster.rows("function", "list") if "application" in row], ["renamed"])

    def test_an_interrupt_ends_the_builder_and_its_installer(self):
        process = self.build_waits(self.mac, self.project("slow", "{python: [top]}"))
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(COMMAND_SECONDS), 130)
        self.fails(FAILED, "function", "show", "slow")
