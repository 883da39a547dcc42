/* The contexts, kernels, peers and memory handles of the fake libcuda.so.1, and its faults:
 *
 *     FAKE_CUDA_FAULT=FUNCTION=CODE    the function returns that code; with 0 it only pretends to
 *     work
 *     FAKE_CUDA_FAULT=FUNCTION=hang
 *     FAKE_CUDA_FAULT=FUNCTION=crash
 *     FAKE_CUDA_FAULT=mode=NUMBER      the devices have that compute mode
 *     FAKE_CUDA_FAULT=move=CODE        a restore to other devices returns that code
 *     FAKE_CUDA_FAULT=restored=CODE    copies and allocations after a restore return that code
 *     FAKE_CUDA_FAULT=child=CODE       checkpoints return that code, except that of process 1
 *
 * It runs no PTX: each launch computes what the kernel of skep-check does. A kernel whose name
 * begins with "poison" breaks the context instead, so that all later work fails. */
#include "tests/unit/gpu/fake_cuda.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { SHARED_BYTES = 16 << 10 };

struct context {
    uint64_t peers;
};
struct ipc_handle {
    char path[64];
};

static struct context contexts[NODES_MAX];
static struct context *current;
static bool is_broken;

void fake_hang(void)
{
    for (;;) {
        (void)pause();
    }
}

bool fake_fault(const char *function, int *code)
{
    const char *fault = getenv("FAKE_CUDA_FAULT");
    const size_t size = strlen(function);
    if (fault == nullptr || strncmp(fault, function, size) != 0 || fault[size] != '=') {
        return false;
    }
    const char *how = fault + size + 1;
    if (strcmp(how, "hang") == 0) {
        fake_hang();
    }
    if (strcmp(how, "crash") == 0) {
        __builtin_trap();
    }
    *code = (int)strtol(how, nullptr, 10);
    return true;
}

static int device_check(int device)
{
    return device >= 0 && device < fake_devices() ? SUCCESS : INVALID_DEVICE;
}

static int context_check(void)
{
    if (is_broken) {
        return LAUNCH_FAILED;
    }
    return current != nullptr ? SUCCESS : INVALID_CONTEXT;
}

int fake_current_device(void)
{
    return current != nullptr ? (int)(current - contexts) : 0;
}

FUNCTION(cuDeviceGetCount, int *count)
{
    PLAY_FAULT();
    *count = fake_devices();
    return SUCCESS;
}

FUNCTION(cuDeviceGet, int *device, int ordinal)
{
    PLAY_FAULT();
    *device = ordinal;
    return device_check(ordinal);
}

FUNCTION(cuDeviceGetAttribute, int *value, int attribute, int device)
{
    PLAY_FAULT();
    *value = attribute == 83; /* managed memory */
    if (attribute == 20) {
        (void)fake_fault("mode", value);
    }
    return device_check(device);
}

FUNCTION(cuDevicePrimaryCtxRetain, struct context **context, int device)
{
    PLAY_FAULT();
    *context = device_check(device) == SUCCESS ? &contexts[device] : nullptr;
    return device_check(device);
}

FUNCTION(cuCtxSetCurrent, struct context *context)
{
    PLAY_FAULT();
    current = context;
    return SUCCESS;
}

FUNCTION(cuCtxSynchronize, void)
{
    PLAY_FAULT();
    return context_check();
}

FUNCTION(cuModuleLoadData, const char **module, const char *ptx)
{
    PLAY_FAULT();
    *module = ptx;
    return context_check();
}

FUNCTION(cuModuleGetFunction, const char **kernel, const char *module, const char *name)
{
    PLAY_FAULT();
    *kernel = module != nullptr ? strstr(module, name) : nullptr;
    return *kernel != nullptr ? SUCCESS : NOT_FOUND;
}

/* NOLINTNEXTLINE(readability-function-size): NVIDIA's function has these parameters. */
FUNCTION(cuLaunchKernel, const char *kernel, unsigned gx, unsigned gy, unsigned gz, unsigned bx,
         unsigned by, unsigned bz, unsigned shared_bytes, const void *stream, void **arguments,
         void **extra)
{
    PLAY_FAULT();
    if (kernel == nullptr || gy * gz * by * bz != 1 || bx > 1024 || shared_bytes != 0 ||
        stream != nullptr || extra != nullptr) {
        return INVALID_VALUE;
    }
    if (strncmp(kernel, "poison", strlen("poison")) == 0) {
        is_broken = true;
        return SUCCESS; /* A launch returns before its kernel runs. */
    }
    uint32_t *words;
    memcpy(&words, arguments[0], sizeof words);
    for (uint32_t i = 0; i < gx * bx; i++) {
        words[i] = 3 * words[i] + i;
    }
    return context_check();
}

FUNCTION(cuMemAllocHost_v2, void **memory, size_t size)
{
    PLAY_FAULT();
    *memory = malloc(size);
    return *memory != nullptr ? context_check() : OUT_OF_MEMORY;
}

FUNCTION(cuMemAllocManaged, uint64_t *address, size_t size, unsigned flags)
{
    PLAY_FAULT();
    return flags == 1 ? fake_alloc(address, size) : INVALID_VALUE;
}

FUNCTION(cuDeviceCanAccessPeer, int *can, int device, int peer)
{
    PLAY_FAULT();
    *can = device != peer;
    return device_check(device) != SUCCESS ? INVALID_DEVICE : device_check(peer);
}

FUNCTION(cuCtxEnablePeerAccess, const struct context *peer, unsigned flags)
{
    PLAY_FAULT();
    if (current == nullptr || peer == nullptr || peer == current || flags != 0) {
        return INVALID_CONTEXT;
    }
    const uint64_t before = current->peers;
    current->peers |= UINT64_C(1) << (peer - contexts);
    return current->peers != before ? SUCCESS : PEER_ACCESS_ALREADY_ENABLED;
}

FUNCTION(cuMemcpyPeer, uint64_t to, const struct context *to_context, uint64_t from,
         const struct context *from_context, size_t size)
{
    PLAY_FAULT();
    memcpy((void *)(uintptr_t)to, (const void *)(uintptr_t)from, size);
    return to_context != nullptr && from_context != nullptr ? SUCCESS : INVALID_CONTEXT;
}

/* Like the real driver, it needs /dev/shm for a handle. */
FUNCTION(cuIpcGetMemHandle, struct ipc_handle *handle, uint64_t address)
{
    PLAY_FAULT();
    (void)snprintf(handle->path, sizeof handle->path, "/dev/shm/cuda.shm.XXXXXX");
    const int fd = mkostemp(handle->path, O_CLOEXEC);
    if (fd < 0) {
        return OPERATING_SYSTEM;
    }
    const bool written = write(fd, (const void *)(uintptr_t)address, SHARED_BYTES) == SHARED_BYTES;
    return close(fd) == 0 && written ? SUCCESS : OPERATING_SYSTEM;
}

FUNCTION(cuIpcOpenMemHandle_v2, uint64_t *address, struct ipc_handle handle, unsigned flags)
{
    static uint8_t shared[SHARED_BYTES];
    const int fd = open(handle.path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || unlink(handle.path) != 0 || flags != 1) {
        return INVALID_VALUE;
    }
    *address = (uintptr_t)shared;
    PLAY_FAULT();
    const bool whole = read(fd, shared, sizeof shared) == SHARED_BYTES;
    return close(fd) == 0 && whole ? context_check() : OPERATING_SYSTEM;
}
