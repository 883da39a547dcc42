"""Nodes with GPUs for end-to-end tests: simulated ones, or those of a fake driver."""

import json
import os
import pathlib
import signal

from cluster import ClusterCase, wait_for


def gpu_uuid(number):
    """The UUID that the fake libcuda gives the device /dev/nvidiaNUMBER."""
    return f"GPU-00000000-0000-0000-0000-{number:012x}"


class FakeDriver:
    """The files of a host with the fake NVML and libcuda. `config` is the line for agent.yaml, and the agent needs `environ`."""

    def __init__(self, directory, count=1):
        self.directory, self.count = pathlib.Path(directory), count
        self.directory.mkdir(exist_ok=True)
        self.config = f"gpu: {{library: {os.environ['SKEP_FAKE_NVML']}, cdi: [{directory}]}}\n"
        self.environ = {"FAKE_NVML_FILE": f"{directory}/nvml"}
        self.report()
        self.describe()

    def write(self, name, text):
        (self.directory / "new").write_text(text)
        (self.directory / "new").rename(self.directory / name)

    def report(self, *lines):
        """What NVML answers. The lines override those of healthy, idle GPUs."""
        lines = [*lines, f"count={self.count}", "driver=580.95.05", "cuda=13000"]
        for n in range(self.count):
            facts = {"uuid": gpu_uuid(n), "name": "NVIDIA L4", "total": 24 << 30, "used": 1 << 20, "procs": 0, "minor": n}
            lines += [f"{n}.{key}={value}" for key, value in facts.items()]
        self.write("nvml", "\n".join(lines) + "\n")

    def describe(self, fault="", uvm="/dev/null", libcuda=None, nodes=None):
        """Writes the CDI file. fault: FAKE_CUDA_FAULT in cells. nodes: the number of each device's node, by the device's name."""
        nodes = nodes or {gpu_uuid(n): n for n in range(self.count)}
        self.write("nvidia.json", json.dumps({
            "cdiVersion": "0.6.0", "kind": "nvidia.com/gpu",
            "devices": [{"name": name, "containerEdits": {"deviceNodes": [{"path": f"/dev/nvidia{n}", "hostPath": "/dev/zero"}]}}
                        for name, n in nodes.items()],
            "containerEdits": {
                "env": [f"FAKE_CUDA_FAULT={fault}"],
                "deviceNodes": [{"path": "/dev/nvidiactl", "hostPath": "/dev/null"}, {"path": "/dev/nvidia-uvm", "hostPath": uvm}],
                "mounts": [{"hostPath": libcuda or os.environ["SKEP_FAKE_CUDA"], "containerPath": "/usr/lib64/libcuda.so.1"},
                           {"hostPath": os.environ["SKEP_FAKE_NVML"], "containerPath": "/usr/lib64/libnvidia-ml.so.1"}]}}))


class GpuCase(ClusterCase):
    def configure(self, node, lines, labels=""):
        """Restarts a node's agent with these lines in its configuration, and further labels ("zone: a"), until the test ends."""
        path = os.path.join(self.cluster.data, node, "config.yaml")
        with open(path, encoding="utf-8") as f:
            before = f.read()

        def again(text):
            self.cluster.kill(node, signal.SIGTERM)
            with open(path, "w", encoding="utf-8") as f:
                f.write(text)
            self.cluster.restart(node)

        self.addCleanup(again, before)
        again(f"{before}labels: {{{labels}}}\n{lines}" if labels else before + lines)

    def show(self, node):
        (row,) = self.cluster.rows("node", "show", node)
        return row

    def showing(self, node, condition, what):
        """Until a restarted agent has registered, its node's row still has the report of the previous agent."""
        def shown():
            row = self.show(node)
            return row if row["state"] not in ("suspect", "joining") and condition(row) else None

        return wait_for(shown, what)

    def says(self, text):
        """What the fake driver answers from now on."""
        path = os.path.join(self.cluster.folder, "nvml")
        with open(path + ".new", "w", encoding="utf-8") as f:
            f.write(text)
        os.rename(path + ".new", path)
        return path
