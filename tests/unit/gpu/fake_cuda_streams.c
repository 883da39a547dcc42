/* The streams, registered memory and virtual memory API of the fake libcuda.so.1. Each call is
 * done when it returns. Mapped memory is not part of a checkpoint. */
#include "tests/unit/gpu/fake_cuda.h"

#include <string.h>
#include <sys/mman.h>

static void *pointer_of(uint64_t address)
{
    return (void *)(uintptr_t)address;
}

static int access_set(uint64_t address, size_t size, int access)
{
    return mprotect(pointer_of(address), size, access) == 0 ? SUCCESS : INVALID_VALUE;
}

FUNCTION(cuStreamCreate, void **stream, unsigned flags)
{
    static char streams[2];
    *stream = &streams[flags & 1];
    return SUCCESS;
}

FUNCTION(cuStreamSynchronize, const void *stream)
{
    return stream != nullptr ? SUCCESS : INVALID_VALUE;
}

FUNCTION(cuMemcpyHtoDAsync_v2, uint64_t to, const void *from, size_t size, const void *stream)
{
    memcpy(pointer_of(to), from, size);
    return cuStreamSynchronize(stream);
}

FUNCTION(cuMemsetD8_v2, uint64_t to, unsigned char value, size_t size)
{
    memset(pointer_of(to), value, size);
    return SUCCESS;
}

FUNCTION(cuMemHostRegister_v2, const void *memory, size_t size, unsigned flags)
{
    return memory != nullptr && size > 0 && flags == 0 ? SUCCESS : INVALID_VALUE;
}

FUNCTION(cuMemHostUnregister, const void *memory)
{
    return memory != nullptr ? SUCCESS : INVALID_VALUE;
}

FUNCTION(cuMemAddressReserve, uint64_t *address, size_t size)
{
    void *at = mmap(nullptr, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    *address = (uintptr_t)at;
    return at != MAP_FAILED ? SUCCESS : OUT_OF_MEMORY;
}

/* A handle is the size of its memory. */
FUNCTION(cuMemCreate, uint64_t *handle, size_t size)
{
    *handle = size;
    return size > 0 ? SUCCESS : INVALID_VALUE;
}

FUNCTION(cuMemMap, uint64_t address, size_t size, size_t offset, uint64_t handle)
{
    return offset == 0 && handle == size ? access_set(address, size, PROT_NONE) : INVALID_VALUE;
}

FUNCTION(cuMemSetAccess, uint64_t address, size_t size)
{
    return access_set(address, size, PROT_READ | PROT_WRITE);
}

FUNCTION(cuMemUnmap, uint64_t address, size_t size)
{
    (void)madvise(pointer_of(address), size, MADV_DONTNEED);
    return access_set(address, size, PROT_NONE);
}

FUNCTION(cuMemRelease, uint64_t handle)
{
    return handle != 0 ? SUCCESS : INVALID_VALUE;
}
