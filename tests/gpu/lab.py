"""The suite's place on the host: its namespaces, its directory, the unpacked parts, the models, and programs that run outside Skep."""

import ctypes
import fcntl
import hashlib
import importlib.util
import json
import os
import shutil
import signal
import site
import socket
import struct
import subprocess
import sys
import tempfile
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path

import fake_host
from dev_cluster import DevCluster, wait_for
from report import Skip

HERE = Path(__file__).resolve().parent
NOBODY = 65534
CLONE_NEWNS, CLONE_NEWNET, SIOCSIFFLAGS, IFF_UP = 0x20000, 0x40000000, 0x8914, 1
OFFLINE = {"HF_HUB_OFFLINE": "1", "DO_NOT_TRACK": "1", "VLLM_NO_USAGE_STATS": "1"}


def enter_namespaces():
    """Nothing that the suite starts can reach a network, and no mount outlives it."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "cannot create namespaces")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", IFF_UP))


class Lab(AbstractContextManager):
    def __init__(self, arguments):
        os.umask(0o022)
        enter_namespaces()
        self.is_rehearsal, self.keeps_work = arguments.rehearse, arguments.work is not None
        self.small_size, self.large_size = ("tiny", "tiny") if arguments.rehearse else ("1b", arguments.size)
        self.build = arguments.build and arguments.build.resolve()
        self.work = arguments.work.resolve() if arguments.work else Path(tempfile.mkdtemp(prefix="skep-gpu-suite.", dir="/var/tmp"))
        self.shared = self.work / "shared"  # Cells have it at the same path.
        self.cluster = None

    def __enter__(self):
        self.shared.mkdir(parents=True, exist_ok=True)
        self.work.chmod(0o755)
        shutil.copytree(HERE / "programs", self.shared / "programs", dirs_exist_ok=True, copy_function=shutil.copyfile)
        (self.shared / "programs").chmod(0o755)
        os.environ.update(OFFLINE)
        try:
            self.programs = self.build / "bin" if self.build else self.unpack("skep", self.work / "skep") / "skep/bin"
            if self.is_rehearsal:
                fake_host.install(self.build, self.work / "fake")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        if self.cluster is not None:
            self.cluster.stop()
        if self.is_rehearsal:
            fake_host.remove(self.work / "fake")
        mounts = [line.split()[4] for line in Path("/proc/self/mountinfo").read_text().splitlines()]
        if not self.keeps_work and not any(Path(mount).is_relative_to(self.work) for mount in mounts):
            shutil.rmtree(self.work)

    # ---- Files ----

    def unpack(self, name, directory):
        """Unpacks the parts of one of pack.py's archives, unless the directory has them already."""
        parts = json.loads((HERE / "parts.json").read_text()).get(name) if (HERE / "parts.json").exists() else None
        if parts is None:
            raise FileNotFoundError(f"{name} is not packed here: run pack.py, or give --build")
        stamp = directory / "parts.json"
        if stamp.exists() and json.loads(stamp.read_text()) == parts:
            return directory
        for part, digest in parts.items():
            if not (HERE / part).exists() or hashlib.sha256((HERE / part).read_bytes()).hexdigest() != digest:
                raise FileNotFoundError(f"{HERE / part} is missing or damaged: copy it again")
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir()
        with subprocess.Popen(["cat", *parts], cwd=HERE, stdout=subprocess.PIPE) as joined:
            subprocess.run(["tar", "--extract", "--no-same-owner", "--use-compress-program=xz -T0"], cwd=directory, stdin=joined.stdout, check=True)
        stamp.write_text(json.dumps(parts))
        return directory

    def program(self, name):
        return str(self.shared / "programs" / name)

    def require(self, *modules):
        for module in modules:
            if importlib.util.find_spec(module) is None:
                raise Skip(f"this Python has no {module}")

    def model(self, size):
        """The directory of a Llama with random weights."""
        self.require("torch", "transformers")
        directory = self.shared / f"model-{size}"
        if not (directory / "config.json").exists():
            subprocess.run([sys.executable, self.program("make_model.py"), size, directory], check=True)
        return str(directory)

    def vllm(self):
        """The words of the command `vllm`, and its variables."""
        if self.is_rehearsal:
            return [sys.executable, self.program("fake_vllm.py")], {}
        words = [sys.executable, "-m", "vllm.entrypoints.cli.main"]
        if importlib.util.find_spec("vllm") is not None:
            return words, {}
        packages = self.unpack("vllm", self.shared / "vllm")
        subprocess.run([sys.executable, "-m", "compileall", "-qq", "-j0", packages], check=False)
        # FlashInfer compiles its kernels at the start, and is not packed.
        return words, {"PYTHONPATH": str(packages), "VLLM_USE_FLASHINFER_SAMPLER": "0"}

    def directories(self):
        """What a cell needs of the host to run the suite's programs. None lies in another."""
        wanted = [self.shared, sys.prefix, sys.base_prefix, *site.getsitepackages(), "/usr/local/cuda"]
        found = sorted({Path(path).resolve() for path in wanted if os.path.isdir(path)} - {Path("/usr")})
        return [path for path in found if not any(path != other and path.is_relative_to(other) for other in found)]

    # ---- Skep ----

    def skep(self):
        """The cluster, which starts at the first use."""
        if self.cluster is None:
            self.cluster = DevCluster(self.programs, self.work, self.directories())
            self.cluster.start()
        return self.cluster

    def tidy(self):
        """Leaves the next step a free GPU. After a failure of the cluster, that step gets a new one."""
        if self.cluster is None:
            return
        try:
            self.cluster.delete_functions()
        except (AssertionError, subprocess.SubprocessError):
            self.cluster.stop()
            self.cluster = None

    # ---- Programs on the host ----

    @contextmanager
    def user_process(self, words, variables=None, **options):
        """Runs a program as an ordinary user on the first GPU, and ends it with its children."""
        with tempfile.TemporaryDirectory(dir=self.work) as home:
            os.chown(home, NOBODY, NOBODY)
            kept = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH", "FAKE_NVML_FILE") if name in os.environ}
            first_gpu = {} if self.is_rehearsal else {"CUDA_VISIBLE_DEVICES": "0"}
            environment = {**kept, **OFFLINE, **first_gpu, "HOME": home, "TMPDIR": home, "LANG": "C.UTF-8", **(variables or {})}
            with subprocess.Popen(words, env=environment, cwd=home, user=NOBODY, group=NOBODY, extra_groups=[], start_new_session=True,
                                  **options) as process:
                try:
                    yield process
                finally:
                    end_group(process)

    def user_json(self, words, payload=None):
        """Runs such a program with JSON as its input and its output."""
        with self.user_process(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            output, errors = process.communicate(json.dumps(payload))
            assert process.returncode == 0, errors[-2000:]
        return json.loads(output)

    def strace(self, log):
        """The words that start a trace of failed system calls. None without strace."""
        packed = self.work / "skep/strace"
        options = ["--follow-forks", "--failed-only", "--decode-fds=path", "--string-limit=120", f"--output={log}"]
        if (packed / "strace").exists():
            return ["env", f"LD_LIBRARY_PATH={os.environ.get('LD_LIBRARY_PATH', packed)}:{packed}", str(packed / "strace"), *options]
        return ["strace", *options] if shutil.which("strace") else None

    def kernel_log(self):
        """The driver writes its errors there."""
        return subprocess.run("dmesg | tail -n 200", shell=True, capture_output=True, text=True, errors="replace").stdout


def end_group(process):
    """Returns once the process's group has released the GPU."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        wait_for(lambda: not group_has_members(process.pid), "the killed processes have ended")


def group_has_members(group):
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            fields = path.read_text().rpartition(")")[2].split()
            if int(fields[2]) == group and (fields[0] != "Z" or int(fields[17]) > 1):
                return True
    return False
