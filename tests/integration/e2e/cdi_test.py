"""What a function finds in its cell when the node has a CDI file in the shape that nvidia-ctk writes."""

import json
import os
import pathlib
import re
import shutil
import socket
import subprocess

from gpus import GpuCase
from projects import write_files
from sandboxes_test import skep

NVML = """count=1
driver=580.95.05
cuda=13000
0.uuid=GPU-00000000-0000-0000-0000-000000000002
0.name=NVIDIA L4
0.pci=00000000:3B:00.0
0.total=24152899584
0.used=1048576
0.procs=0
0.minor=2
"""
CDI = """---
cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
    - name: GPU-00000000-0000-0000-0000-000000000002
      containerEdits:
        deviceNodes:
            - {path: /dev/nvidia2, hostPath: /dev/zero, major: 195, minor: 2, fileMode: 438, permissions: rwm}
            - {path: /dev/dri/card1, hostPath: /dev/full}
        hooks:
            - hookName: createContainer
              path: /usr/bin/nvidia-ctk
              args:
                - nvidia-ctk
                - hook
                - create-symlinks
                - --link
                - ../card1::/dev/dri/by-path/pci-0000:3b:00.0-card
containerEdits:
    env: [NVIDIA_VISIBLE_DEVICES=void]
    deviceNodes:
        - {path: /dev/nvidiactl, hostPath: /dev/null}
        - {path: /dev/nvidia-uvm, hostPath: /dev/null}
        - {path: /dev/nvidia-modeset, hostPath: HOST/gone}
    hooks:
        - args: [nvidia-cdi-hook, create-symlinks, --link, "libcuda.so.1::/usr/lib64/libcuda.so"]
        - args: [nvidia-cdi-hook, update-ldcache, --folder, /usr/lib64]
        - args: [nvidia-cdi-hook, enable-cuda-compat, --host-driver-version=580.95.05]
    mounts:
        - {hostPath: HOST/libcuda, containerPath: /usr/lib64/libcuda.so.580.95.05, options: [ro, nosuid, nodev, bind]}
        - {hostPath: HOST/smi, containerPath: /usr/bin/nvidia-test-smi}
        - {hostPath: HOST/socket, containerPath: /run/nvidia-persistenced/socket}
        - {hostPath: HOST/gone, containerPath: /run/nvidia-fabricmanager/socket}
        - {hostPath: HOST, containerPath: /tmp/nvidia-mps}
        - {hostPath: HOST/data, containerPath: /etc/vulkan/icd.d/nvidia_icd.json}
        - {hostPath: HOST/data, containerPath: /lib/firmware/nvidia/580.95.05/gsp_test.bin}
"""
CHECKS = """set -ex
[ "$LD_LIBRARY_PATH" = /app/lib:/run/skep-gpu/lib ]
[ "$NVIDIA_VISIBLE_DEVICES" = "$SKEP_GPUS" ]
[ "$TRITON_LIBCUDA_PATH/libcuda.so" -ef /run/skep-gpu/lib/libcuda.so.1 ]
set -- /usr/lib/*-linux-gnu/libcuda.so.1
[ "$1" -ef /run/skep-gpu/lib/libcuda.so.1 ]
[ -z "$(LD_LIBRARY_PATH= LD_PRELOAD=libcuda.so.1 /bin/sh -c : 2>&1)" ]
[ /dev/dri/by-path/pci-0000:3b:00.0-card -ef /dev/dri/card1 ]
[ -S /run/nvidia-persistenced/socket ]
[ -S /var/run/nvidia-persistenced/socket ]
[ -s /etc/vulkan/icd.d/nvidia_icd.json ]
[ -s /lib/firmware/nvidia/580.95.05/gsp_test.bin ]
if (echo >>/etc/vulkan/icd.d/nvidia_icd.json); then exit 1; fi
PATH=/usr/bin nvidia-test-smi
"""


class Cdi(GpuCase):
    AGENTS = 1

    def write_driver(self, host):
        write_files(host, {"nvidia.yaml": CDI.replace("HOST", host), "smi": "#!/bin/sh\necho passed\n", "data": "{}"})
        shutil.copy(os.environ["SKEP_FAKE_CUDA"], f"{host}/libcuda")
        os.chmod(f"{host}/smi", 0o755)
        os.chmod(f"{host}/data", 0o666)
        with socket.socket(socket.AF_UNIX) as daemon:
            daemon.bind(f"{host}/socket")

    def import_image(self, root, name="shell"):
        """The image has a distribution's symbolic links, and a large /etc."""
        write_files(root, {f"etc/{n}.conf": "" for n in range(350)})
        for path in ["/bin/sh", *re.findall(r"/\S+", subprocess.check_output(["ldd", "/bin/sh"], text=True))]:
            copy = f"{root}/usr{path.removeprefix('/usr')}"
            os.makedirs(os.path.dirname(copy), exist_ok=True)
            shutil.copy(path, copy)
        os.mkdir(f"{root}/var")
        for link, target in {"bin": "usr/bin", "lib": "usr/lib", "lib64": "usr/lib64", "var/run": "/run"}.items():
            os.symlink(target, f"{root}/{link}")
        self.cluster.skep("image", "import", name, root)

    def test_the_whole_file_is_applied_with_and_without_an_image(self):
        cluster = self.cluster
        host, app = f"{cluster.folder}/driver", f"{cluster.folder}/app"
        self.write_driver(host)
        self.import_image(f"{cluster.folder}/root")
        cluster.environ["FAKE_NVML_FILE"] = self.says(NVML)
        self.configure("n1", f"gpu: {{shared: yes, library: {os.environ['SKEP_FAKE_NVML']}, cdi: [{host}]}}\n")
        self.showing("n1", lambda row: row["gpu_count"] == 1, "the driver's GPU")
        for image, keys in ("default", {}), ("shell", {}), ("shell", {"root": "writable"}):
            manifest = {"name": "checks", "command": ["/bin/sh", "-c", f"{CHECKS}echo {image}"], "image": image, **keys,
                        "env": {"LD_LIBRARY_PATH": "/app/lib", "PATH": "/bin"}, "resources": {"memory": "64Mi", "gpu": {"share": "250m"}}}
            write_files(app, {"skep.yaml": json.dumps(manifest)})
            cluster.skep("deploy", "--no-trial", app)
            self.assertEqual(cluster.call("checks").decode().split(), ["passed", image])

    def use_driver(self, host, mounts):
        """The CDI file gets further mounts: pairs of a name in `host` and a path in the cell."""
        self.write_driver(host)
        with open(f"{host}/nvidia.yaml", "a", encoding="utf-8") as file:
            file.writelines(f"        - {{hostPath: {host}/{name}, containerPath: {path}}}\n" for name, path in mounts)
        self.cluster.environ["FAKE_NVML_FILE"] = self.says(NVML)
        self.configure("n1", f"gpu: {{shared: yes, library: {os.environ['SKEP_FAKE_NVML']}, cdi: [{host}]}}\n")
        self.showing("n1", lambda row: row["gpu_count"] == 1, "the driver's GPU")

    def output_of(self, script, image, env):
        app = f"{self.cluster.folder}/app"
        manifest = {"name": "checks", "command": ["/bin/sh", "-ec", script], "image": image, "env": env,
                    "resources": {"memory": "64Mi", "gpu": {"share": "250m"}}}
        write_files(app, {"skep.yaml": json.dumps(manifest)})
        self.cluster.skep("deploy", "--no-trial", app)
        return self.cluster.call("checks").decode().split()

    def test_a_cell_gets_hundreds_of_files(self):
        root = f"{self.cluster.folder}/large"
        write_files(root, {f"usr/share/package-with-a-long-name-{n}/file": "" for n in range(1180)})
        self.import_image(root, "large")
        self.use_driver(f"{self.cluster.folder}/many", [("libcuda", f"/usr/lib64/libnvidia-part{n}.so.580.95.05") for n in range(200)] +
                        [("data", f"/usr/share/nvidia-test/{n}.json") for n in range(48)])
        script = "set -- /usr/lib/*/libnvidia-part*.05; echo $#; set -- /usr/share/nvidia-test/*; echo $#"
        for image in ("large", "default"):
            self.assertEqual(self.output_of(script, image, {f"V{n}": "x" * 400 for n in range(64)}), ["200", "48"])

    def test_an_image_gets_its_own_libcuda_if_that_is_newer_than_the_driver(self):
        for name, version in ("newer", "590.44.01"), ("older", "570.124.06"):
            root = f"{self.cluster.folder}/{name}"
            write_files(root, {f"usr/local/cuda-13/compat/libcuda.so.{version}": ""})
            os.symlink(f"libcuda.so.{version}", f"{root}/usr/local/cuda-13/compat/libcuda.so.1")
            os.symlink("/usr/local/cuda-13", f"{root}/usr/local/cuda")
            self.import_image(root, name)
        self.use_driver(f"{self.cluster.folder}/compat", [])
        script = "set -- /usr/lib/*-linux-gnu/libcuda.so.1; [ -s $1 ] && echo node || { [ $1 -ef /usr/local/cuda/compat/libcuda.so.1 ]; echo image; }"
        self.assertEqual(self.output_of(script, "newer", {}), ["image"])
        self.assertEqual(self.output_of(script, "older", {}), ["node"])
        self.assertEqual(self.output_of(script, "newer", {"LD_LIBRARY_PATH": "/run/skep-gpu/lib"}), ["node"])

    def test_a_saved_sandbox_has_nothing_of_the_driver(self):
        cluster, app = self.cluster, f"{self.cluster.folder}/box"
        self.import_image(f"{cluster.folder}/base", "base")
        self.use_driver(f"{cluster.folder}/saved", [])
        for name, resources in ("with", {"gpu": {"share": "250m"}}), ("without", {}):
            manifest = {"name": name, "command": ["/bin/sh"], "image": "base", "isolation": "cell", "sandbox": {"max": 1},
                        "resources": {"memory": "64Mi", **resources}}
            write_files(app, {"skep.yaml": json.dumps(manifest)})
            cluster.skep("deploy", "--no-trial", app)
            self.addCleanup(cluster.skep, "function", "delete", name, "--yes")
        listing = ["/bin/sh", "-c", "for f in /mine /etc/ld.so.cache /usr/bin/nvidia* /usr/lib/*/libcuda.so; do [ -e $f -o -h $f ] && echo ${f##*/}; done"]
        with skep.Client(**json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())) as client:
            with client.function("with").sandbox() as box:
                box.write("/mine", "")
                self.assertEqual(box.run(listing).stdout.split(), [b"mine", b"ld.so.cache", b"nvidia-test-smi", b"libcuda.so"])
                box.save("state")
            with client.function("without").sandbox(saved="state") as box:
                self.assertEqual(box.run(listing).stdout.split(), [b"mine"])

    def test_a_file_in_another_users_private_directory_is_skipped(self):
        host = f"{self.cluster.folder}/private"
        write_files(host, {"daemon/socket": ""})
        os.chown(f"{host}/daemon", 1, 1)
        os.chmod(f"{host}/daemon", 0o750)
        self.use_driver(host, [("daemon/socket", "/run/daemon/socket")])
        self.assertEqual(self.output_of("[ -e /run/daemon/socket ] || echo skipped", "default", {}), ["skipped"])
