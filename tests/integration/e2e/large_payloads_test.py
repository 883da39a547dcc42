"""Inputs and outputs over 4 MiB, which travel in parts for a spawn, and as items for a call."""

import glob
import hashlib
import io
import json
import os
import pathlib
import random
import shutil
import ssl
import subprocess
import sys
import urllib.error
import urllib.request

from cluster import BIN, FAILED, HOLD, USAGE, ClusterCase, run, spawn, wait_for

ROOT = pathlib.Path(__file__).parents[3]
sys.path.insert(0, str(ROOT / "clients/python"))
import skep  # noqa: E402

PART = 4 << 20
LARGE = 9 << 20

FILES = HOLD + """
import io, skep, tempfile
from typing import BinaryIO
def handle(p: BinaryIO):
    do = p.read(4)
    if do == b"over":
        return bytes((1 << 30) + 1)  # Its pages are never touched.
    if do == b"each":
        return (piece for piece in iter(lambda: p.read(1 << 20), b""))
    if do == b"nest":
        return skep.function("reverse", output="bytes").spawn(p.read()).result()
    if do == b"many":
        return b"".join(skep.function("reverse", output="bytes").map([b"ab", data := p.read(), b"cd", data[::-1]]))
    if do == b"call":
        return skep.function("reverse", output="bytes").call(p.read())
    if do == b"fail":
        return (bytes(5 << 20) * (1 // n) for n in (1, 0))
    if do == b"redo":
        child = skep.function("reverse", output="bytes").spawn(data := p.read())
        if not child.existing:
            raise ValueError(len(child.result()))
        return child.result() + skep.function("reverse", output="bytes").spawn(data[::-1]).result()
    if do == b"path":
        p.seek(-3, 2)
        with open("/tmp/out", "wb") as f:
            f.write(p.read() * 2_000_000)
        return skep.File("/tmp/out", delete=True)
    class Held(io.RawIOBase):
        def read(self, size):
            if p.tell() > 5 << 20:
                hold("middle")
            return p.read(size)
    return Held()
"""
C_COPY = """
#include <skep_runner.h>
#include <stdlib.h>
static int copy(struct skep_call *call)
{
    char piece[50000] = {0};
    for (int i = 0; call->input_size == 0 && i < 200; i++) {
        (void)skep_write(call, piece, sizeof piece);
    }
    if (getenv("READS") == NULL) {
        return skep_write(call, call->input, call->input_size);
    }
    ptrdiff_t size;
    while ((size = skep_read(call, piece, sizeof piece)) > 0 && skep_write(call, piece, size) == 0) {
    }
    return size != 0 || call->input != NULL;
}
int main(void)
{
    return skep_run(&(struct skep_runner){.handler = copy, .flags = getenv("READS") != NULL ? SKEP_RUNNER_READS : 0});
}
"""
NODE = """
import { createReadStream } from "node:fs";
const { Client } = await import(process.argv[1]);
const f = new Client(JSON.parse(process.argv[2])).fn("cat", { output: "bytes" });
const reversed = await new Client(JSON.parse(process.argv[2])).fn("reverse", { output: "bytes" }).call(Buffer.alloc(5 << 20, "ab"));
if (!reversed.equals(Buffer.alloc(5 << 20, "ba"))) throw new Error("the call's output is wrong");
const job = await f.spawn(createReadStream(process.argv[3]));
console.log(await job.save(process.argv[4]), (await job.result()).length, ...(await f.map([1, Buffer.alloc(5 << 20), 22]).toArray()).map((out) => out.length));
"""


def noise(size, seed):
    return random.Random(seed).randbytes(size)


class LargePayloads(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("reverse", "def handle(p: bytes):\n    return p[::-1]\n")
        cls.cluster.deploy_python("double", "async def handle(p):\n    return [p, p]\n")
        cls.cluster.deploy_python("files", FILES, calls="[reverse]", timeout="5m", resources="{memory: 256Mi, tmp: 16Mi}")
        cls.cluster.deploy_files("cat", {}, command="[/bin/cat]")
        cls.web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())

    def same(self, got, expected):
        self.assertEqual((len(got), hashlib.sha256(got).hexdigest()), (len(expected), hashlib.sha256(expected).hexdigest()))

    def through(self, function, data):
        return self.cluster.skep("spawn", function, "-", "--wait", input=data).stdout

    def file(self, name, data=b""):
        path = pathlib.Path(self.cluster.folder, name)
        path.write_bytes(data)
        return path

    def stored(self):
        return {path for path in glob.glob(f"{self.cluster.data}/{self.cluster.elected()}/data/payloads/??/*") if not path.endswith(".key")}

    def get(self, path):
        request = urllib.request.Request(f"{self.web['url']}/api/v1{path}", headers={"Authorization": f"Bearer {self.web['token']}"})
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.web.get("ca")))
        with urllib.request.build_opener(*handlers).open(request, timeout=60) as answer:
            return answer.read()

    def test_unchanged_handlers_take_and_return_large_payloads(self):
        data = noise(LARGE, 1)
        self.same(self.through("reverse", data), data[::-1])
        text = "x" * (PART + 1)
        self.assertTrue(json.loads(self.through("double", json.dumps(text).encode())) == [text, text])

    def test_a_command_streams_sizes_around_a_part(self):
        for size in (PART, PART + 1, 2 * PART):
            data = noise(size, size)
            self.same(self.through("cat", data), data)

    def test_a_c_function_gets_its_input_whole_or_reads_it(self):
        data, program = noise(LARGE, 5), pathlib.Path(self.cluster.folder, "copy")
        library = pathlib.Path(BIN, "../agent/runners/c/libskep_runner.a")
        linking = "-fsanitize=address,undefined" if b"__asan_init" in library.read_bytes() else "-static-pie"
        built = run(["cc", linking, "-o", program, self.file("copy.c", C_COPY.encode()), f"-I{ROOT}/agent/runners/c", library, "-lpthread"])
        self.assertEqual(built.returncode, 0, built.stderr)
        for name, settings in (("whole", "scaling: {concurrency: 2}"), ("reads", "env: {READS: '1'}")):
            folder = pathlib.Path(self.cluster.folder, name)
            folder.mkdir()
            shutil.copy(program, folder)
            (folder / "skep.yaml").write_text(f"name: {name}\nruntime: c\nhandler: ./copy\n{settings}\n")
            self.cluster.skep("deploy", "--no-trial", folder)
            self.same(self.through(name, data), data)
        with skep.Client(**self.web) as client:
            self.same(client.function("whole", output="bytes").call(), bytes(200 * 50000))

    def test_a_handler_seeks_and_returns_files_generators_and_results_of_children(self):
        data = noise(LARGE, 2)
        self.same(self.through("files", b"path" + data), data[-3:] * 2_000_000)
        self.same(self.through("files", b"each" + data), data)
        self.same(self.through("files", b"nest" + data), data[::-1])
        self.same(self.through("files", b"many" + data[: PART + 1]), b"ba" + data[PART::-1] + b"dc" + data[: PART + 1])

    def test_calls_take_and_return_large_payloads_without_storing_them(self):
        data, text, before = noise(LARGE, 5), "x" * (PART + 1), self.stored()
        self.same(self.cluster.skep("call", "reverse", "-", input=data).stdout, data[::-1])
        with skep.Client(**self.web) as client:
            files = client.function("files", output="bytes")
            self.same(client.function("reverse", output="bytes").call(data), data[::-1])
            self.assertTrue(client.function("double").call(text) == [text, text])
            self.same(files.call(b"each" + data * 3), data * 3)  # The output begins before the input ends.
            self.same(files.call(b"call" + data), data[::-1])
            self.same(files.call(b"pathabc"), b"abc" * 2_000_000)
            self.assertEqual([len(item) for item in client.function("reverse", output="bytes").stream(data)], [LARGE])
            with self.assertRaisesRegex(skep.Unknown, "closed"):
                files.call(b"fail")
            with self.assertRaisesRegex(skep.Invalid, "spawn takes 1 GiB"):
                client.function("cat").call(data)
        self.assertLessEqual(self.stored(), before)

    def test_commands_return_large_outputs_to_calls(self):
        self.cluster.deploy_files("zeros", {}, command=f"[/usr/bin/head, -c, '{LARGE}', /dev/zero]")
        self.same(self.cluster.call("zeros"), bytes(LARGE))
        with skep.Client(**self.web) as client:
            self.same(client.function("zeros", output="bytes").call(), bytes(LARGE))

    def test_values_keep_their_bytes_with_arrays(self):
        value = {"parts": [noise(PART, 6), (1, 2.5)]}
        with skep.Client(**self.web) as client:
            self.assertTrue(client.function("double", arrays=True).call(value) == [value, value])
            self.assertEqual(client.function("reverse", arrays=True).call(b"abc"), b"cba")

    def test_a_reader_may_stop_early(self):
        invocation = self.cluster.skep("spawn", "files", "--data", "pathabc").stdout.decode().strip()
        done = run(["bash", "-o", "pipefail", "-c", f"{BIN}/skep result {invocation} --wait | head -c 3"], env=self.cluster.environ)
        self.assertEqual((done.returncode, done.stdout, done.stderr), (0, b"abc", b""))

    def test_an_output_over_the_limit_fails_once(self):
        self.fails(FAILED, "spawn", "files", "--data", "over", "--wait", says="after 1 attempt: the output of 1073741825 bytes is over the limit")
        self.fails(FAILED, "call", "files", "--data", "over", says="the output of 1073741825 bytes is over the limit")

    def test_an_input_over_the_limit_is_refused(self):
        path = self.file("sparse")
        os.truncate(path, (1 << 30) + 1)
        self.fails(USAGE, "spawn", "cat", "--file", path, says="larger than the 1 GiB")
        self.fails(USAGE, "call", "cat", "--file", path, says="larger than the 1073741824 bytes")

    def test_an_upload_and_a_run_survive_their_leaders(self):
        cluster, data = self.cluster, noise(3 * PART, 3)
        # A copy that arrives after its command stays for 3 minutes. Without the third scheduler, each command waits for both copies.
        first, (second, third) = cluster.elected(), cluster.followers()
        cluster.kill(third)
        self.addCleanup(cluster.restart, third)
        before = self.stored()
        with spawn([os.path.join(BIN, "skep"), "spawn", "files", "-"], env=cluster.environ, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sender:
            sender.stdin.write(b"hold" + data[:LARGE])
            sender.stdin.flush()
            wait_for(lambda: len(self.stored() - before) >= 2, "two parts are stored")
            cluster.transfer(second)
            invocation = sender.communicate(data[LARGE:], timeout=90)[0].decode().strip()
        wait_for(lambda: cluster.holding("files", "middle"), "a part of the output is sent")
        cluster.transfer(first)
        cluster.release("files", "middle")
        self.same(cluster.skep("result", invocation, "--wait").stdout, data)
        (row,) = cluster.rows("result", invocation)
        self.assertEqual((row["attempts"], row["output"], row["output_bytes"]), (1, None, len(data)))
        cluster.skep("output", "delete", invocation)
        wait_for(lambda: not glob.glob(f"{cluster.data}/*/data/payloads/new.*") and all(
            os.path.basename(path) in map(os.path.basename, before) for path in self.stored()), "all parts are deleted", 60)

    def test_a_retried_parent_finds_its_large_child_and_spawns_another(self):
        data = noise(5 << 20, 6)
        self.same(self.through("files", b"redo" + data), data[::-1] + data)

    def test_the_api_and_the_clients_stream_files(self):
        data = noise(LARGE, 4)
        source, target = self.file("in", data), self.file("out")
        with skep.Client(**self.web) as client:
            cat = client.function("cat", output="bytes")
            job = cat.spawn(source, key="once")
            self.assertEqual(job.save(target), LARGE)
            self.same(target.read_bytes(), data)
            self.assertEqual(cat.spawn(io.BytesIO(data), key="once").id, job.id)
            self.same(b"".join(cat.map([b"a", data, b"b"])), b"a" + data + b"b")
            (mapped,) = client.function("files", output="bytes").map([b"pathabc"])
            self.same(mapped, b"abc" * 2_000_000)
        self.same(self.get(f"/invocations/{job.id}/output"), data)
        with self.assertRaises(urllib.error.HTTPError) as refused:
            self.get(f"/invocations/{job.id}/result")
        with refused.exception as answer:
            self.assertIn(b"the output is over 4 MiB", answer.read())
        target.unlink()
        done = run(["node", "--input-type=module", "-e", NODE, ROOT / "clients/node/skep.mjs", json.dumps(self.web), source, target])
        self.assertEqual((done.stdout, done.stderr), (f"{LARGE} {LARGE} 1 {5 << 20} 2\n".encode(), b""))
        self.same(target.read_bytes(), data)
