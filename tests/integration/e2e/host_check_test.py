"""skep host check without a cluster: a host that works, and each failure that the fake driver can play."""

import glob
import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

from cluster import BIN, run, spawn, wait_for
from gpus import FakeDriver, gpu_uuid

WITHOUT = os.environ["SKEP_WITHOUT"]
DRIVER_H = pathlib.Path(__file__).parents[3] / "agent/check/program/driver.h"
PEER_CALLS = {"cuDeviceCanAccessPeer", "cuCtxEnablePeerAccess", "cuMemcpyPeer", "cuIpcGetMemHandle", "cuIpcOpenMemHandle_v2"}


class HostCheck(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="skep-host-check-")))
        self.root.chmod(0o755)
        (self.root / "tmp").mkdir()
        self.config = self.root / "agent.yaml"
        self.command = [f"{BIN}/skep", "host", "check", "--config", str(self.config)]
        self.with_gpus(1)

    def with_gpus(self, count):
        self.driver = FakeDriver(self.root / "driver", count)
        self.config.write_text(self.driver.config)
        self.environ = {**os.environ, **self.driver.environ, "TMPDIR": f"{self.root}/tmp", "SKEP_HOST_ROOT": str(self.root)}

    def check(self, *options, host_fault="", without=None):
        """The rows by their names, such as "cuda-cell 0"."""
        prefix = [WITHOUT, *without.split(), "--"] if without else []
        done = run([*prefix, *self.command, "-o", "json", *options], env={**self.environ, "FAKE_CUDA_FAULT": host_fault})
        self.report = json.loads(done.stdout)
        failed = [row for row in self.report["checks"] if row["result"] == "failed"]
        self.assertEqual((done.returncode, self.report["ok"], len(self.report["problems"])), (int(bool(failed)), not failed, len(failed)), self.report)
        self.assertEqual(os.listdir(self.root / "tmp"), [])
        return {f"{row['check']} {row['gpu']}".strip(): row for row in self.report["checks"]}

    def expect(self, row, result, detail, fix=""):
        self.assertEqual(row["result"], result, row)
        self.assertIn(detail, row["detail"])
        self.assertIn(fix, row["fix"])
        self.assertEqual(row["fix"] != "", result in ("failed", "warning"), row)

    def test_a_host_with_two_gpus_passes(self):
        self.with_gpus(2)
        rows = self.check()
        names = ["cell", "image", "snapshot", "writable-root", "python", "fscrypt", "firewall", "driver"]
        names += ["peers-host 0,1", "peers-cell 0,1", "cuda-snapshot 0", "cuda-move 0,1"]
        names += [f"cuda-{place} {n}" for n in (0, 1) for place in ("host", "cell", "image")]
        self.assertEqual({name: row["result"] for name, row in rows.items()}, dict.fromkeys(names, "passed"), rows)
        self.assertEqual((self.report["gpu"]["driver"], self.report["system"]["kernel"]), ("580.95.05", os.uname().release))
        self.assertEqual([device["uuid"] for device in self.report["gpu"]["devices"]], [gpu_uuid(0), gpu_uuid(1)])
        self.assertEqual(list(self.check("--quick")), ["cell"])

    def test_a_host_that_lacks_something_says_what(self):
        self.config.write_text(self.driver.config + "cells: {walls_not_needed: [landlock]}\n")
        self.assertEqual(self.check("--quick", without="killable landlock")["cell"]["result"], "passed")
        rows = self.check(without="filter")
        self.expect(rows["cell"], "failed", "seccomp filter", "skep-agent walls")
        self.assertEqual([rows[name]["result"] for name in ("image", "snapshot", "cuda-host 0")], ["skipped", "skipped", "passed"])
        self.expect(self.check(without="ptrace")["snapshot"], "failed", "not permitted", "ptrace_scope")
        rows = self.check(without="erofs xsave nfnetlink")
        self.expect(rows["image"], "warning", "unpacked", "linux-modules-extra")
        self.expect(rows["writable-root"], "warning", "cannot mount images", "modprobe")
        self.expect(rows["snapshot"], "failed", "the CPU lacks XSAVE", "CPU model")
        self.assertIn("the kernel lacks nfnetlink", rows["firewall"]["detail"])
        self.environ["PATH"] = str(self.root)
        self.expect(self.check()["image"], "failed", "mkfs.erofs", "erofs-utils")
        self.config.write_text("gpu: {discovery: sometimes}\n")
        self.assertIn("agent.yaml:1: gpu.discovery", self.check()["agent"]["detail"])

    def fails_everywhere(self, fault, detail, fix="", *options):
        with self.subTest(fault):
            several = fault.partition("=")[0] in PEER_CALLS
            self.with_gpus(2 if several else 1)
            self.driver.describe(fault)
            rows = self.check(*options, host_fault=fault)
            for place in "host", "cell":
                self.expect(rows[f"peers-{place} 0,1" if several else f"cuda-{place} 0"], "failed", detail, fix)

    def test_each_call_that_fails_is_named(self):
        calls = set(re.findall(r'"(cu[A-Z]\w+)"', DRIVER_H.read_text())) - {"cuGetErrorName"}
        self.assertLess(PEER_CALLS, calls)
        for call in sorted(calls):
            self.fails_everywhere(f"{call}=999", f"{call}: error (999)")
        self.fails_everywhere("cuInit=802", "cuInit: CUDA_ERROR_SYSTEM_NOT_READY (802)", "nvidia-fabricmanager")

    def test_the_compute_mode_is_respected(self):
        self.fails_everywhere("mode=2", "PROHIBITED", "--compute-mode=DEFAULT")
        self.with_gpus(2)
        self.expect(self.check(host_fault="mode=3")["peers-host 0,1"], "passed", "no second process")

    def test_wrong_results_hangs_and_crashes_are_found(self):
        self.fails_everywhere("cuDeviceGetCount=0", "CUDA sees 0 devices", "nvidia-ctk")
        self.fails_everywhere("cuMemcpyHtoD_v2=0", "wrong data after a copy")
        self.fails_everywhere("cuLaunchKernel=0", "wrong data after a kernel")
        self.fails_everywhere("cuMemcpyPeer=0", "wrong data after a peer copy")
        self.fails_everywhere("cuIpcOpenMemHandle_v2=0", "wrong data after opening a memory handle")
        self.fails_everywhere("cuModuleLoadData=crash", ", at cuModuleLoadData")
        self.fails_everywhere("cuInit=hang", "no answer within 3 s, at cuInit", "", "--timeout", "3s")
        self.driver.describe("cuCheckpointProcessRestore=0")
        self.expect(self.check()["cuda-snapshot 0"], "warning", "wrong data after the restore of device memory", "experimental")

    def test_it_says_which_snapshots_work(self):
        self.with_gpus(2)
        self.driver.describe("move=801")
        rows = self.check()
        self.expect(rows["cuda-snapshot 0"], "passed", "with several processes")
        self.expect(rows["cuda-move 0,1"], "warning", "cuCheckpointProcessRestore: error (801)", "other GPUs")
        self.driver.describe("child=801")
        rows = self.check()
        self.expect(rows["cuda-snapshot 0"], "warning", "one process work, but not of several: process 2 (skep-check): cuCheckpoint", "vLLM")
        self.expect(rows["cuda-move 0,1"], "passed", "moves to another GPU")
        self.driver.describe("restored=719")
        rows = self.check()
        self.expect(rows["cuda-snapshot 0"], "warning", "cuMemcpyDtoH_v2: error (719)")
        self.assertNotIn("cuda-move 0,1", rows)
        self.driver.describe("mode=3")
        self.driver.report("1.name=NVIDIA T4")
        rows = self.check()
        self.expect(rows["cuda-snapshot 0"], "passed", "with several processes")
        self.expect(rows["cuda-move 0"], "skipped", "two free GPUs of one model")
        self.driver.report("driver=575.57.08", "cuda=12090")
        self.assertIn("GPU snapshots need driver 580", self.check()["cuda-snapshot 0"]["detail"])

    def test_a_failure_in_the_cell_alone_points_at_skep(self):
        self.driver.describe("cuInit=304")
        done = run(self.command, env=self.environ)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stdout.decode(), r"passed +cuda-host 0 .*\nfailed +cuda-cell 0 +cuInit: error \(304\)\n +fix: .*report this as a bug")

    def test_faults_of_the_driver_and_of_cdi_are_told_apart(self):
        self.driver.describe(uvm=f"{self.root}/nvidia-uvm")
        self.expect(self.check()["cuda-cell 0"], "failed", "nvidia-uvm: No such file", "nvidia-modprobe")
        self.driver.describe(nodes={"0": 1})
        self.expect(self.check()["cuda-cell 0"], "failed", "is stale", "nvidia-ctk cdi generate")
        self.driver.report("0.code.nvmlDeviceGetMinorNumber=3")
        self.expect(self.check()["cuda-cell 0"], "failed", f"{gpu_uuid(1)[4:]}, which was not assigned")
        for line, name, detail in [("code.nvmlInit_v2=18", "driver", "version"), ("code.nvmlInit_v2=9", "driver", "not loaded"),
                                   ("0.recovery=1", "gpu 0", "reset"), ("0.mig=1", "gpu 0", "no MIG instance")]:
            self.driver.report(line)
            self.expect(self.check()[name], "failed", detail)
        self.driver.report("hang.nvmlInit_v2=1")
        self.expect(self.check("--timeout", "1s")["driver"], "failed", "does not answer")

    def test_gpus_in_use_are_left_alone(self):
        self.with_gpus(3)
        self.driver.report("0.procs=1", f"1.used={8 << 30}", "2.graphics=2", f"2.used={2 << 30}")
        rows = self.check()
        self.expect(rows["gpu 0"], "skipped", "in use by 1 process")
        self.expect(rows["gpu 1"], "skipped", "8192 MiB")
        self.assertIn(b"2 GPUs are in use and not checked", run(self.command, env=self.environ).stdout)
        self.assertEqual({row["gpu"] for row in rows.values() if row["check"].startswith(("cuda", "peers"))}, {"2"})

    def test_an_interrupted_check_leaves_nothing(self):
        self.driver.describe("cuInit=hang")

        def hangs():
            return run(["grep", "-rqs", "calling cuInit", self.root / "tmp"]).returncode == 0

        with spawn(self.command, env=self.environ, stdout=subprocess.DEVNULL) as process:
            try:
                wait_for(hangs, "the check hangs in its cell")
            finally:
                process.send_signal(signal.SIGTERM)
        wait_for(lambda: os.listdir(self.root / "tmp") == [], "the check has cleaned up")

    @unittest.skipIf(os.path.isdir("/sys/module/nvidia") or not os.path.isdir("/var/cache/skep-cuda/595"), "needs libcuda without a driver")
    def test_the_real_libcuda_is_understood(self):
        for library in glob.glob("/var/cache/skep-cuda/*/libcuda.so.1"):
            self.driver.describe(libcuda=library)
            rows = self.check()
            for place in "host", "cell":
                self.expect(rows[f"cuda-{place} 0"], "failed", "cuInit: CUDA_ERROR_NO_DEVICE (100)")


if __name__ == "__main__":
    unittest.main()
