"""What GPU programs commonly do. Its input is a JSON list of features, or null for all. Each runs in a process of its own.

It prints, for each feature, whether it works and the end of its output. `features.py NAME` runs one feature.
"""

import ctypes
import json
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from driver import WORDS, Driver

SECONDS_MAX, OUTPUT_CHARACTERS = 75, 3000
LOADS_DRIVER = [sys.executable, "-c", "import ctypes; assert ctypes.CDLL('libcuda.so.1').cuInit(0) == 0"]
FEATURES = {}
NEED_HOST = {"mpi"}  # The suite's image lacks their programs.


def feature(function):
    FEATURES[function.__name__] = function
    return function


def import_torch(allocator=""):
    os.environ["PYTORCH_CUDA_ALLOC_CONF"] = allocator
    import torch
    assert torch.cuda.is_available(), "PyTorch sees no GPU"
    return torch


def checked(answer):
    """For the functions of cuda.bindings, which return an error and their results."""
    assert answer[0] == 0, answer[0]
    return answer[-1]


def import_bindings():
    from cuda.bindings import driver
    checked(driver.cuInit(0))
    checked(driver.cuCtxSetCurrent(checked(driver.cuDevicePrimaryCtxRetain(0))))
    return driver


# ---- Finding the driver ----


@feature
def kernel():
    cuda = Driver().start()
    cuda.check_kernel(cuda.allocate(4 * WORDS), range(WORDS))


@feature
def nvidia_smi():
    assert b"GPU 0" in subprocess.check_output(["nvidia-smi", "-L"])
    subprocess.check_output(["nvidia-smi", "-q"])


@feature
def empty_environment():
    subprocess.run(LOADS_DRIVER, env={}, check=True)


@feature
def other_library_path():
    subprocess.run(LOADS_DRIVER, env={**os.environ, "LD_LIBRARY_PATH": "/opt/cudnn/lib"}, check=True)


@feature
def loader_cache():
    assert b"libcuda.so.1 " in subprocess.check_output(["/sbin/ldconfig", "-p"]), "the cache lacks libcuda"


@feature
def nvml():
    import pynvml
    import_torch().ones(1 << 28, device="cuda")
    pynvml.nvmlInit()
    device = pynvml.nvmlDeviceGetHandleByIndex(0)
    assert pynvml.nvmlDeviceGetMemoryInfo(device).used >= 1 << 30
    pynvml.nvmlDeviceGetUtilizationRates(device)
    pynvml.nvmlDeviceGetComputeRunningProcesses(device)


# ---- Compilers and frameworks ----


@feature
def cudnn():
    torch = import_torch()
    assert torch.nn.Conv2d(3, 8, 3).cuda()(torch.ones(1, 3, 64, 64, device="cuda")).isfinite().all()


@feature
def graph():
    torch = import_torch()
    values, captured = torch.zeros(9, device="cuda"), torch.cuda.CUDAGraph()
    with torch.cuda.graph(captured):
        values += 1
    captured.replay()
    captured.replay()
    assert values.sum() == 18


@feature
def triton():
    global language  # A kernel sees only its module's names.
    torch = import_torch()
    from triton import jit, language

    @jit
    def double(values):
        places = values + language.arange(0, 128)
        language.store(places, 2 * language.load(places))

    values = torch.ones(128, device="cuda")
    double[(1,)](values)
    assert values.sum() == 256


@feature
def torch_compile():
    torch = import_torch()
    assert torch.compile(lambda values: (values * 2).relu().sum())(torch.ones(99, device="cuda")) == 198


@feature
def cupy():
    import cupy
    values = cupy.arange(9)
    assert int((values * values).sum()) == 204


@feature
def jax():
    os.environ["XLA_PYTHON_CLIENT_PREALLOCATE"] = "false"
    import jax
    matrix = jax.device_put(jax.numpy.ones((99, 99)), jax.devices("gpu")[0])
    assert (matrix @ matrix).sum() == 99**3


@feature
def nvjpeg():
    torch = import_torch()
    from torchvision import io
    assert io.decode_jpeg(io.encode_jpeg(torch.ones(3, 64, 64, dtype=torch.uint8)), device="cuda").shape == (3, 64, 64)


@feature
def profiler():
    torch = import_torch()
    with torch.profiler.profile(activities=[torch.profiler.ProfilerActivity.CUDA]) as profile:
        torch.ones(99, device="cuda").sum().item()
    assert any("kernel" in event.name for event in profile.events()), "no kernel was recorded"


@feature
def vulkan():
    """Creates a device with one queue."""
    library, instance, count, device = ctypes.CDLL("libvulkan.so.1"), ctypes.c_void_p(), ctypes.c_uint32(8), ctypes.c_void_p()
    cards, priority = (ctypes.c_void_p * count.value)(), ctypes.c_float(1)
    assert library.vkCreateInstance((ctypes.c_uint64 * 8)(1), None, ctypes.byref(instance)) == 0, "no instance"
    assert library.vkEnumeratePhysicalDevices(instance, ctypes.byref(count), cards) == 0

    def is_nvidias(card):
        properties = (ctypes.c_uint32 * 256)()
        library.vkGetPhysicalDeviceProperties(ctypes.c_void_p(card), properties)
        return properties[2] == 0x10DE

    card = next(filter(is_nvidias, cards[: count.value]))
    queue = (ctypes.c_uint64 * 5)(2, 0, 0, 1, ctypes.addressof(priority))
    wanted = (ctypes.c_uint64 * 9)(3, 0, 1 << 32, ctypes.addressof(queue))
    assert library.vkCreateDevice(ctypes.c_void_p(card), wanted, None, ctypes.byref(device)) == 0, "no device"


# ---- Memory ----


def allocate_with(allocator):
    torch = import_torch(allocator)
    assert sum(block.sum() for block in [torch.ones(1 << 24, device="cuda") for _ in range(8)]) == 1 << 27


@feature
def expandable_segments():
    allocate_with("expandable_segments:True")


@feature
def memory_pool():
    allocate_with("backend:cudaMallocAsync")


@feature
def pinned_memory():
    assert import_torch().ones(1 << 28, pin_memory=True).cuda(non_blocking=True).sum() == 1 << 28


@feature
def registered_memory():
    torch = import_torch()
    values = torch.ones(1 << 26)
    assert int(torch.cuda.cudart().cudaHostRegister(values.data_ptr(), values.nbytes, 0)) == 0


@feature
def managed_memory():
    """16 MiB of it, with a prefetch."""
    import cupy
    cupy.cuda.set_allocator(cupy.cuda.malloc_managed)
    values = cupy.ones(1 << 21)
    cupy.cuda.runtime.memPrefetchAsync(values.data.ptr, values.nbytes, 0, 0)
    assert int(values.sum()) == 1 << 21


@feature
def host_numa_memory():
    driver = import_bindings()
    properties = driver.CUmemAllocationProp()
    properties.type = driver.CUmemAllocationType.CU_MEM_ALLOCATION_TYPE_PINNED
    properties.location.type = driver.CUmemLocationType.CU_MEM_LOCATION_TYPE_HOST_NUMA
    checked(driver.cuMemCreate(1 << 24, properties, 0))


@feature
def dma_buf():
    driver = import_bindings()
    kind = driver.CUmemRangeHandleType.CU_MEM_RANGE_HANDLE_TYPE_DMA_BUF_FD
    checked(driver.cuMemGetHandleForAddressRange(checked(driver.cuMemAlloc(1 << 24)), 1 << 24, kind, 0))


@feature
def second_context():
    driver = import_bindings()
    checked(driver.cuMemAlloc(1 << 24))
    checked(driver.cuDevicePrimaryCtxRelease(0))
    checked(import_bindings().cuMemAlloc(1 << 24))


# ---- Several processes ----


@feature
def data_loader():
    torch = import_torch()
    batches = torch.utils.data.DataLoader(torch.ones(999, 999), 9, num_workers=4, pin_memory=True)
    assert sum(batch.cuda().sum() for batch in batches) == 999 * 999


def increment(values):
    values += 1
    values.cpu()


def share_with(allocator):
    torch = import_torch(allocator)
    values = torch.zeros(1 << 22, device="cuda")
    child = torch.multiprocessing.get_context("spawn").Process(target=increment, args=(values,))
    child.start()
    child.join()
    assert values.sum() == 1 << 22, f"the child ended with {child.exitcode}"


@feature
def shared_tensor():
    share_with("")


@feature
def shared_expandable():
    share_with("expandable_segments:True")


@feature
def nccl():
    torch = import_torch()
    with tempfile.TemporaryDirectory() as directory:
        torch.distributed.init_process_group("nccl", f"file://{directory}/store", rank=0, world_size=1)
        values = torch.ones(9, device="cuda")
        torch.distributed.all_reduce(values)
        assert values.sum() == 9
        torch.distributed.destroy_process_group()


@feature
def mpi():
    from mpi4py import MPI
    assert MPI.COMM_WORLD.allreduce(1) == 1


@feature
def checkpoint():
    """A child has the driver save and restore this process."""
    cuda = Driver().start()
    address = cuda.allocate(4 * WORDS)
    cuda.upload(address, range(WORDS))
    stages = "for stage in 'Lock', 'Checkpoint', 'Restore', 'Unlock': cuda.checkpoint(stage, os.getppid())"
    subprocess.run([sys.executable, "-c", f"import driver, os\ncuda = driver.Driver()\ncuda.cuInit(0)\n{stages}"], cwd=os.path.dirname(__file__), check=True)
    assert cuda.download(address) == list(range(WORDS))


def run(name):
    # Not a pipe, which a feature's hanging child would keep open.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        try:
            code = subprocess.run([sys.executable, __file__, name], stdout=output, stderr=output, timeout=SECONDS_MAX).returncode
            ending = f"killed by signal {-code}" if code < 0 else ""
        except subprocess.TimeoutExpired:
            code, ending = 1, f"no end within {SECONDS_MAX} s"
        output.seek(0)
        return {"works": code == 0, "output": (output.read() + ending)[-OUTPUT_CHARACTERS:], "needs_host": name in NEED_HOST}


def main():
    names = json.load(sys.stdin)
    names = list(FEATURES) if names is None else names
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        print(json.dumps(dict(zip(names, pool.map(run, names)))))


if __name__ == "__main__":
    FEATURES[sys.argv[1]]() if len(sys.argv) > 1 else main()
