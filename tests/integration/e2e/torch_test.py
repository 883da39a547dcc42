"""PyTorch from conda-forge in a cell: a process group over gloo, cold and after a restore."""

import json
import os
import shutil
import subprocess
import unittest

from cluster import wait_for
from projects import ProjectCase, write_files

CODE = """
import subprocess, sys, torch, torch.distributed as dist
print("torch is loaded")

def total(rank, ranks):
    dist.init_process_group("gloo", init_method="tcp://127.0.0.1:29500", rank=rank, world_size=ranks)
    value = torch.tensor([rank + 1.0])
    dist.all_reduce(value)
    dist.destroy_process_group()
    return value.item()

class Model:
    def __init__(self):
        self.layer = torch.nn.Linear(1, 1)
        torch.nn.init.constant_(self.layer.weight, 2)
        torch.nn.init.zeros_(self.layer.bias)

    @torch.no_grad()
    def predict(self, xs):
        return self.layer(torch.tensor(xs, dtype=torch.float32)[:, None])[:, 0]

def reduce(ranks):
    others = [subprocess.Popen([sys.executable, "-c", f"import main; main.total({rank}, {ranks})"]) for rank in range(1, ranks)]
    return [total(0, ranks), [other.wait() for other in others]]
"""
MANIFEST = """
runtime: python
packages: {conda: [python=3.12, pytorch-cpu]}
resources: {cpu: 1, memory: 2Gi}
startup_timeout: 5m
snapshot: memory
scaling: {idle: 1s}
functions:
  reduce: {handler: "main.py:reduce", network: {interfaces: yes}}
  predict: {handler: "main.py:Model.predict", batch: {max: 8}}
"""


@unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
class Torch(ProjectCase):
    def test_gloo_and_batches_work_cold_and_restored(self):
        c = self.cluster
        c.environ.setdefault("MAMBA_ROOT_PREFIX", os.path.join(c.folder, "mamba"))
        folder = os.path.join(c.folder, "app")
        write_files(folder, {"main.py": CODE, "skep.yaml": MANIFEST})
        c.skep("deploy", "--no-trial", folder, timeout=1200)
        for name, data, expected in (("reduce", "2", [3, [0]]), ("predict", "21", 42)):
            def restored():
                answer = c.call_json(name, data, timeout=300)
                self.assertEqual(json.loads(answer["output"]), expected)
                wait_for(lambda: not c.ps(name), "the instance stops")
                return answer.get("origin") in ("restored", "standby")

            wait_for(restored, "an instance is restored", deadline=600)
            log = c.skep("logs", name, check=False).stdout
            self.assertIn(b"torch is loaded", log)
            self.assertNotRegex(log, b"skep refused the system call (?!io_uring_setup)")  # libuv tries it first.

    def test_the_values_of_other_libraries_can_be_sent(self):
        prefix, here = os.path.join(self.cluster.folder, "libraries"), os.path.dirname(os.path.abspath(__file__))
        subprocess.run(["micromamba", "create", "--quiet", "--yes", "--root-prefix", os.path.join(self.cluster.folder, "mamba"), "--prefix", prefix,
                        "--channel", "conda-forge", "python=3.12", *"pytorch-cpu numpy pandas polars pyarrow-core pillow pydantic cloudpickle".split()], check=True)
        subprocess.run([os.path.join(prefix, "bin/python"), "-B", "-m", "unittest", "values_libraries_test"], cwd=os.path.join(here, "../clients"),
                       env={**os.environ, "PYTHONPATH": os.path.join(here, "../../../clients/python")}, check=True)
