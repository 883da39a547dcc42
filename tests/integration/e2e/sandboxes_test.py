"""skep shell, skep exec, and the sandboxes of both clients."""

import asyncio
import contextlib
import fcntl
import hashlib
import json
import os
import pathlib
import pty
import select
import shutil
import signal
import struct
import subprocess
import sys
import termios
import unittest
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from cluster import COMMAND_SECONDS, DENIED, FAILED, Cluster, ClusterCase, run, spawn, wait_for
from visits import echoes, serve, tunnel, visit
from web import Api

CLIENTS = pathlib.Path(__file__).resolve().parents[3] / "clients"
sys.path.insert(0, str(CLIENTS / "python"))
import skep  # noqa: E402

SMALL = {"resources": "{cpu: 100m, memory: 128Mi}"}
OPEN = {**SMALL, "isolation": "cell", "sandbox": "{max: 3}"}
COUNTER = """
import os
seen = []
def handle(p):
    if p == "crash":
        os._exit(9)
    seen.append(p)
    return seen
"""
EDITS = """
cp -r /app /tmp/copy; echo >>/tmp/copy/lib/data; touch /tmp/copy/lib/new
echo b >>lib/data; perl -e 'rename "lib", "old" or die $!'; [ $(cat old/data) = ab ]
rm -r old main.py; mkdir lib; [ ! -e lib/data ]
for program in ./true /tmp/true; do cp /bin/true $program; $program; done
"""
FILL = "for file in /app/full /tmp/full /dev/shm/full; do cat /dev/zero >$file; done"
NODE = """
import assert from "node:assert/strict";
import { attach, Client, fn, Gone, Timeout } from "%s";
const box = await fn("tools").sandbox(), large = Buffer.alloc(3 << 20, "ab");
await box.write("/tmp/a/b", large);
assert.deepEqual(await box.read("/tmp/a/b"), large);
const done = await box.run("cat; echo $A >&2; exit 4", { stdin: large, env: { A: "é" } });
assert.deepEqual([done.code, done.stdout, done.stderr.toString()], [4, large, "é\\n"]);
await assert.rejects(box.read("/none"), { code: "ENOENT" });
await assert.rejects(box.run(["sleep", "600"], { timeout: "100ms", check: true }), Timeout);
assert.match((await box.run("tail /dev/zero")).outOfMemory, /128 MiB/);
const cat = await box.start(["cat"]);
await cat.write("one");
assert.equal((await cat.read()).stdout.toString(), "one");
await cat.signal();
assert.equal((await cat.wait()).code, 143);
await (await attach(box.id)).renew("3h");
assert.deepEqual((await fn("tools").sandboxes()).map(({ id, ms }) => [id, ms > 7200000]), [[box.id, true]]);
await box.write("kept", "k");
await box.save("of-node");
const copy = await fn("tools").sandbox({ saved: "of-node" });
assert.deepEqual((await fn("tools").saved()).map(({ name }) => name), ["of-node"]);
await fn("tools").deleteSaved("of-node");
assert.equal((await copy.read("kept")).toString(), "k");
await copy.close();
await assert.rejects(fn("tools").sandbox({ subdirectory: "a" }), /no writable volume/);
await box.close();
await assert.rejects(attach(box.id), Gone);
await assert.rejects(box.run("true"), Gone);
const held = await fn("tools").hold();
assert.deepEqual([await held.call(1), await (await new Client().attachHeld(held.id)).call(2)], [[1], [1, 2]]);
await held.close();
"""
NODE_NOTICE = """
import assert from "node:assert/strict";
import { fn } from "%s";
const told = [], box = await fn("lab/box").sandbox({ key: "k", onNotice: (notice) => told.push(notice.reason) });
await box.run("true");
await box.run("true");
assert.deepEqual(told, [(await box.notice()).reason]);
"""


def deploy_project(cluster: Cluster, name: str, more: dict[str, bytes], **keys: str) -> None:
    """Deploys the files that EDITS changes, as a function whose handler cannot run programs in /tmp."""
    folder = pathlib.Path(cluster.folder, "code", name)
    (folder / "lib").mkdir(parents=True)
    manifest = "".join(f"{key}: {value}\n" for key, value in {"name": name, "command": "[sh, -e]", **keys}.items())
    for path, data in {"skep.yaml": manifest.encode(), "main.py": b"", "lib/data": b"a", **more}.items():
        (folder / path).write_bytes(data)
    cluster.skep("deploy", folder, "--no-trial")


class Terminal:
    """A command on a pseudo-terminal."""

    def __init__(self, command, environ):
        self.master, self.slave = pty.openpty()
        self.resize(31, 97)
        self.modes, self.seen = termios.tcgetattr(self.slave), b""
        self.process = spawn([shutil.which("setsid"), "--ctty", *command], env=environ, stdin=self.slave, stdout=self.slave, stderr=self.slave)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.terminate()
        self.process.wait(COMMAND_SECONDS)
        os.close(self.master)
        os.close(self.slave)

    def resize(self, rows, columns):
        fcntl.ioctl(self.master, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))

    def type(self, keys, shown):
        os.write(self.master, keys.encode())
        while shown.encode() not in self.seen:
            assert select.select([self.master], [], [], COMMAND_SECONDS)[0], f"no {shown!r} in {self.seen!r}"
            self.seen += os.read(self.master, 65536)
        self.seen = self.seen.partition(shown.encode())[2]


class SandboxCase(ClusterCase):
    @classmethod
    def prepare(cls):
        cls.web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())
        cls.client = cls.enterClassContext(skep.Client(**cls.web))
        cls.cluster.deploy_python("tools", COUNTER, **OPEN)
        cls.as_client = {**cls.cluster.environ, **{f"SKEP_{key.upper()}": cls.web[key] for key in ("url", "ca", "token")}}
        cls.tools = cls.client.function("tools")

    def held(self, function=None):
        return [row for row in self.cluster.ps(function) if row.get("sandbox")]

    def tearDown(self):
        wait_for(lambda: not self.held(), "no sandbox is left")


class Sandboxes(SandboxCase):
    AGENTS, GVISOR = 1, True

    def shell_works(self, function):
        with Terminal([os.path.join(self.cluster.programs, "skep"), "shell", function], self.cluster.environ) as t:
            t.type("", f"{function}:")
            t.type("stty size\n", "31 97")
            t.resize(40, 120)
            t.type("until [ \"$(stty size)\" = '40 120' ]; do sleep 0.05; done; echo re''sized\n", "resized")
            t.type("sh -c \"echo sl''eeps; exec sleep 600\"\n", "sleeps")
            t.type("\x03", f"{function}:")
            t.type("echo code $?\n", "code 130")
            t.type("exit 7\n", "exit")
            self.assertEqual(t.process.wait(COMMAND_SECONDS), 7)
            self.assertEqual(termios.tcgetattr(t.slave), t.modes)

    def test_a_shell_has_a_terminal_also_when_the_import_fails(self):
        self.cluster.deploy_python("broken", "import missing\n", **SMALL)
        self.fails(FAILED, "call", "broken", says="missing")
        self.shell_works("broken")

    @unittest.skipIf(not os.path.exists("/usr/bin/runsc"), "no runsc")
    def test_under_gvisor(self):
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", 60)
        self.cluster.deploy_python("strict", COUNTER, **{**OPEN, "isolation": "gvisor", "resources": "{cpu: 500m, memory: 256Mi}"},
                                   volumes="{/v: {shared: strict}}")
        with self.client.function("strict").sandbox(subdirectory="ann") as box:
            box.run("echo >/v/mine; ln -s ../ann /v/up; ! ls /v/up/", check=True)
            self.assertTrue(any(pathlib.Path(self.cluster.data).glob("shared-volumes/*/strict/ann/mine")))
            self.assertIn(b"gVisor", box.run(["dmesg"]).stdout)
            self.assertTrue(box.run("sleep 600 & sleep 600", timeout=0.2).timed_out)
        self.shell_works("strict")

    def test_exec_passes_bytes_and_exit_codes(self):
        data = os.urandom(9 << 20)
        done = self.cluster.skep("exec", "tools", "--", "sh", "-c", "cat; cat main.py >&2; exit 5", input=data, check=False)
        self.assertEqual((done.returncode, done.stderr.decode(), hashlib.sha256(done.stdout).digest()), (5, COUNTER, hashlib.sha256(data).digest()))
        self.fails(127, "exec", "tools", "--", "nothing", says="nothing")
        self.fails(126, "exec", "tools", "--", "./main.py", says="main.py")
        self.fails(FAILED, "exec", "tools", "--timeout", "1s", "--", "sleep", "600", says="the sandbox has ended: its timeout")
        self.assertIn(b"/dev/pts/", self.cluster.skep("exec", "tools", "--tty", "--", "tty").stdout)
        self.assertIn(b"3\r\n", self.cluster.skep("exec", "tools", "--tty", "--", "wc", "-c", input=b"abc").stdout)
        self.cluster.skep("exec", "tools", "--tty", "--", "sh", "-c", "exec sleep 0.3 </dev/null >/dev/null 2>&1")
        self.assertIn(b"42", self.cluster.skep("shell", "tools", "--tty", input=b"echo $((6 * 7))\n").stdout)

    def test_exec_ends_with_its_caller(self):
        for number, code in ((signal.SIGINT, 130), (signal.SIGTERM, 143)):
            with self.cluster.start_skep("exec", "tools", "--", "sh", "-c", "echo up; exec sleep 600", stdout=subprocess.PIPE) as command:
                self.assertEqual(command.stdout.readline(), b"up\n")
                command.send_signal(number)
                self.assertEqual(command.wait(COMMAND_SECONDS), code)

    def test_only_the_manifest_gives_a_handler_terminals(self):
        code = "import os\ndef handle(p):\n    return os.ttyname(os.openpty()[1])\n"
        self.cluster.deploy_python("pty", code, resources="{cpu: 100m, memory: 128Mi, terminal: yes}")
        self.assertIn(b"/dev/pts/0", self.cluster.call("pty"))
        self.cluster.deploy_python("no-pty", code, **SMALL)
        self.fails(FAILED, "call", "no-pty", says="OSError|FileNotFoundError|PermissionError")

    def test_commands_and_files(self):
        data = os.urandom(5 << 20)
        with self.tools.sandbox() as box, self.tools.sandbox() as other:
            box.write("/tmp/a/b", data)
            self.assertTrue(box.read("/tmp/a/b") == box.run("cat", stdin=data).stdout == data)
            self.assertRaises(FileNotFoundError, other.read, "/tmp/a/b")
            self.assertRaises(FileNotFoundError, box.run, ["nothing"])
            self.assertRaises(OSError, box.write, "/etc/passwd", "read-only")
            self.assertEqual(box.run("echo $A; pwd >&2; exit 3", env={"A": "é"}, cwd="/tmp/a"), skep.Completed(3, "é\n".encode(), b"/tmp/a\n"))
            self.assertEqual(box.run(["head", "-c1"], stdin=data).stdout, data[:1])
            self.assertRaisesRegex(skep.Failed, "exited with 1: no", box.run, "echo no >&2; false", check=True)
            cat = box.start(["cat"])
            cat.write("one")
            self.assertEqual(cat.read(), (b"one", b""))
            self.assertRaises(skep.NotEnded, cat.wait, 0.05)
            cat.write("two", end=True)
            self.assertEqual(cat.wait(), skep.Completed(0, b"two", b""))
            self.assertRaises(BrokenPipeError, cat.write, "three")
            for _ in range(2):
                box.write("/tmp/fixed", data, mode=0o444)

    def test_a_sandbox_changes_its_own_copy_of_the_code(self) -> None:
        deploy_project(self.cluster, "project", {}, isolation="cell", sandbox="{max: 3}")
        with self.client.function("project").sandbox() as box:
            box.run(["sh", "-exc", EDITS], check=True)
            self.cluster.skep("exec", "project", "--", "sh", "-exc", EDITS, input=b"")
            self.assertIn(b"'lo'", box.run(["python3", "-Sc", "import socket; print(socket.if_nameindex())"]).stdout)
            self.assertEqual(box.run("touch /a /etc/a /usr/a /opt/skep/a").stderr.count(b"Read-only"), 4)
            self.assertGreater(int(box.run("stat -fc %c /tmp").stdout), 65536)
        self.assertEqual(self.cluster.call("project", "cp -r lib /tmp; printf b >>/tmp/lib/data; cat /tmp/lib/data"), b"ab")
        self.fails(FAILED, "call", "project", "--data", "touch new", says="Read-only")

    def test_a_lack_of_memory_costs_one_command(self) -> None:
        why = "memory limit of 64 MiB reached"
        self.cluster.deploy_python("tight", COUNTER, **{**OPEN, "resources": "{memory: 64Mi}"})
        with self.client.function("tight").sandbox() as box:
            box.write("work", "kept")
            other = box.start("cat; exit 1")
            self.assertEqual(box.run(["tail", "/dev/zero"]), skep.Completed(137, b"", b"", out_of_memory=why))
            self.assertEqual(box.run("kill -9 $$"), skep.Completed(137, b"", b""))
            self.assertEqual(box.run(FILL).stderr.count(b"No space left"), 3)
            self.assertRaisesRegex(OSError, "No space left", box.write, "more", bytes(3 << 20))
            self.assertRaisesRegex(skep.Failed, f"exited with 2 .*{why}", box.run, "tail /dev/zero || exit 2", check=True)
            other.write(end=True)
            self.assertEqual(other.wait(), skep.Completed(1, b"", b""))
            self.assertEqual(box.run("rm full /tmp/full /dev/shm/full && cat work").stdout, b"kept")
        self.fails(137, "exec", "tight", "--", "tail", "/dev/zero", says=why)
        done = run([sys.executable, "-B", "-m", "skep", "exec", "tight", "tail", "/dev/zero"], input=b"",
                   env={**self.cluster.environ, "PYTHONPATH": str(CLIENTS / "python")})
        self.assertEqual((done.returncode, why in done.stderr.decode()), (137, True))

    def test_the_runner_is_spared_only_while_commands_run(self) -> None:
        with self.tools.sandbox() as box:
            for _ in range(2):
                cat = box.start(["cat", "-", "/proc/self/oom_score_adj"])
                runner = int(box.read("/proc/self/oom_score_adj"))
                cat.write(end=True)
                command = int(cat.wait().stdout)
                self.assertLess(runner, command)
                self.assertEqual(int(box.read("/proc/self/oom_score_adj")), command)

    def test_the_runner_keeps_its_descriptors_to_itself(self) -> None:
        with self.tools.sandbox() as box:
            self.assertEqual(box.run(["ls", "/proc/self/fd"]).stdout.split(), [b"0", b"1", b"2", b"3"])
            self.assertNotEqual(box.run("ls /proc/1/fd/5/").code, 0)
            self.assertRaises(OSError, box.run, "true", cwd="/proc/self/fd/5/1")
            pid = int(box.start("echo $$; read line").read()[0])
            self.assertRaisesRegex(OSError, "Read-only|Permission denied", box.write, f"/proc/self/fd/5/{pid}/oom_score_adj", "1")

    def test_old_output_does_not_fill_the_memory(self):
        with self.tools.sandbox() as box:
            for _ in range(130):
                self.assertEqual(len(box.run("head -c 1100000 /dev/zero").stdout), 1100000)

    def test_a_timeout_kills_the_process_group(self):
        with self.tools.sandbox() as box:
            done = box.run("sleep 600 & echo $!; wait", timeout=2)
            self.assertEqual((done.code, done.timed_out), (137, True))
            wait_for(lambda: box.run(["test", "-e", f"/proc/{int(done.stdout)}"]).code, "the child has ended")

    def test_a_link_opens_one_port_and_never_reaches_the_server(self) -> None:
        with self.tools.sandbox() as box:
            serve(box)
            box.write("moved/index.html", "found")
            self.assertRegex(box.url(8000), r"^http://127\.0\.0\.1:")
            with urllib.request.urlopen(box.url(8000, "/moved"), timeout=COMMAND_SECONDS) as response:
                self.assertEqual(response.read(), b"found")
            answer = visit(box.url(8000), b"", Origin="http://127.0.0.1:1", Cookie="of_another_server=1")
            self.assertEqual((answer.json.get("cookie"), answer.headers["set-cookie"], answer.headers["cache-control"]), (None, None, "no-store"))
            url, body = visit(box.url(8000, "/a?b=c"), Sec_Fetch_Mode="navigate").headers["location"], os.urandom(300000)
            origin, link = url.partition("/a?")[0], url.rpartition("=")[2]
            answer = visit(url, body, Origin=origin, Referer=url, Cookie=f"skep-link={link}; own=1", Authorization=f"Bearer {self.web['token']}")
            self.assertNotIn(b"skep", answer.body)
            self.assertEqual([answer.json[key] for key in ("path", "host", "origin", "cookie", "md5")],
                             ["/a?b=c", "localhost:8000", "http://localhost:8000", "own=1", hashlib.md5(body).hexdigest()])
            self.assertEqual([answer.headers.get_all(name) for name in ("set-cookie", "location", "clear-site-data")], [["own=1"], ["/next"], None])
            self.assertEqual(visit(url, Sec_Fetch_Mode="navigate").headers["location"], f"{origin}/a?b=c")
            self.assertEqual([visit(f"{origin}/", Cookie=f"skep-link={link}", Sec_Fetch_Site=site).status for site in ("same-origin", "same-site")], [200, 403])
            for wrong in (f"{origin}/", url.replace("8000-", "8001-"), url.replace("8000-", "8001-", 1), url.replace(link, link.replace(".", ".1", 1))):
                self.assertEqual(visit(wrong).status, 403, wrong)
            self.assertIn(b"nothing listens on port 8001", visit(box.url(8001)).body)
            self.assertRaisesRegex(skep.Invalid, "65535", box.url, 65536)
            self.assertRaisesRegex(skep.Invalid, "24h", box.url, 8000, expires="25h")
            with tunnel(box.url(8000, forward=True)) as sock:
                self.assertTrue(echoes(sock))
        self.assertEqual(visit(url).status, 403)

    def test_asyncio(self):
        async def main():
            async with await self.tools.asandbox() as box:
                with self.assertRaises(TimeoutError):
                    await asyncio.wait_for(box.arun(["yes"]), 0.5)
                return await asyncio.gather(*(box.arun(["echo", str(n)]) for n in range(60)))

        self.assertEqual([int(done.stdout) for done in asyncio.run(main())], list(range(60)))

    @unittest.skipIf(shutil.which("node") is None, "no node")
    def test_node(self):
        done = run(["node", "--input-type=module"], input=(NODE % (CLIENTS / "node/skep.mjs")).encode(), env=self.cluster.environ)
        self.assertEqual(done.returncode, 0, done.stderr.decode())

    def test_a_held_handler_is_restored_and_serves_nobody_else(self):
        self.cluster.deploy_python("notebook", COUNTER, **OPEN, snapshot="memory")
        wait_for(lambda: any(row["state"] == "offered" for row in self.cluster.rows("snapshot", "list", "notebook")), "a snapshot", 90)
        notebook = self.client.function("notebook")
        with notebook.hold(key="mine") as first, notebook.hold() as second:
            self.assertEqual([first.call(1), second.call(2), notebook.call(3), first.call(4)], [[1], [2], [3], [1, 4]])
            self.assertLessEqual({row["origin"] for row in self.held("notebook")}, {"restored", "standby"})
            again = notebook.hold(key="mine")
            self.assertEqual((again.existing, again.call(5)), (True, [1, 4, 5]))
            self.assertRaises(skep.Crashed, second.call, "crash")
            self.assertRaisesRegex(skep.Gone, "the sandbox has ended", second.call, 6)
        with notebook.hold(key="mine") as new:
            self.assertEqual(new.call(7), [7])

    def test_a_handler_that_cannot_start_says_why(self):
        self.cluster.deploy_python("faulty", "import missing\n", **OPEN)
        self.assertRaisesRegex(skep.Error, "could not start.*missing", self.client.function("faulty").hold)

    def test_limits(self):
        self.cluster.deploy_python("brief", COUNTER, **{**OPEN, "sandbox": "{max: 2, idle: 5s}"})
        brief = self.client.function("brief")
        with contextlib.ExitStack() as stack:
            (busy := stack.enter_context(brief.sandbox())).start(["cat"])
            cat = (idle := stack.enter_context(brief.sandbox())).start(["cat"])
            impatient = stack.enter_context(skep.Client(**self.web, patience=0))
            self.assertRaisesRegex(skep.Busy, "sandbox.max", impatient.function("brief").sandbox)
            self.assertIn(b"sandboxes and shells: 2 open", self.cluster.skep("why", "brief").stdout)
            cat.write(end=True)
            wait_for(lambda: len(self.held("brief")) == 1, "the idle sandbox has ended")
            self.assertRaisesRegex(skep.Gone, "idle for 5s", idle.run, "true")
            self.assertEqual(busy.run("true").code, 0)

    def test_a_sandbox_outlasts_a_deploy_and_delays_a_drain(self):
        self.cluster.deploy_python("moving", COUNTER, **OPEN, env="{V: one}")
        moving = self.client.function("moving")
        with moving.sandbox() as old:
            self.cluster.deploy_python("moving", COUNTER, **OPEN, env="{V: two}")
            with moving.sandbox() as new:
                self.assertEqual([box.run("echo $V").stdout for box in (old, new)], [b"one\n", b"two\n"])
            self.fails(FAILED, "function", "delete", "moving", "--yes", says="sandbox")
            self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
            self.cluster.skep("node", "drain", "n1")
            wait_for(lambda: len(self.cluster.ps()) == 1, "the other instances have left")
            self.assertEqual(old.run("true").code, 0)

    def setting(self, key, value):
        self.addCleanup(self.cluster.skep, "setting", "set", key, "")
        self.cluster.skep("setting", "set", key, value)

    def test_owners_are_told_before_a_quota_ends_their_instances(self):
        cluster, why, told = self.cluster, "its namespace exceeds its quota", []
        cluster.skep("namespace", "create", "lab")
        cluster.deploy_python("lab/box", COUNTER, **OPEN)
        self.setting("work.hold", "shells and sandboxes start all the same")
        box = self.enterContext(self.client.function("lab/box").sandbox(key="k"))
        programs = [os.path.join(cluster.programs, "skep")], [sys.executable, "-B", "-m", "skep"]
        environ = {**cluster.environ, "PYTHONPATH": str(CLIENTS / "python")}
        shells = [self.enterContext(Terminal([*program, "shell", "lab/box"], environ)) for program in programs]
        for shell in shells:
            shell.type("", "$ ")
        self.assertIsNone(box.notice())

        self.setting("namespace.lab.cpu", "50m")
        for shell in shells:
            shell.type("", "\r\nskep: your instance of lab/box may end in ")
            shell.type("", why)
        self.assertEqual(box.notice().reason, why)
        self.assertRegex(cluster.skep("ps").stdout.decode(), rf"\ds +{why}")
        with self.assertLogs("skep") as logs:
            box.run("true")
        self.assertIn(why, logs.output[0])
        done = run([shutil.which("node"), "--input-type=module", "-e", NODE_NOTICE % (CLIENTS / "node/skep.mjs")], env=cluster.environ)
        self.assertEqual(done.returncode, 0, done.stderr)

        box.on_notice = told.append
        self.setting("namespace.lab.cpu", "100m")  # The oldest instance fits again.
        wait_for(lambda: box.run("true") and None in told, "the notice is withdrawn")
        self.setting("placement.reclaim_after", "1s")
        self.setting("namespace.lab.cpu", "50m")
        self.assertRaisesRegex(skep.Gone, why, box.run, "sleep 600")
        self.assertRaisesRegex(skep.Gone, why, box.notice)
        for shell in shells:
            shell.type("", "the sandbox has ended")
            shell.type("", why)

    def test_a_sandbox_is_renewed_listed_and_attached(self) -> None:
        with self.tools.sandbox(key="mine", timeout="10m") as box:
            self.assertEqual(self.tools.sandbox(key="mine", timeout="5h").id, box.id)
            self.assertEqual([(each.id, each.key, each.seconds > 7200) for each in self.tools.sandboxes()], [(box.id, "mine", True)])
            self.cluster.skep("sandbox", "renew", box.id, "--timeout", "1h")
            self.assertEqual([row["left_ms"] <= 3600000 for row in self.cluster.rows("sandbox", "list")], [True])
            for word in "ab":
                self.cluster.skep("exec", box.id, "--", "sh", "-c", f"echo {word} >>visits", env=self.as_client)
            with spawn([os.path.join(self.cluster.programs, "skep"), "exec", box.id, "--", "sh", "-c", "echo $$; exec sleep 600"], env=self.as_client,
                       stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as visitor:
                pid = int(visitor.stdout.readline())
                visitor.terminate()
            wait_for(lambda: box.run(f"grep -q sleeping /proc/{pid}/status").code != 0, "only the visitor's command ends")
            self.fails(FAILED, "exec", box.id, "--", "true", says="not a sandbox of yours")
            self.assertEqual(asyncio.run(self.client.aattach(box.id)).read("visits"), b"a\nb\n")
            self.assertRaisesRegex(skep.Invalid, "use attach", self.client.attach_held, box.id)
            box.renew("1ms")
            wait_for(lambda: not self.tools.sandboxes(), "its end")
        self.assertRaisesRegex(skep.Gone, "its timeout has passed", self.client.attach, box.id)
        self.assertRaises(skep.Gone, box.renew)
        self.fails(FAILED, "exec", box.id, "--", "true", says="the sandbox has ended", env=self.as_client)

    def test_exec_saves_only_after_a_success(self) -> None:
        self.cluster.skep("exec", "tools", "--save-as", "work", "--", "touch", "kept", env=self.as_client)
        self.fails(7, "exec", "tools", "--saved", "work", "--save-as", "no", "--", "sh", "-c", "rm -v kept >&2 && exit 7", says="kept", env=self.as_client)
        self.assertEqual([saved.name for saved in self.tools.saved()], ["work"])
        self.tools.delete_saved("work")
        self.assertRaises(skep.Gone, self.tools.delete_saved, "work")
        self.assertRaisesRegex(skep.Invalid, "work", self.tools.sandbox, saved="work")

    def test_a_sandbox_sees_only_its_subdirectory(self) -> None:
        deploy_project(self.cluster, "desk", {}, **OPEN, volumes="{/v: {shared: desks, subdirectory: required}, /own: {shared: homes, subdirectory: owner}}")
        desk = self.client.function("desk")
        token = self.cluster.skep("token", "create", "guest", "--role", "invoker", "--in", "default").stdout.decode().strip()
        self.assertRaisesRegex(skep.Invalid, "must name its subdirectory", desk.sandbox)
        with desk.sandbox(subdirectory="ann") as ann, desk.sandbox(subdirectory="bob") as bob, skep.Client(**{**self.web, "token": token}) as guest:
            ann.run("touch /v/a /own/b", check=True)
            self.assertEqual(bob.run("ln -s ../ann /v/up; find /v /v/up/ /v/../ann /own -type f").stdout, b"")
            self.assertRaises(skep.Denied, guest.attach, ann.id)
            self.assertEqual(guest.function("desk").sandboxes(), [])
            with guest.function("desk").hold(subdirectory="ann") as held:
                self.assertEqual(held.call(b"find /v /own -type f"), b"/v/a\n")
                held.call(b"touch /own/private")
        for verb, found in (("rotate",), b"private\n"), (("create", "--role", "invoker"), b""):
            token = self.cluster.skep("token", *verb, "guest", "--in", "default").stdout.decode().strip()
            with skep.Client(**{**self.web, "token": token}) as guest, guest.function("desk").sandbox(subdirectory="ann") as box:
                self.assertEqual(box.run("ls /own", check=True).stdout, found)
            self.cluster.skep("token", "revoke", "guest", "--in", "default")
        self.assertRaises(skep.Invalid, self.tools.sandbox, subdirectory="")
        self.assertEqual(self.cluster.call("desk", "test ! -e /v; test ! -e /own"), b"")
        next(pathlib.Path(self.cluster.data).glob("shared-volumes/*/desks")).joinpath("link").symlink_to("ann")
        self.fails(FAILED, "exec", "desk", "--subdirectory", "link", "--", "true", says="could not start")

    def test_who_may(self):
        cluster = self.cluster
        cluster.skep("namespace", "create", "shop")
        cluster.deploy_python("shop/closed", COUNTER, **SMALL)
        cluster.deploy_python("shop/open", COUNTER, **OPEN)
        tokens = [cluster.skep("token", "create", name, "--role", "invoker", "--in", "shop").stdout.decode().strip() for name in ("ann", "bob")]
        api = Api(**self.web)
        with skep.Client(**{**self.web, "token": tokens[0]}) as ann, ann.function("shop/open").hold() as held:
            self.assertRaisesRegex(skep.Denied, "function.deploy", ann.function("shop/closed").sandbox)
            self.assertRaises(skep.Denied, ann.function("tools").sandbox)
            path = f"/api/v1/namespaces/shop/functions/open/sandboxes/call?sandbox={held.id}&instance={held.instance}"
            self.assertEqual([api.ask("POST", path, 1, token=token).status for token in (*tokens, None)], [200, 404, 404])
            records = cluster.rows("audit", "list", "--in", "shop", "--action", "sandbox.create")
            self.assertIn((held.id, "OK"), [(row["object"], row["code"]) for row in records])
        cluster.skep("namespace", "create", "clinic", "--owner", "dana")
        cluster.deploy_python("clinic/f", COUNTER, **OPEN)
        cluster.skep("namespace", "set", "clinic", "--private", "yes")
        self.fails(DENIED, "exec", "clinic/f", "--", "true", says="namespace clinic is private")


class Failures(SandboxCase):
    SCHEDULERS, AGENTS = 3, 1

    def kill_in_turn(self, between):
        between()
        for name in (self.cluster.leader(), "w1", "n1"):
            self.cluster.kill(name)
            self.cluster.restart(name)
            between()

    def test_no_byte_is_lost_or_repeated(self):
        """Input and output flow all the time, by both clients' paths: the CLI's link and the gateway."""
        lines = (b"%d\n" % n * 10 for n in range(1 << 60))
        with (self.tools.sandbox() as box, ThreadPoolExecutor() as threads, contextlib.ExitStack() as stack,
              spawn([os.path.join(self.cluster.programs, "skep"), "exec", "tools", "--", "cat"], env=self.cluster.environ, bufsize=0,
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE) as command):
            cat, sent, received, ended = box.start(["cat"]), bytearray(), (bytearray(), bytearray()), []
            stack.callback(ended.append, True)

            def write():
                try:
                    while not ended:
                        part = b"".join(next(lines) for _ in range(100))
                        command.stdin.write(part)
                        cat.write(part)
                        sent.extend(part)
                finally:
                    command.stdin.close()
                    cat.write(end=True)

            def read(into, once):
                while part := once():
                    into.extend(part)

            def flows():
                sizes = [len(part) for part in received]
                wait_for(lambda: any(task.done() for task in tasks) or all(len(part) > size + 200000 for part, size in zip(received, sizes)), "more output", 90)

            tasks = [threads.submit(write), threads.submit(read, received[0], lambda: cat.read()[0]),
                     threads.submit(read, received[1], lambda: command.stdout.read(65536))]
            try:
                self.kill_in_turn(flows)
            finally:
                stack.close()
            self.assertEqual([task.result(COMMAND_SECONDS) for task in tasks], [None] * 3)
            self.assertEqual((command.wait(COMMAND_SECONDS), cat.code), (0, 0))
            self.assertTrue(received[0] == received[1] == sent, [len(part) for part in (*received, sent)])

    def test_a_new_leader_ends_a_sandbox_and_a_shell_with_their_token(self):
        cluster = self.cluster
        create = ("token", "create", "leaked", "--role", "developer", "--in", "default")
        token = cluster.skep(*create).stdout.decode().strip()
        environ = {**cluster.environ, "SKEP_URL": self.web["url"], "SKEP_CA": self.web["ca"], "SKEP_TOKEN": token}
        with (skep.Client(**{**self.web, "token": token}) as former, self.tools.sandbox() as other,
              spawn([os.path.join(cluster.programs, "skep"), "exec", "tools", "--", "sh", "-c", "echo; sleep 600"], env=environ,
                    stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as shell):
            box = former.function("tools").sandbox(key="session")
            box.write("/tmp/former", "x")
            self.assertEqual(shell.stdout.readline(), b"\n")
            cluster.transfer(cluster.followers()[0])
            cluster.skep("token", "revoke", "leaked")
            token = cluster.skep(*create).stdout.decode().strip()
            self.assertEqual(shell.wait(COMMAND_SECONDS), DENIED)
            self.assertRegex(shell.stderr.read().decode(), "the sandbox ends, because .*revoked")
            wait_for(lambda: len(self.held("tools")) == 1, "only the other user's instance is left")
            self.assertIn(b"its owner's access has ended", cluster.skep("invocation", "show", box.id).stdout)
            with skep.Client(**{**self.web, "token": token}) as successor, successor.function("tools").sandbox(key="session") as fresh:
                self.assertRaises(FileNotFoundError, fresh.read, "/tmp/former")
            self.assertEqual(other.run("true").code, 0)

    def test_who_waits_across_a_leader_change_gets_a_sandbox(self):
        self.cluster.skep("node", "cordon", "n1")
        with (ThreadPoolExecutor() as threads, self.cluster.start_skep("exec", "tools", "--", "true") as command,
              spawn(["node", "--input-type=module"], stdin=subprocess.PIPE, env=self.cluster.environ) as node):
            node.stdin.write(f'import {{ fn }} from "{CLIENTS}/node/skep.mjs"; await (await fn("tools").sandbox()).close();'.encode())
            node.stdin.close()
            waiting = threads.submit(self.tools.sandbox)
            try:
                wait_for(lambda: b"3 waiting" in self.cluster.skep("why", "tools").stdout, "all wait")
                self.cluster.transfer(self.cluster.followers()[0])
            finally:
                self.cluster.skep("node", "uncordon", "n1")
            waiting.result(COMMAND_SECONDS).close()
            self.assertEqual((command.wait(COMMAND_SECONDS), node.wait(COMMAND_SECONDS)), (0, 0))

    def test_a_lost_sandbox_is_not_replaced(self):
        with self.tools.sandbox() as box:
            wait_for(pathlib.Path(self.cluster.data, "n1/data/instances", box.instance, "cell.pid").exists, "the cell has written its file")
            os.kill(self.cluster.cell_pid("n1", box.instance), signal.SIGKILL)
            self.assertRaisesRegex(skep.Gone, "the sandbox has ended", box.run, "true")
