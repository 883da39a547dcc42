"""Volume, Dict and Sandbox of the Python library, from a client and inside a function."""

import asyncio
import io
import json
import os
import pathlib
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from cluster import DENIED, FAILED, ClusterCase, wait_for

LIBRARY = pathlib.Path(__file__).resolve().parents[3] / "clients/python"
sys.path.insert(0, str(LIBRARY))
import skep  # noqa: E402
from skep.app import cluster as library_cluster, dictionary, volume_command, volume_files, volume_sandbox  # noqa: E402
from skep.stream_type import StreamType  # noqa: E402

# Functions and sandboxes use the node's root, since building a base image needs a package registry.
NODE_ROOT = "import skep.app.cluster; skep.app.cluster.offers()['writable_root'] = False"
PROGRAM = f"""
import io
import skep
app = skep.App("store")
notes, seen = skep.Volume.from_name("notes", create_if_missing=True), skep.Dict.from_name("seen", create_if_missing=True)

@app.function(volumes={{"/notes": notes}})
def work(given):
    given["answer"] = seen.pop((1.0, frozenset("abc"))), [entry.path for entry in notes.listdir("/")], open("/notes/a").read()
    try:
        skep.Sandbox.create()
    except skep.Invalid as error:
        return str(error)

if __name__ == "__main__":
    {NODE_ROOT}
    seen[1, frozenset("cba")] = b"value"
    with notes.batch_upload() as batch:
        batch.put_file(io.BytesIO(b"text"), "a")
    with app.run(), skep.Dict.ephemeral() as given:
        assert "inside a function" in work.remote(given)
        assert given["answer"] == (b"value", ["a"], "text"), given["answer"]
"""
TYPO_PROGRAM = f"""
import skep
app = skep.App("typo")

@app.function(volumes={{"/a": skep.Volume.from_name("%s").read_only(), "/b": skep.Volume.from_name("new", create_if_missing=True)}})
def work(): pass

if __name__ == "__main__":
    {NODE_ROOT}
    with app.run():
        work.remote()
"""
OTHER_USER = 2147352576 + 501  # how a volume stores the user 501 of a writable root


def ending(box):
    outcome = library_cluster.request("GET", f"/invocations/{box.id}/sandbox")
    return outcome.get("ended_by"), outcome.get("exit_code")


class Store(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())
        variables = {f"SKEP_{key.upper()}": web[key] for key in ("url", "ca", "token")}
        cls.enterClassContext(mock.patch.dict(os.environ, variables, PYTHONPATH=str(LIBRARY), XDG_CACHE_HOME=os.path.join(cls.cluster.folder, "cache"),
                                              SKEP_ALLOW_SHARED_KERNEL="1"))
        library_cluster.offers()["writable_root"] = False
        cls.addClassCleanup(volume_sandbox._close_all)

    def test_a_client_changes_the_files_of_a_volume(self):
        large = os.urandom(volume_files.PIECE_BYTES + 1)
        with skep.Volume.ephemeral() as volume:
            with volume.batch_upload() as batch:
                batch.put_file(io.BytesIO(large), "/d/large")
                batch.put_file(io.BytesIO(), "d/e/empty")
                batch.put_directory(LIBRARY / "skep/app", "code")
            self.assertTrue(b"".join(volume.read_file("d/large")) == large)
            self.assertIn("code/volume.py", [entry.path for entry in volume.listdir("code")])
            with self.assertRaisesRegex(FileExistsError, "force=True.*d/large"), volume.batch_upload() as batch:
                batch.put_file(io.BytesIO(b"new"), "d/large")
            volume.copy_files(["d/e"], "copy", recursive=True)
            volume.remove_file("code", recursive=True)
            volume.remove_file("d/e/empty")
            self.assertEqual([(entry.path, entry.type.name) for entry in volume.iterdir("/")],
                             [("copy", "DIRECTORY"), ("copy/empty", "FILE"), ("d", "DIRECTORY"), ("d/e", "DIRECTORY"), ("d/large", "FILE")])
            self.assertRaises(FileNotFoundError, list, volume.read_file("none"))
            self.assertRaises(skep.exception.NotFoundError, volume.listdir, "none")
            self.assertRaisesRegex(skep.Invalid, "not a path in the volume", volume.listdir, "d/../../etc")
            self.assertRaisesRegex(skep.Invalid, "read-only", volume.read_only().remove_file, "d/large")
        self.assertEqual(list(pathlib.Path(self.cluster.data).glob(f"shared-volumes/*/{volume.name}")), [])

    def test_a_client_reads_and_deletes_the_files_of_other_users(self):
        volume = skep.Volume.from_name("unpacked", create_if_missing=True).hydrate()
        [top] = pathlib.Path(self.cluster.data).glob("shared-volumes/default.*/unpacked")
        (top / "private").mkdir(0o750)
        (top / "private/file").write_text("text")
        for path in (top / "private", top / "private/file"):
            os.chown(path, OTHER_USER, OTHER_USER)
        self.assertEqual([entry.path for entry in volume.listdir("private")], ["private/file"])
        volume.remove_file("private", recursive=True)
        self.assertEqual(volume.listdir("/"), [])

    def test_a_misspelled_volume_is_refused_and_not_created(self) -> None:
        def run(volume: str) -> subprocess.CompletedProcess[str]:
            program = pathlib.Path(self.cluster.folder, "typo/typo.py")
            program.parent.mkdir(exist_ok=True)
            program.write_text(TYPO_PROGRAM % volume)
            return subprocess.run([sys.executable, "-B", program], check=False, capture_output=True, text=True)

        def upload() -> None:
            with skep.Volume.from_name("typo").batch_upload() as batch:
                batch.put_file(io.BytesIO(), "a")

        typo = skep.Volume.from_name("typo")
        for use in (typo.hydrate, lambda: typo.listdir("/"), upload, lambda: skep.Sandbox.create(volumes={"/a": typo})):
            self.assertRaisesRegex(skep.exception.NotFoundError, "there is no volume typo.*create_if_missing=True", use)
        self.assertIn("typo.py:5: there is no volume typo", run("typo").stderr)
        self.assertEqual(list(pathlib.Path(self.cluster.data).glob("shared-volumes/*/typo")), [])

        skep.Volume.from_name("empty", create_if_missing=True).hydrate()
        done = run("empty")
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_an_invoker_cannot_use_the_tools_for_volumes_and_dicts(self):
        def tools(prefix):
            return [row["name"] for row in self.cluster.rows("function", "list") if row["name"].startswith(prefix)]

        cluster = self.cluster
        token = cluster.skep("token", "create", "ivy", "--role", "invoker").stdout.decode().strip()
        invoker = {**cluster.environ, **{name: os.environ[name] for name in ("SKEP_URL", "SKEP_CA")}, "SKEP_TOKEN": token}
        skep.Dict.from_name("guarded", create_if_missing=True)["key"] = "marker"
        skep.Volume.from_name("guarded", create_if_missing=True).listdir("/")
        self.assertGreaterEqual(len(tools("skep-files")), 2)
        for name in tools("skep-files"):
            self.assertEqual(cluster.call(name, "op=read\npath=/", env=invoker), b"")
            self.fails(DENIED, "exec", name, "--", "true", env=invoker, says="function.deploy")

        command = [f"{cluster.programs}/skep", "volume", "put", "guarded", "-", "/file"]
        with subprocess.Popen(command, env=cluster.environ, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as copy:
            (name,) = wait_for(lambda: tools("skep-vol"), "the function of the copy")
            request = json.dumps({"key": "", "op": "list", "path": "/volumes/guarded"})
            self.fails(FAILED, "call", name, "--data", request, env=invoker, says="only skep volume can call")
            self.fails(DENIED, "exec", name, "--", "true", env=invoker, says="function.deploy")
        self.assertEqual(copy.returncode, 0)

    def test_only_one_caller_claims_or_pops_a_key(self):
        async def claim(made):
            return await asyncio.gather(*(made.put.aio("claim", n, skip_if_exists=True) for n in range(5))), [item async for item in made.items.aio()]

        made = skep.Dict.from_name("Claims", create_if_missing=True)
        won, items = asyncio.run(claim(made))
        self.assertEqual((won.count(True), items), (1, [("claim", won.index(True))]))
        with ThreadPoolExecutor(5) as pool:
            self.assertEqual(list(pool.map(lambda _: made.pop("claim", None), range(5))).count(None), 4)
        made.update({1: None}, b={2})
        self.assertEqual((made.len(), set(made.keys()), True in made, made["b"], made.get("c", 3)), (2, {1, "b"}, True, {2}, 3))
        made["large"] = large = os.urandom(4 << 20)  # more than one read returns
        self.assertEqual((made["large"] == large, "none" in made), (True, False))
        made.clear()
        self.assertRaises(KeyError, made.pop, "b")

    def test_one_process_serves_many_entries_and_is_replaced_when_it_has_ended(self):
        made = skep.Dict.from_name("resident", create_if_missing=True).hydrate()
        sandbox = volume_sandbox.of(dictionary.VOLUME)
        first_pid = int(sandbox._box.run("echo $$").stdout)
        for number in range(40):
            made["key"] = number
        self.assertLess(int(sandbox._box.run("echo $$").stdout) - first_pid, 10)
        for _, tool in sandbox._idle_tools:  # They end as they do when they are idle.
            tool._process.write(end=True)
        self.assertEqual((made.pop("key"), made.len()), (39, 0))

    def test_a_change_is_made_although_the_last_sandbox_has_ended(self):
        def end_sandbox():
            box = volume_sandbox.of(dictionary.VOLUME)._box
            self.cluster.skep("cancel", box.id)

        made, large = skep.Dict.from_name("interrupted", create_if_missing=True).hydrate(), os.urandom(1 << 20)
        end_sandbox()
        self.assertTrue(made.put("key", large, skip_if_exists=True))
        end_sandbox()
        self.assertTrue(made.pop("key") == large)

    def test_a_change_that_may_have_been_made_is_not_repeated(self):
        made = skep.Dict.from_name("doubted", create_if_missing=True)
        for owner, method, loss in ((skep.Sandbox, "_send", skep.Canceled), (skep.Client, "_once", skep.Unknown)):
            made["key"] = 1
            box, real, lost = volume_sandbox.of(dictionary.VOLUME)._box, getattr(owner, method), []

            async def lose_first_answer(*args):
                answer = await real(*args)
                if lost:
                    return answer
                lost.append(self.cluster.skep("cancel", box.id))
                raise loss("the sandbox ends before its answer arrives")

            with self.subTest(method), mock.patch.object(owner, method, lose_first_answer):
                self.assertRaises(skep.Gone, made.pop, "key", None)

    def test_the_library_and_the_program_skep_see_the_same_files(self):
        self.cluster.skep("volume", "put", "both", "-", "/from skep", input=b"one")
        with volume_command.access("put", "both") as volume:
            volume_command.make_directories(volume, ["empty"])
            with volume.batch_upload() as batch:
                batch.put_file(io.BytesIO(b"two"), "from python", mode=0o755)
            self.assertEqual(b"".join(volume.read_file("from skep")), b"one")
            self.assertTrue(volume_command.describe(volume, "from python")["executable"])
        self.assertEqual([row["name"] for row in self.cluster.rows("volume", "ls", "both")], ["empty", "from python", "from skep"])
        self.assertEqual(self.cluster.skep("volume", "get", "both", "/from python", "-").stdout, b"two")
        volume_command.delete_volume("both")
        with self.assertRaises(FileNotFoundError), volume_command.access("ls", "both"):
            pass
        self.assertNotIn("both", [entry["name"] for entry in volume_command.list_volumes()])

    def test_one_class_serves_created_and_attached_sandboxes(self):
        with skep.Sandbox.create(workdir="/tmp/site", env={"PORT": "8000"}) as box:
            self.assertIs(type(box), type(skep.attach(box.object_id)))
            self.assertIs(type(box), skep.Sandbox)
            box.write("index.html", "hello")
            box.start("python3 -u -m http.server $PORT", drop=True).read()
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(box.url(8000)) as page:
                self.assertEqual(page.read(), b"hello")
            box.write("/app/kept", "saved")
            box.save("draft")
            self.assertEqual(skep.attach(box.id).exec("cat", "/app/kept").stdout.read(), "saved")
        self.assertEqual(box.poll(), 137)
        with skep.Sandbox.create(saved="draft") as box:
            self.assertEqual(box.read("/app/kept"), b"saved")

    def test_a_function_and_its_client_see_the_same_entries_and_files(self):
        program = pathlib.Path(self.cluster.folder, "program/store.py")
        program.parent.mkdir()
        program.write_text(PROGRAM)
        subprocess.run([sys.executable, "-B", program], check=True)

    def test_a_sandbox_runs_commands_and_keeps_files(self):
        async def both_streams(box):
            process = await box.exec.aio("sh", "-c", "echo out; echo err >&2; exit 3")
            return await asyncio.gather(process.stdout.read.aio(), process.stderr.read.aio(), process.wait.aio())

        box = skep.Sandbox.create(workdir="/tmp/project", env={"A": "a"}, secrets=[skep.Secret.from_dict({"B": "b"})])
        self.addCleanup(box.terminate)
        self.assertEqual(asyncio.run(both_streams(box)), ["out\n", "err\n", 3])
        cat, large = box.exec("cat", text=False), os.urandom(10 << 20)  # more than the sandbox buffers
        cat.stdin.write(large)
        cat.stdin.write_eof()
        cat.stdin.drain()
        self.assertTrue(cat.stdout.read() == large)
        self.assertEqual(box.exec("sleep", "600", timeout=0.1, stdout=StreamType.DEVNULL).wait(), -1)
        for mode in "wa":
            with box.open("d/file", mode) as file:
                file.write(f"{mode}\n")
        same = skep.Sandbox.from_id(box.object_id)
        self.assertEqual(list(same.exec("sh", "-c", "cat d/file; printf $A$B$C", env={"C": "é"}, bufsize=1).stdout), ["w\n", "a\n", "abé"])
        self.assertEqual((same.ls("d"), same.filesystem.stat("/tmp/project/d/file").size), (["file"], 4))
        same.rm("d", recursive=True)
        self.assertRaises(FileNotFoundError, box.ls, "d")
        self.assertEqual((box.poll(), same.terminate(wait=True), box.poll()), (None, 137, 137))
        self.assertRaises(skep.exception.SandboxTerminatedError, box.wait)
        self.assertRaises(skep.Gone, box.exec, "true")
        with self.assertRaisesRegex(skep.Invalid, r"python_store_test.py:\d+: Skep does not support region="):
            skep.Sandbox.create(region="eu")

    def test_a_sandbox_outlives_its_client_and_ends_with_its_entry_point(self):
        script = f"{NODE_ROOT}; print(skep.Sandbox.create('sh', '-c', 'read line; echo got $line; exit 5').object_id)"
        created = subprocess.run([sys.executable, "-B", "-c", script], check=True, stdout=subprocess.PIPE)
        box = skep.Sandbox.from_id(created.stdout.decode().strip())
        box.stdin.write("it\n")
        box.stdin.drain()
        box.wait()
        self.assertEqual((box.stdout.read(), box.returncode, skep.Sandbox.from_id(box.object_id).poll()), ("got it\n", 5, 5))
        self.assertEqual(ending(box), ("exit", 5))
        wait_for(lambda: not [row for row in self.cluster.ps() if row.get("sandbox") == box.object_id], "its instance ends")
        idle = skep.Sandbox.create(idle_timeout=5)
        box = skep.Sandbox.create("sleep", "600")
        skep.attach(box.object_id).renew(0.1)
        self.assertRaises(skep.exception.SandboxTimeoutError, box.wait)
        self.assertEqual((box.returncode, ending(box)), (124, ("timeout", None)))
        self.assertRaisesRegex(skep.exception.SandboxTerminatedError, "idle", idle.wait)
        self.assertEqual((idle.returncode, ending(idle)), (124, ("idle", None)))
