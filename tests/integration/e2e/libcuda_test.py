"""Functions that load NVIDIA's real driver library, on a machine without a GPU."""

import json
import pathlib

import libcuda
from cluster import run, wait_for
from gpus import FakeDriver, GpuCase

PROGRAM = """
import ctypes, pathlib
cuda = ctypes.CDLL("/app/libcuda.so.1")
first = cuda.cuInit(0)

def handle(_):
    names = [path.read_text() for path in pathlib.Path("/proc/self/task").glob("*/comm")]
    return {"results": [first, cuda.cuInit(0)], "threads": sum(name.startswith("cuda") for name in names)}
"""


class Libcuda(GpuCase):
    AGENTS = 1

    def deploy(self, name, library, **settings):
        files = {"main.py": PROGRAM, "libcuda.so.1": pathlib.Path(library).read_bytes()}
        self.cluster.deploy_files(name, files, runtime="python", handler="main.py:handle", **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")

    def expected(self, library, threads):
        outside = int(run([*libcuda.UNPRIVILEGED, *libcuda.init_command(library)]).stdout)
        return {"results": [outside, outside], "threads": threads}

    def compare(self, version, threads):
        library = libcuda.find(version)
        self.configure("n1", "gpu: {simulate: [{model: H100, memory: 80Gi}]}\n")
        self.showing("n1", lambda row: row["gpu_count"] == 1, "a simulated GPU")
        self.deploy(f"cuda{version}", library, resources="{gpu: {model: H100}, memory: 512Mi}")
        self.assertEqual(json.loads(self.cluster.call(f"cuda{version}")), self.expected(library, threads))

    def test_cuinit_returns_the_same_as_outside_535(self):
        self.compare(535, threads=0)

    def test_cuinit_returns_the_same_as_outside_575(self):
        self.compare(575, threads=1)

    def test_cuinit_returns_the_same_as_outside_595(self):
        self.compare(595, threads=1)

    def test_a_snapshot_restores_the_library_and_its_thread_595(self):
        """The library names its thread only in a cell with a GPU. It is the fake driver's, because simulated GPUs have no snapshots."""
        driver = FakeDriver(f"{self.cluster.folder}/driver")
        self.cluster.environ.update(driver.environ)
        self.configure("n1", driver.config)
        self.showing("n1", lambda row: row["gpu_driver"] == "580.95.05", "the driver's GPU")
        library = libcuda.find(595)
        self.deploy("saved", library, snapshot="memory", resources="{gpu: {count: 1}, memory: 512Mi}", scaling="{idle: 300ms}")
        self.cluster.call("saved")
        wait_for(lambda: self.cluster.rows("snapshot", "why", "saved")[0]["start"] == "from memory", "a snapshot")
        wait_for(lambda: not self.cluster.ps("saved"), "the first instance has stopped")
        answer = self.cluster.call_json("saved")
        self.assertEqual((answer["origin"], json.loads(answer["output"])), ("restored", self.expected(library, threads=1)))
