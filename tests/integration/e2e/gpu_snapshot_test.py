"""snapshot: memory for functions with GPUs, by a driver of the same ABI that has its devices in /dev/zero."""

import concurrent.futures
import json
import os
import unittest

from cluster import cmdline, descendants, pid_alive, wait_for
from gpus import FakeDriver, GpuCase, gpu_uuid
from projects import write_wheel

NVML, CUDA = os.environ["SKEP_FAKE_NVML"], os.environ["SKEP_FAKE_CUDA"]
DEADLINE = 60
GPUS = [f"GPU-00000000-0000-0000-0000-00000000000{n}" for n in (0, 1)]

PROGRAM = """
import ctypes, os
cuda = ctypes.CDLL("libcuda.so.1")
TEXT = b"what a model has learnt"
memory = ctypes.c_uint64()

def ok(code):
    assert code == 0, f"CUDA error {code}"

ok(cuda.cuInit(0))
ok(cuda.cuMemAlloc_v2(ctypes.byref(memory), ctypes.c_size_t(64)))
ok(cuda.cuMemcpyHtoD_v2(memory, TEXT, ctypes.c_size_t(len(TEXT))))

def handle(p):
    text, uuid = ctypes.create_string_buffer(len(TEXT)), (ctypes.c_ubyte * 16)()
    ok(cuda.cuMemcpyDtoH_v2(text, memory, ctypes.c_size_t(len(TEXT))))
    ok(cuda.cuDeviceGetUuid(uuid, 0))
    return {"text": text.raw.decode(), "device": uuid[15], "gpus": os.environ["SKEP_GPUS"],
            "visible": os.environ["NVIDIA_VISIBLE_DEVICES"]}
"""

# Like a model server: the first process has only NVML, and reaches a rank on each GPU over TCP. The second rank is an orphan.
RANKS = """
import ctypes, os, socket
assert ctypes.CDLL("libnvidia-ml.so.1").nvmlInit_v2() == 0
door = socket.create_server(("127.0.0.1", 0))

def rank(number):
    cuda, context, memory = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_uint64()
    word, uuid = ctypes.create_string_buffer(b"rank %d" % number), (ctypes.c_ubyte * 16)()
    assert cuda.cuInit(0) == cuda.cuDevicePrimaryCtxRetain(ctypes.byref(context), number) == cuda.cuCtxSetCurrent(context) == 0
    assert cuda.cuMemAlloc_v2(ctypes.byref(memory), ctypes.c_size_t(64)) == cuda.cuMemcpyHtoD_v2(memory, word, ctypes.c_size_t(6)) == 0
    assert cuda.fakeCudaRank(b"/dev/shm/ranks") == 0
    link = socket.create_connection(door.getsockname())
    while link.recv(1):
        word = ctypes.create_string_buffer(7)
        assert cuda.cuMemcpyDtoH_v2(word, memory, ctypes.c_size_t(6)) == cuda.cuDeviceGetUuid(uuid, number) == 0
        link.sendall(b"%s on %d" % (word.value, uuid[15]))

links = []
for number in 0, 1:
    if os.fork() == 0:
        if number == 0 or os.fork() == 0:
            rank(number)
        os._exit(0)
    links.append(door.accept()[0])

def handle(p):
    for link in links:
        link.sendall(b"?")
    return [link.recv(64).decode() for link in links]
"""

# Its import ends only where no snapshot is made of it.
SLOW = """
import os, subprocess
if "SKEP_SNAPSHOT" in os.environ:
    subprocess.run(["snapshot-of-slow", "infinity"], executable="/bin/sleep")
def handle(p):
    return "answered"
"""


def nvml(gpu, driver, cuda):
    """What the driver says of a machine with this device."""
    return (f"count=1\ndriver={driver}\ncuda={cuda}\n0.uuid={GPUS[gpu]}\n0.name=NVIDIA H100 80GB HBM3\n"
            f"0.pci=00000000:0{gpu}:00.0\n0.total=85520809984\n0.used=1048576\n0.procs=0\n")


def cdi():
    edits = {
        "deviceNodes": [{"path": "/dev/nvidiactl", "hostPath": "/dev/null"}],
        "mounts": [{"hostPath": CUDA, "containerPath": "/usr/lib/x86_64-linux-gnu/libcuda.so.1"}],
    }
    devices = [
        {"name": uuid, "containerEdits": {"deviceNodes": [{"path": f"/dev/nvidia{n}", "hostPath": "/dev/zero"}]}}
        for n, uuid in enumerate(GPUS)
    ]
    return {"cdiVersion": "0.6.0", "kind": "nvidia.com/gpu", "containerEdits": edits, "devices": devices}


class GpuSnapshots(GpuCase):
    SCHEDULERS, AGENTS = 1, 1

    def write_cdi(self, content):
        folder = os.path.join(self.cluster.folder, "cdi")
        os.makedirs(folder, exist_ok=True)
        with open(os.path.join(folder, "nvidia.json"), "w", encoding="utf-8") as f:
            json.dump(content, f)
        return folder

    def node(self, driver="580.95.05", cuda=13000, more=""):
        """The agent finds the first device and that driver."""
        folder = self.write_cdi(cdi())
        self.cluster.environ["FAKE_NVML_FILE"] = self.says(nvml(0, driver, cuda))
        self.configure("n1", f"gpu: {{library: {NVML}, cdi: [{folder}]}}\n{more}")
        self.showing("n1", lambda r: r["gpu_count"] == 1 and r["gpu_driver"] == driver, "the driver's GPU")

    def deploy(self, name, code, **more):
        settings = {"snapshot": "memory", "resources": "{gpu: {model: H100}, cpu: 1, memory: 128Mi}", "scaling": "{idle: 300ms}"}
        with self.cluster.first_start_by_call(name):
            self.cluster.deploy_python(name, code, **{**settings, **more})
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def why(self, name):
        (row,) = self.cluster.rows("snapshot", "why", name)
        return row["why"] or row["start"]

    def stored(self, name):
        """Its snapshot, once it is on the disk."""
        return wait_for(lambda: next((r for r in self.cluster.rows("snapshot", "show", name) if r["stored_bytes"]), None), "it is stored")

    def wait_gone(self, name):
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance", DEADLINE)

    def made(self, name, code=PROGRAM, **more):
        """A function with an offered snapshot and no instance; returns its first, cold answer."""
        self.deploy(name, code, **more)
        answer = self.cluster.call_json(name)
        self.assertEqual(answer["origin"], "cold")
        wait_for(lambda: self.why(name) == "from memory", f"{name} has a snapshot", DEADLINE)
        self.wait_gone(name)
        return json.loads(answer["output"])

    def test_what_is_on_the_device_comes_back(self):
        """There is one device: the snapshot is made when the first instance has ended."""
        self.node(driver="580.65.06")
        cold = self.made("one")
        self.assertEqual(cold, {"text": "what a model has learnt", "device": 0, "gpus": GPUS[0], "visible": GPUS[0]})
        for _ in range(2):
            answer = self.cluster.call_json("one")
            self.assertEqual((answer["origin"], json.loads(answer["output"])), ("restored", cold))
            self.wait_gone("one")
        row = self.stored("one")
        self.assertEqual(row["key_gpu_driver"], f"580.65.06, NVIDIA H100 80GB HBM3, {GPUS[0]}")

        self.says(nvml(0, "580.95.05", 13000))
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        self.showing("n1", lambda r: r["gpu_driver"] == "580.95.05", "the driver is another")
        answer = self.cluster.call_json("one")
        self.assertEqual((answer["origin"], json.loads(answer["output"])), ("cold", cold))
        text = self.cluster.skep("why", answer["invocation"]).stdout.decode()
        self.assertIn("GPU driver: it was created with 580.65.06 and this node has 580.95.05", text)
        wait_for(lambda: self.why("one") == "from memory", "another one is made", DEADLINE)

    def test_it_comes_back_on_another_device(self):
        self.node()
        cold = self.made("moved")
        self.says(nvml(1, "580.95.05", 13000))
        self.showing("n1", lambda r: [g["uuid"] for g in r["gpus"]] == [GPUS[1]], "the device is another")
        answer = self.cluster.call_json("moved")
        wanted = {**cold, "device": 1, "gpus": GPUS[1], "visible": GPUS[1]}
        self.assertEqual((answer["origin"], json.loads(answer["output"])), ("restored", wanted))

    def test_ranks_on_two_gpus_come_back_and_move(self):
        driver = FakeDriver(f"{self.cluster.folder}/driver", 4)
        driver.report("count=2")
        self.cluster.environ.update(driver.environ)
        self.configure("n1", driver.config)
        self.showing("n1", lambda r: r["gpu_count"] == 2, "the driver's GPUs")
        cold = self.made("ranks", RANKS, resources="{gpu: {count: 2}, cpu: 1, memory: 128Mi}")
        self.assertEqual(cold, ["rank 0 on 0", "rank 1 on 1"])
        answer = self.cluster.call_json("ranks")
        self.assertEqual((answer["origin"], json.loads(answer["output"])), ("restored", cold))
        self.wait_gone("ranks")

        others = [gpu_uuid(2), gpu_uuid(3)]
        driver.report("count=2", f"0.uuid={others[0]}", "0.minor=2", f"1.uuid={others[1]}", "1.minor=3")
        self.showing("n1", lambda r: [g["uuid"] for g in r["gpus"]] == others, "the devices are others")
        answer = self.cluster.call_json("ranks")
        self.assertEqual((answer["origin"], json.loads(answer["output"])), ("restored", ["rank 0 on 2", "rank 1 on 3"]))

    def refusal(self, name, code, **more):
        """Why a function that answers gets no snapshot."""
        self.deploy(name, code, **more)
        self.assertEqual(json.loads(self.cluster.call(name))["text"], "what a model has learnt")
        return wait_for(lambda: "refused" in self.why(name) and self.why(name), "it is refused", DEADLINE)

    def test_device_memory_that_the_driver_does_not_park_is_refused(self):
        self.node()
        mapped = 'import mmap\nheld = mmap.mmap(os.open("/dev/nvidia0", os.O_RDWR), 4096, mmap.MAP_PRIVATE)\n'
        self.assertIn("memory of a device (/dev/nvidia0", self.refusal("mapped", PROGRAM + mapped))

    def test_device_memory_counts_against_the_size_of_a_snapshot(self):
        self.node(more="limits: {snapshot_memory: 64Mi}\n")
        large = "ok(cuda.cuMemAlloc_v2(ctypes.byref(ctypes.c_uint64()), ctypes.c_size_t(64 << 20)))\n"
        self.assertIn("limits.snapshot_memory allows 64 MiB", self.refusal("large", PROGRAM + large))

    def test_a_function_with_a_secret_and_a_layer_gets_a_snapshot(self):
        """The first instance's end unmounts the layer, so the snapshot's instance waits for it and is specified twice."""
        cluster, wheels = self.cluster, f"{self.cluster.folder}/wheels"
        self.node()
        write_wheel(wheels, "weights", "1.0")
        cluster.environ.update(XDG_CACHE_HOME=f"{cluster.folder}/cache", PIP_NO_INDEX="1", PIP_FIND_LINKS=wheels)
        cluster.skep("secret", "set", "token", "--file", "-", input=b"a secret value")
        self.made("layered", packages="{python: [weights]}", secrets="[token]")
        self.assertEqual(cluster.call_json("layered")["origin"], "restored")

    def test_a_restore_that_fails_is_a_cold_start(self):
        """The driver does not find the device where it was. The function has device nodes of its own, so that the agent's check still passes."""
        def put_node(number):
            content = cdi()
            content["containerEdits"]["deviceNodes"].append({"path": f"/dev/own/nvidia{number}", "hostPath": "/dev/zero"})
            self.write_cdi(content)

        self.node()
        put_node(0)
        cold = self.made("lost", env="{FAKE_CUDA_DEV: /dev/own}")
        put_node(1)
        answer = self.cluster.call_json("lost")
        self.assertEqual((answer["origin"], json.loads(answer["output"])), ("cold", {**cold, "device": 1}))
        why = wait_for(lambda: "quarantined" in self.why("lost") and self.why("lost"), "it is in quarantine")
        self.assertIn("its GPU memory cannot be restored: cuCheckpointProcessRestore: error (304)", why)

    def test_a_failed_move_ends_only_moves(self):
        self.node()
        cold = self.made("stays", env="{FAKE_CUDA_FAULT: move=801}")
        for gpu, origin in (1, "cold"), (1, "cold"), (0, "restored"):
            self.says(nvml(gpu, "580.95.05", 13000))
            self.showing("n1", lambda r, gpu=gpu: [g["uuid"] for g in r["gpus"]] == [GPUS[gpu]], "the node has that device")
            answer = self.cluster.call_json("stays")
            self.assertEqual((answer["origin"], json.loads(answer["output"])["text"]), (origin, cold["text"]))
            self.wait_gone("stays")
        (row,) = self.cluster.rows("snapshot", "list", "stays")
        self.assertEqual((row["state"], row["uses"]), ("offered", 2))
        self.assertRegex(row["why"], r"a move has failed: .*\(801\)")

    def test_a_restore_after_which_the_device_fails_costs_three_calls(self):
        self.node()
        self.made("broken", env="{FAKE_CUDA_FAULT: restored=719}")
        failed = [self.cluster.skep("call", "broken", check=False).returncode != 0 for _ in range(6)]
        self.assertEqual(failed, [True] * 3 + [False] * 3)
        self.assertIn("quarantined: restored instances failed their first invocations", self.why("broken"))

    def test_such_a_restore_costs_no_more_calls_after_a_move(self):
        """The first instance holds one GPU while the snapshot is made on the other."""
        driver = FakeDriver(f"{self.cluster.folder}/driver", 2)
        self.cluster.environ.update(driver.environ)
        self.configure("n1", driver.config)
        self.showing("n1", lambda r: r["gpu_count"] == 2, "the driver's GPUs")
        self.made("far", env="{FAKE_CUDA_FAULT: restored=719}", resources="{gpu: {count: 1}, cpu: 1, memory: 128Mi}", scaling="{idle: 3s, max: 1}")
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            codes = list(pool.map(lambda _: self.cluster.skep("call", "far", check=False).returncode, range(8)))
        self.assertGreaterEqual(codes.count(0), 5, codes)

    def test_a_driver_that_cannot_do_it_is_named(self):
        self.node(driver="575.57.08", cuda=12090)
        why = self.refusal("old", PROGRAM)
        self.assertIn("GPU snapshots need driver 580, and this node has 575.57.08", why)

    def test_a_driver_that_hangs_ends_with_the_agent(self):
        self.node()
        self.deploy("hung", PROGRAM + 'if "SKEP_SNAPSHOT" in os.environ:\n    cuda.fakeCudaAnswer(-1)\n')
        cold = self.cluster.call("hung")
        pid = wait_for(lambda: next((p for p in descendants() if "skep-gpu park" in cmdline(p)), None), "its memory is parked", DEADLINE)
        self.cluster.kill("n1")
        wait_for(lambda: not pid_alive(pid), "skep-gpu has ended")
        self.cluster.restart("n1")
        self.assertEqual(self.cluster.call("hung"), cold)

    def test_a_snapshot_that_waits_for_its_gpu_can_be_deleted(self):
        """Otherwise its code would start on a node that has been reserved for another namespace meanwhile."""
        self.node()
        self.cluster.deploy_python("waits", PROGRAM, snapshot="memory", resources="{gpu: {model: H100}, cpu: 1, memory: 128Mi}", scaling="{min: 1}")
        self.addCleanup(self.cluster.skep, "function", "delete", "waits", "--yes")
        wait_for(lambda: "waiting for a free GPU" in self.why("waits"), "the snapshot waits", DEADLINE)
        self.cluster.skep("snapshot", "delete", "waits", "--yes")
        wait_for(lambda: "waiting for a free GPU" not in self.why("waits"), "the snapshot is dropped")

    def test_no_start_waits_for_a_snapshot(self):
        self.node()
        self.deploy("slow", SLOW)
        self.assertEqual(self.cluster.call("slow"), b'"answered"')
        self.wait_gone("slow")
        wait_for(lambda: any(cmdline(p).startswith("snapshot-of-slow") for p in descendants()), "its snapshot has the device", DEADLINE)
        self.assertEqual(self.cluster.call("slow"), b'"answered"')
        wait_for(lambda: "its GPU was needed for an instance" in self.why("slow"), "the reason is told")


if __name__ == "__main__":
    unittest.main()
