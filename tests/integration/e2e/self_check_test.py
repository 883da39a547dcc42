"""A node offers only what works: it is ready after a cell has started, and offers a GPU after a kernel has run on it in a cell."""

import json
import os
import signal
import unittest

from cluster import BIN, FAILED, run, wait_for
from gpus import FakeDriver, GpuCase, gpu_uuid

PASSED = "a CUDA kernel runs in a cell"
ROLL = ["node", "roll", "--no-restart", "--no-drain", "--timeout", "1s", "--"]


class SelfCheck(GpuCase):
    AGENTS = 1

    def setUp(self):
        self.driver = FakeDriver(f"{self.cluster.folder}/driver")
        self.cluster.environ.update(self.driver.environ)

    def deploy(self, name, resources):
        self.cluster.deploy_files(name, {}, command="[echo, done]", resources=resources, scaling="{min: 1}")
        self.addCleanup(self.delete, name)

    def delete(self, name):
        self.cluster.skep("function", "delete", name, "--yes")
        wait_for(lambda: self.cluster.ps(name) == [], f"{name} is gone")

    def explained(self, function, alert, *texts):
        for command in ["node", "show", "n1"], ["why", "n1"], ["why", function], ["alert", "list"]:
            wait_for(lambda: all(text in self.cluster.skep(*command, check=False).stdout.decode() for text in texts), f"{command} says {texts}")
        self.assertIn(f"{alert}/n1", self.cluster.skep("alert", "list", check=False).stdout.decode())
        self.assertEqual(self.cluster.ps(function), [])

    def last_gpu(self, condition, what):
        return self.showing("n1", lambda row: row["gpus"] and condition(row["gpus"][-1]), what)["gpus"][-1]

    def test_a_node_is_ready_once_a_cell_starts(self):
        root = f"{self.cluster.folder}/root"
        self.configure("n1", f"cells: {{root: {root}}}\n")
        wait_for(lambda: "no cell starts" in self.show("n1").get("cells_why", ""), "the node reports the failure")
        self.assertEqual(self.show("n1")["state"], "joining")
        self.deploy("plain", "{memory: 64Mi}")
        self.explained("plain", "node_unusable", "no cell starts", "No such file", "fix: run sudo skep host check")
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        self.fails(FAILED, *ROLL, "true", says="no cell starts")
        self.cluster.skep("node", "uncordon", "n1")
        os.mkdir(root)
        wait_for(lambda: self.show("n1")["state"] == "ready", "the node recovers by itself")

    def test_skep_dev_fails_with_the_cause(self):
        done = run([os.environ["SKEP_WITHOUT"], "filter", "--", f"{BIN}/skep", "dev", "--no-web", "--detach",
                    "--data", f"{self.cluster.folder}/old"],
                   env={**self.cluster.environ, "SKEP_CONTEXTS": f"{self.cluster.folder}/old.yaml"})
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr.decode(), "no cell starts: .*seccomp filter: Operation not permitted")

    def test_a_gpu_is_withheld_until_cuda_starts(self):
        self.driver.describe("cuInit=802")
        self.configure("n1", self.driver.config)
        self.deploy("model", "{memory: 64Mi, gpu: {count: 1}}")
        self.explained("model", "gpu_unhealthy", "CUDA_ERROR_SYSTEM_NOT_READY", "nvidia-fabricmanager")
        self.assertEqual(self.show("n1")["state"], "ready")
        self.driver.describe()
        self.last_gpu(lambda gpu: gpu["used_by"] != "", "the function has the GPU")
        self.assertEqual(self.cluster.call("model"), b"done\n")
        report = self.cluster.skep("host", "check", "--config", f"{self.cluster.data}/n1/config.yaml", "-o", "json").stdout
        self.assertEqual([row["detail"] for row in json.loads(report)["checks"] if row["gpu"]], ["in use by an instance"])

    def test_a_gpu_runs_a_kernel_before_it_is_offered_and_after_an_instance_fails(self):
        self.driver.describe("cuLaunchKernel=719")
        self.configure("n1", self.driver.config)
        self.assertIn("cuLaunchKernel", self.last_gpu(lambda gpu: gpu["health"] == "failed", "the GPU is withheld")["why"])
        self.driver.describe()
        self.deploy("model", "{memory: 64Mi, gpu: {count: 1}}")
        self.assertEqual(self.cluster.call("model"), b"done\n")
        checks, (first,) = self.cluster.log("n1").count(PASSED), self.cluster.ps("model")
        os.kill(self.cluster.cell_pid("n1", first["instance"]), signal.SIGKILL)
        wait_for(lambda: [row for row in self.cluster.ps("model") if row["instance"] != first["instance"] and row["state"] == "ready"], "the next instance")
        self.assertEqual(self.cluster.log("n1").count(PASSED), checks + 1)

    def test_a_desktop_works_after_a_boot_and_after_xid_109(self):
        uvm, modprobe = self.driver.directory / "uvm", self.driver.directory / "nvidia-modprobe"
        modprobe.write_text(f'#!/bin/sh\n[ "$*" = "-u -c 0" ] && ln -sf /dev/null {uvm}\n')
        modprobe.chmod(0o755)
        self.cluster.environ["PATH"] = f"{self.driver.directory}:{os.environ['PATH']}"
        self.driver.describe(uvm=str(uvm))
        self.driver.report("0.graphics=2")
        self.configure("n1", self.driver.config)
        self.last_gpu(lambda gpu: (gpu["health"], gpu["dirty"], gpu["graphics_processes"]) == ("ok", "", 2), "the GPU is offered")
        checks = self.cluster.log("n1").count(PASSED)
        self.driver.report("0.graphics=2", "0.xid=109", "0.xid_number=1")
        self.last_gpu(lambda gpu: (gpu["health"], gpu["dirty"], gpu["xid_count"]) == ("ok", "", 1), "the GPU is offered again")
        self.assertEqual(self.cluster.log("n1").count(PASSED), checks + 1)

    def test_a_mig_instance_that_cdi_names_by_index_must_show_its_uuid(self):
        def partition(number):
            self.driver.report("0.mig=1", f"0:0.uuid=MIG{gpu_uuid(number)[3:]}", "0:0.name=L4 MIG 1g.6gb", "0:0.procs=0", "0.xid=13",
                               f"0.xid_number={10 - number}")  # The error makes the agent read the device at once.

        self.driver.describe(nodes={"0:0": 0})
        partition(7)
        self.configure("n1", self.driver.config)
        self.assertIn("which was not assigned", self.last_gpu(lambda gpu: gpu["health"] == "failed", "the instance is withheld")["why"])
        partition(0)
        self.last_gpu(lambda gpu: (gpu["health"], gpu["dirty"]) == ("ok", ""), "the instance is offered")
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        breaks = f"rm {self.driver.directory}/nvidia.json; for _ in $(seq 200); do {BIN}/skep node show n1 | grep -qw failed && break; sleep 0.1; done"
        self.fails(FAILED, *ROLL, "sh", "-c", breaks, says="fewer GPUs work than before: a CDI file is needed")
        self.assertIn("nvidia-ctk cdi generate", self.show("n1")["gpus"][-1]["fix"])

    def test_a_roll_that_removes_all_mig_instances_fails_until_they_are_back(self):
        whole = ["0.mig=1", "0.xid=13"]  # Each new error makes the agent read the device at once.
        parts = [*whole, f"0:0.uuid=MIG{gpu_uuid(0)[3:]}", "0:0.name=L4 MIG 1g.6gb", "0:0.procs=0"]
        directory = self.driver.directory
        self.driver.describe(nodes={"0:0": 0})
        self.driver.report(*whole, "0.xid_number=2")
        (directory / "nvml").rename(directory / "after")
        self.driver.report(*parts, "0.xid_number=1")

        def wait_for_the_instance():
            self.last_gpu(lambda gpu: gpu["parent"] and (gpu["health"], gpu["dirty"]) == ("ok", ""), "the instance is offered")

        self.configure("n1", self.driver.config)
        wait_for_the_instance()
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        once = f"mv {directory}/after {directory}/nvml || exit 0; for _ in $(seq 200); do {BIN}/skep node show n1 | grep -q MIG- || break; sleep 0.1; done"
        for _ in range(2):
            self.fails(FAILED, *ROLL, "sh", "-c", once, says="fewer GPUs work than before")
        self.driver.report(*parts, "0.xid_number=3")
        wait_for_the_instance()
        self.cluster.skep("node", "roll", "--no-restart", "--no-drain", "--", "sh", "-c", once)
        self.assertEqual(self.show("n1")["state"], "ready")


if __name__ == "__main__":
    unittest.main()
