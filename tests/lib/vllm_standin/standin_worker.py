"""A vLLM worker without kernels, for the fake libcuda.

It reads the real weights, and keeps their checksum in device memory. Each token comes from the sum of that memory over all ranks, so a restore
that loses a rank's device memory or its connections gives another token, or none.
"""

import ctypes
import zlib

import torch
import vllm.model_executor.models.llama  # noqa: F401  A real worker has the model's modules in its memory, too.
from vllm.model_executor.model_loader import get_model_loader
from vllm.v1.kv_cache_interface import KVCacheLayout
from vllm.v1.outputs import ModelRunnerOutput
from vllm.v1.worker.gpu_worker import init_worker_distributed_environment
from vllm.v1.worker.worker_base import CompilationTimes, WorkerBase

FIRST_TOKEN, TOKENS = 1000, 20000  # ordinary words of the model's vocabulary


def check(code):
    if code != 0:
        raise RuntimeError(f"CUDA error {code}")


class DeviceNumber:
    """A number in the memory of a rank's GPU. As with NCCL, the fake driver hangs if it saves a rank while another rank runs."""

    def __init__(self, device, value):
        self.cuda, self.address, self.context = ctypes.CDLL("libcuda.so.1"), ctypes.c_uint64(), ctypes.c_void_p()
        check(self.cuda.cuInit(0))
        check(self.cuda.cuDevicePrimaryCtxRetain(ctypes.byref(self.context), device))
        check(self.cuda.cuCtxSetCurrent(self.context))
        check(self.cuda.cuMemAlloc_v2(ctypes.byref(self.address), ctypes.c_size_t(8)))
        check(self.cuda.cuMemcpyHtoD_v2(self.address, ctypes.byref(ctypes.c_uint64(value)), ctypes.c_size_t(8)))
        check(self.cuda.fakeCudaRank(b"/dev/shm/ranks"))

    def read(self):
        value = ctypes.c_uint64()
        check(self.cuda.cuMemcpyDtoH_v2(ctypes.byref(value), self.address, ctypes.c_size_t(8)))
        return value.value


class StandInWorker(WorkerBase):
    def init_device(self):
        self.device = torch.device("cpu")
        self.control = open("/dev/nvidiactl", "rb")  # NVML leaves this open in a real worker.
        self.is_awake = True
        self.positions = {}
        init_worker_distributed_environment(self.vllm_config, self.rank, self.distributed_init_method, self.local_rank, "gloo")

    def load_model(self, **_):
        checksum = self.rank
        for name, tensor in get_model_loader(self.load_config).get_all_weights(self.model_config, torch.nn.Module()):
            checksum = zlib.crc32(f"{name} {float(tensor.flatten()[0])}".encode(), checksum)
        self.weights = DeviceNumber(self.local_rank, checksum)

    def forward(self):
        if not self.is_awake:
            raise RuntimeError("the worker has no KV cache")
        total = torch.tensor([self.weights.read()])
        torch.distributed.all_reduce(total)
        return int(total)

    def execute_model(self, scheduled):
        for request in scheduled.finished_req_ids:
            self.positions.pop(request, None)
        for request in scheduled.scheduled_new_reqs:
            self.positions[request.req_id] = sum(request.prompt_token_ids)
        requests, total = list(scheduled.num_scheduled_tokens), self.forward()
        tokens = []
        for request in requests:
            self.positions[request] += 1
            tokens.append([FIRST_TOKEN + (total + self.positions[request]) % TOKENS])
        return ModelRunnerOutput(req_ids=requests, sampled_token_ids=tokens)

    def probe_forward(self):
        try:
            self.forward()
        except RuntimeError as error:
            return str(error)
        return None

    def discard(self, tags):
        print("stand-in: discards", *tags, flush=True)
        self.is_awake = False

    def sleep(self, level=1):
        self.discard(("weights", "kv_cache"))

    def wake_up(self, tags=None):
        print("stand-in: wakes", flush=True)
        self.is_awake = True

    def get_kv_cache_layer_configs(self):
        return {}

    def get_supported_kv_cache_layouts(self):
        return [layout.name for layout in KVCacheLayout]

    def determine_available_memory(self):
        return 1 << 30

    def compile_or_warm_up_model(self):
        return CompilationTimes(0.0, 0.0)

    def get_supported_tasks(self):
        return ("generate",)

    def do_nothing(self, *_, **__):
        return None

    initialize_from_config = get_kv_connector_handshake_metadata = update_max_model_len = take_draft_token_ids = do_nothing
    reset_encoder_cache = reset_mm_cache = checkpoint_prepare = checkpoint_restore = execute_dummy_batch = synchronize_device = do_nothing
