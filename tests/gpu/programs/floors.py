"""Measures what the link and the driver allow, and prints it as JSON. Its input is the unit of all sizes in bytes, usually 1 GiB."""

import ctypes
import json
import mmap
import os
import subprocess
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from ctypes import byref, c_int, c_size_t, c_uint64, c_void_p

from driver import Driver

PIECE_BYTES = 4 << 20
STREAM_NON_BLOCKING = 1
ON_DEVICE = (c_int * 8)(1, 0, 1, 0)  # CUmemAllocationProp: pinned memory on device 0
READ_WRITE = (c_int * 3)(1, 0, 3)  # CUmemAccessDesc: for device 0


def seconds_of(action):
    began = time.perf_counter()
    action()
    return time.perf_counter() - began


def address_of(memory):
    return ctypes.addressof(ctypes.c_char.from_buffer(memory))


class Floors:
    def __init__(self, unit):
        self.unit, self.size, self.cuda = unit, 4 * unit, Driver()
        self.results = {"start": {"init_seconds": seconds_of(lambda: self.cuda.cuInit(0)), "context_seconds": seconds_of(self.cuda.start)}}
        self.device = self.cuda.allocate(self.size)

    def rate_of(self, action):
        return self.size / 1e9 / seconds_of(action)

    def upload(self, source):
        self.cuda.cuMemcpyHtoD_v2(c_uint64(self.device), c_void_p(source), c_size_t(self.size))
        self.cuda.cuCtxSynchronize()

    def pinned(self, size):
        address = c_void_p()
        self.cuda.cuMemAllocHost_v2(byref(address), c_size_t(size))
        return address.value

    def link(self):
        memory = self.pinned(self.size)
        self.upload(memory)
        down = self.rate_of(lambda: self.cuda.cuMemcpyDtoH_v2(c_void_p(memory), c_uint64(self.device), c_size_t(self.size)))
        self.results["the link, GB/s"] = {"up": self.rate_of(lambda: self.upload(memory)), "down": down}

    def pinning(self):
        for name, advice in ("small", mmap.MADV_NOHUGEPAGE), ("huge", mmap.MADV_HUGEPAGE):
            with mmap.mmap(-1, self.size, flags=mmap.MAP_PRIVATE) as memory:
                memory.madvise(advice)
                address = address_of(memory)
                self.results[f"{name} pages, GB/s"] = {
                    "first_write": self.rate_of(lambda: ctypes.memset(address, 1, self.size)),
                    "pageable_upload": self.rate_of(lambda: self.upload(address)),
                    "pin": self.rate_of(lambda: self.cuda.cuMemHostRegister_v2(c_void_p(address), c_size_t(self.size), 0)),
                    "unpin": self.rate_of(lambda: self.cuda.cuMemHostUnregister(c_void_p(address))),
                }

    def copy_pieces(self, file, offsets, buffers):
        """Reads one piece while the link carries the previous one."""
        self.cuda.enter()
        streams = [c_void_p(), c_void_p()]
        for stream in streams:
            self.cuda.cuStreamCreate(byref(stream), STREAM_NON_BLOCKING)
        for number, offset in enumerate(offsets):
            stream, buffer = streams[number % 2], buffers + number % 2 * PIECE_BYTES
            self.cuda.cuStreamSynchronize(stream)
            os.preadv(file.fileno(), [(ctypes.c_char * PIECE_BYTES).from_address(buffer)], offset)
            self.cuda.cuMemcpyHtoDAsync_v2(c_uint64(self.device + offset), c_void_p(buffer), c_size_t(PIECE_BYTES), stream)
        for stream in streams:
            self.cuda.cuStreamSynchronize(stream)

    def page_cache(self):
        """Threads copy a file through small pinned buffers."""
        counts = 1, 4, 8, 16
        buffers, offsets = self.pinned(max(counts) * 2 * PIECE_BYTES), range(0, self.size, PIECE_BYTES)

        def copy(threads):
            with ThreadPoolExecutor(threads) as pool:
                list(pool.map(lambda n: self.copy_pieces(file, offsets[n::threads], buffers + n * 2 * PIECE_BYTES), range(threads)))

        with tempfile.TemporaryFile(buffering=0) as file:
            piece = os.urandom(PIECE_BYTES)
            for _ in offsets:
                file.write(piece)
            self.results["page cache to GPU, GB/s"] = {f"threads_{threads}": self.rate_of(lambda: copy(threads)) for threads in counts}

    def mapping(self, pieces):
        """16 units through the virtual memory API, as a restore would need them."""
        cuda, size, start = self.cuda, c_size_t(16 * self.unit // pieces), c_uint64()
        cuda.cuMemAddressReserve(byref(start), c_size_t(16 * self.unit), c_size_t(0), c_uint64(0), c_uint64(0))
        places = [(c_uint64(start.value + number * size.value), c_uint64()) for number in range(pieces)]

        def create():
            for _, handle in places:
                cuda.cuMemCreate(byref(handle), size, ON_DEVICE, c_uint64(0))

        def attach():
            for address, handle in places:
                cuda.cuMemMap(address, size, c_size_t(0), handle, c_uint64(0))
                cuda.cuMemSetAccess(address, size, READ_WRITE, c_size_t(1))

        def fill():
            cuda.cuMemsetD8_v2(start, 5, c_size_t(16 * self.unit))
            cuda.cuCtxSynchronize()

        def release():
            for address, handle in places:
                cuda.cuMemUnmap(address, size)
                cuda.cuMemRelease(handle)

        self.results[f"16 GiB in {pieces} pieces, s"] = {step.__name__: seconds_of(step) for step in (create, attach, fill, release)}

    def checkpoint(self, units):
        """The driver saves and restores another process."""
        words = [sys.executable, __file__, str(max(units * self.unit, PIECE_BYTES))]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            try:
                holder.stdout.readline()
                times = {stage.lower(): seconds_of(lambda: self.cuda.checkpoint(stage, holder.pid)) for stage in ("Lock", "Checkpoint", "Restore", "Unlock")}
            finally:
                holder.kill()
            self.results[f"checkpoint of {units} GiB, s"] = {**times, "exit": seconds_of(holder.wait)}


def hold(size):
    cuda = Driver().start()
    cuda.cuMemsetD8_v2(c_uint64(cuda.allocate(size)), 5, c_size_t(size))
    cuda.cuCtxSynchronize()
    print(flush=True)
    sys.stdin.read()


def main():
    floors = Floors(json.load(sys.stdin))
    try:
        floors.link()
        floors.pinning()
        floors.page_cache()
        for pieces in 1, 256:
            floors.mapping(pieces)
        for units in 0, 4:
            floors.checkpoint(units)
    except Exception:
        floors.results["error"] = traceback.format_exc()
    print(json.dumps(floors.results))


if __name__ == "__main__":
    hold(int(sys.argv[1])) if len(sys.argv) > 1 else main()
