"""Sandboxes as libraries for Modal use them: names, tags, snapshots, and entry points that nobody polls."""

import asyncio
import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from cluster import ClusterCase, wait_for
from debian_images import write_image

LIBRARY = pathlib.Path(__file__).resolve().parents[3] / "clients/python"
sys.path.insert(0, str(LIBRARY))
import skep  # noqa: E402
from skep.app import cluster as library_cluster, leased  # noqa: E402
from skep.exception import AlreadyExistsError, NotFoundError  # noqa: E402

PROGRAMS = "sh cat head mkdir rm sleep true"
SMALL = {"cpu": 0.05, "manifest": {"isolation": "cell"}}


def ids(boxes) -> list[str]:
    return [box.object_id for box in boxes]


class Sandboxes(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls) -> None:
        folder = pathlib.Path(cls.cluster.folder)
        cls.web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())
        variables = {f"SKEP_{key.upper()}": cls.web[key] for key in ("url", "ca", "token")}
        cls.enterClassContext(mock.patch.dict(os.environ, variables, PYTHONPATH=str(LIBRARY), XDG_CACHE_HOME=str(folder / "cache"),
                                              SKEP_PROGRAM=os.path.join(cls.cluster.programs, "skep")))
        programs = [f"/bin/{name}" for name in PROGRAMS.split()]
        libraries = set(re.findall(r"(/\S+) \(", subprocess.check_output(["ldd", *programs], text=True)))
        subprocess.run(["tar", "-chf", folder / "root.tar", "-C/", *(path[1:] for path in [*programs, *libraries])], check=True)
        cls.cluster.skep("image", "import", "small", write_image(f"{folder}/image", f"{folder}/root.tar", {"srv/old": "old"}))
        cls.cluster.skep("setting", "set", "builder.disk", "256Mi")
        (folder / "context").mkdir()
        (folder / "context/Dockerfile").write_text("FROM small\nENV COLOR=red\n")
        cls.image = skep.Image.from_dockerfile(folder / "context/Dockerfile", context_dir=folder / "context")
        cls.app = skep.App.lookup("Agents", create_if_missing=True)

    def create(self, *words: str, **options) -> skep.Sandbox:
        box = skep.Sandbox.create(*words, **{"app": self.app, "image": self.image, **SMALL, **options})
        self.addCleanup(box.terminate)
        return box

    def elsewhere(self, code: str, **variables: str) -> str:
        """Runs the code in another process."""
        command = [sys.executable, "-B", "-c", f"import skep\nSMALL = {SMALL}\n{code}"]
        return subprocess.run(command, env={**os.environ, **variables}, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def await_end(self, box: skep.Sandbox) -> None:
        """Sends no request to the sandbox."""
        wait_for(lambda: box.id not in [row["invocation"] for row in self.cluster.rows("sandbox", "list")], "the sandbox ends by itself")
        wait_for(lambda: box.id not in [row.get("sandbox") for row in self.cluster.ps()], "its instance ends")

    def test_a_sandbox_ends_with_its_entry_point_and_keeps_the_output(self) -> None:
        short = self.create("sh", "-c", "echo é; echo err >&2; exit 3")
        long = self.create("sh", "-c", "head -c 9M /dev/zero; echo end; echo err >&2")
        self.await_end(short)
        self.await_end(long)
        other = f"box = skep.Sandbox.from_id({short.id!r}); print(repr((box.stdout.read(), box.stderr.read(), box.returncode)))"
        self.assertEqual(self.elsewhere(other), repr(("é\n", "err\n", 3)))
        short.stdin.write_eof()
        short.stdin.drain()
        self.assertEqual((list(short.stdout), short.stderr.read(), short.poll()), (["é\n"], "err\n", 3))
        output = long.stdout.read()
        self.assertEqual((output[-4:], long.stderr.read(), long.returncode), ("end\n", "err\n", 0))
        self.assertTrue(3 << 20 <= len(output) <= 4 << 20, len(output))
        token = self.cluster.skep("token", "create", "reader", "--role", "payload-reader", "--in", "default").stdout.decode().strip()
        asks = f"from skep.app import cluster; print(cluster.request('GET', '/invocations/{long.id}/sandbox')['output_bytes'])"
        self.assertEqual(self.elsewhere(asks, SKEP_TOKEN=token), "0")
        self.cluster.skep("output", "delete", long.id)
        with mock.patch("skep._client.sandbox.explain") as explain:
            released = skep.Sandbox.from_id(long.id)
            self.assertEqual((released.stdout.read(), released.returncode), ("", 0))
        self.assertIn("has not kept the unread output", explain.call_args.args[0])

    def test_a_reader_gets_all_output_of_an_entry_point_that_exits_meanwhile(self) -> None:
        def read(number: int) -> tuple[int, int]:
            box = self.create(image=self.image.cmd(["sh", "-c", f"head -c {number}00000 /dev/zero; exit {number}"]))
            return len(box.stdout.read()), box.returncode

        with ThreadPoolExecutor(4) as pool:
            self.assertEqual(list(pool.map(read, range(8))), [(number * 100000, number) for number in range(8)])

    def test_entry_points_that_exit_together_keep_their_codes_and_output(self) -> None:
        def finish(box: skep.Sandbox) -> tuple[int, int]:
            with contextlib.suppress(skep.Gone):
                box.write("/tmp/go", "")
            self.await_end(box)
            return len(box.stdout.read()), box.returncode

        boxes = [self.create("sh", "-c", f"head -c 3M /dev/zero; until [ -e /tmp/go ]; do sleep 0.05; done; exit {code}") for code in range(8)]
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(list(pool.map(finish, boxes)), [(3 << 20, code) for code in range(8)])

    def test_names_and_tags_select_only_the_callers_sandboxes(self) -> None:
        async def listed(**filters) -> list[str]:
            return [box.object_id async for box in skep.Sandbox.list.aio(**filters)]

        odd = {"a&b=c": "é %+", "empty": ""}
        first = self.create(name="one", tags={"run": "1", **odd}, env={"A": "a"}, workdir="/work")
        second = self.create("cat", tags={"run": "10"})
        undeployed = skep.App("agents-2")
        other = self.create(name="one", tags={"run": "1"}, app=undeployed)
        self.enterContext(skep.function(first._function.name).sandbox())  # A shell is not listed.
        self.assertRaises(AlreadyExistsError, self.create, name="one", cpu=0.06)  # of another function
        second.set_tags({"run": "2"})
        self.assertRaisesRegex(skep.Invalid, "at most 4096", second.set_tags, {"long": "x" * 4096})
        self.assertRaisesRegex(skep.Invalid, "not a string", second.set_tags, {"run": 2})

        leader = self.cluster.leader()
        self.cluster.kill(leader)
        self.cluster.restart(leader)
        wait_for(lambda: [row["state"] for row in self.cluster.rows("sandbox", "list")] == ["running"] * 4, "the node has reported them")
        self.assertEqual(asyncio.run(listed()), ids([other, second, first]))
        self.assertEqual(asyncio.run(listed(app_id=self.app.app_id)), ids([second, first]))
        self.assertEqual(asyncio.run(listed(app_id=undeployed.app_id)), ids([other]))
        for tags, found in (({"run": "1"}, [other, first]), (odd, [first]), ({"run": "2"}, [second]), ({"run": "10"}, []), ({"other": ""}, [])):
            self.assertEqual(ids(skep.Sandbox.list(tags=tags)), ids(found), tags)
        named = "print(skep.Sandbox.from_name('Agents', 'one').exec('sh', '-c', 'echo $A $PWD').stdout.read())"
        self.assertEqual(self.elsewhere(named), "a /work")
        same = next(skep.Sandbox.list(tags={"run": "2"}))
        same.stdin.write("line\n")
        same.stdin.drain()
        self.assertEqual(next(same.stdout), "line\n")

        self.cluster.skep("namespace", "create", "lab")
        token = self.cluster.skep("token", "create", "colleague", "--role", "developer", "--in", "default").stdout.decode().strip()
        for variables in {"SKEP_TOKEN": token}, {"SKEP_NAMESPACE": "lab"}:
            self.assertEqual(self.elsewhere("print(list(skep.Sandbox.list()))", **variables), "[]")
        first.terminate()
        self.assertEqual(first.get_tags(), {"run": "1", **odd})
        self.assertRaisesRegex(skep.exception.ConflictError, "has ended", first.set_tags, {})
        self.assertRaises(NotFoundError, skep.Sandbox.from_name, "Agents", "one")
        self.assertEqual(self.create(name="one").id, skep.Sandbox.from_name("Agents", "one").id)

    def test_a_snapshot_outlasts_its_function_until_it_expires(self) -> None:
        box = self.create(cpu=0.07)
        box.open("/srv/new", "w").write("new")
        self.assertEqual(box.exec("sh", "-c", "sleep 0.2; rm /srv/old", timeout=0).wait(), 0)
        kept, brief = box.snapshot_filesystem(), box.snapshot_filesystem(ttl=1)
        box.terminate()
        leased.end(box._function.name)
        wait_for(lambda: box._function.name not in [row["name"] for row in self.cluster.rows("function", "list")], "its function ends")
        self.cluster.skep("image", "gc")
        later = (f"with skep.Sandbox.create(image=skep.Image.from_id({kept.object_id!r}), **SMALL) as box:\n"
                 "    print(box.run('echo $COLOR /srv/*; cat /srv/*; echo again >/srv/new').stdout, box.snapshot_filesystem().object_id)")
        output, child = self.elsewhere(later).rsplit(" ", 1)
        self.assertEqual(output, repr(b"red /srv/new\nnew"))
        self.assertEqual(self.create(image=skep.Image.from_id(child).cmd(["cat", "/srv/new"])).stdout.read(), "again\n")
        self.assertRaisesRegex(skep.Invalid, "build steps on the snapshot", kept.pip_install, "six")
        deletions = wait_for(lambda: self.cluster.rows("audit", "list", "--action", "saved.delete", "--in", "default"), "the leader deletes a save")
        self.assertEqual([row["object"] for row in deletions], [brief.object_id])
        self.assertRaisesRegex(NotFoundError, "may have expired", self.create, image=brief)
        row = next(row for row in library_cluster.query("saved") if row["name"] == kept.object_id)
        self.assertEqual(row["expires_ms"] - row["saved_ms"], 30 * 24 * 3600 * 1000)
