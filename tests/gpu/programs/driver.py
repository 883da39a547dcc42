"""CUDA's driver API through ctypes, for programs that need no toolkit. A failed call raises CudaError."""

import ctypes
from ctypes import byref, c_size_t, c_uint64, c_void_p

WORDS, BLOCK_THREADS = 4096, 128
PTX = b"""
.version 6.0
.target sm_50
.address_size 64
.visible .entry triple(.param .u64 words)
{
  .reg .u32 %block, %width, %index, %word;
  .reg .u64 %at;
  mov.u32 %block, %ctaid.x;
  mov.u32 %width, %ntid.x;
  mov.u32 %index, %tid.x;
  mad.lo.u32 %index, %block, %width, %index;
  ld.param.u64 %at, [words];
  cvta.to.global.u64 %at, %at;
  mad.wide.u32 %at, %index, 4, %at;
  ld.global.u32 %word, [%at];
  mad.lo.u32 %word, %word, 3, %index;
  st.global.u32 [%at], %word;
  ret;
}
.visible .entry poison(.param .u64 words)
{
  trap;
}
"""


class CudaError(RuntimeError):
    pass


class Driver:
    def __init__(self):
        self.library = ctypes.CDLL("libcuda.so.1")
        self.context, self.module = c_void_p(), c_void_p()

    def __getattr__(self, name):
        function = getattr(self.library, name)

        def call(*arguments):
            if code := function(*arguments):
                raise CudaError(f"{name}: error {code}")

        return call

    def start(self):
        self.cuInit(0)
        self.cuDevicePrimaryCtxRetain(byref(self.context), 0)
        self.enter()
        return self

    def enter(self):
        """For each thread."""
        self.cuCtxSetCurrent(self.context)

    def allocate(self, size):
        address = c_uint64()
        self.cuMemAlloc_v2(byref(address), c_size_t(size))
        return address.value

    def upload(self, address, words):
        self.cuMemcpyHtoD_v2(c_uint64(address), (ctypes.c_uint32 * WORDS)(*words), c_size_t(4 * WORDS))

    def download(self, address):
        words = (ctypes.c_uint32 * WORDS)()
        self.cuMemcpyDtoH_v2(words, c_uint64(address), c_size_t(4 * WORDS))
        return list(words)

    def launch(self, name, address):
        kernel, argument = c_void_p(), c_uint64(address)
        if not self.module:
            self.cuModuleLoadData(byref(self.module), PTX)
        self.cuModuleGetFunction(byref(kernel), self.module, name.encode())
        self.cuLaunchKernel(kernel, WORDS // BLOCK_THREADS, 1, 1, BLOCK_THREADS, 1, 1, 0, None, (c_void_p * 1)(ctypes.addressof(argument)), None)
        self.cuCtxSynchronize()

    def check_kernel(self, address, words):
        """Raises unless the kernel computes the right result from these words."""
        self.upload(address, words)
        self.launch("triple", address)
        if self.download(address) != [(3 * word + index) % 2**32 for index, word in enumerate(words)]:
            raise CudaError("the kernel has computed a wrong result")

    def checkpoint(self, stage, pid):
        """stage: Lock, Checkpoint, Restore or Unlock."""
        getattr(self, f"cuCheckpointProcess{stage}")(pid, (ctypes.c_char * 64)())
