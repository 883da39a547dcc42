/* The part of NVIDIA's driver API that skep-check calls. The library is loaded at run time, so no
 * host needs the CUDA toolkit. The test cuda_toolkit compares these declarations with cuda.h.
 *
 * Thread: one, which the driver may block for any time. */
#ifndef AGENT_CHECK_PROGRAM_DRIVER_H
#define AGENT_CHECK_PROGRAM_DRIVER_H

#include "agent/gpu/park/cuda.h"

enum { DRIVER_ATTRIBUTE_MANAGED_MEMORY = 83, DRIVER_ATTACH_GLOBAL = 1, DRIVER_IPC_LAZY_PEERS = 1 };

enum { DRIVER_ATTRIBUTE_COMPUTE_MODE = 20, DRIVER_MODE_PROHIBITED = 2, DRIVER_MODE_EXCLUSIVE = 3 };

struct driver_ipc_handle {
    char bytes[64];
};

/* F(member, symbol, arguments). Contexts, modules, kernels and streams are void pointers. */
#define DRIVER_FUNCTIONS(F)                                                                        \
    F(init, "cuInit", (unsigned))                                                                  \
    F(error_name, "cuGetErrorName", (int, const char **))                                          \
    F(count, "cuDeviceGetCount", (int *))                                                          \
    F(device, "cuDeviceGet", (int *, int))                                                         \
    F(uuid, "cuDeviceGetUuid_v2", (struct cuda_uuid *, int))                                       \
    F(attribute, "cuDeviceGetAttribute", (int *, int, int))                                        \
    F(context, "cuDevicePrimaryCtxRetain", (void **, int))                                         \
    F(use, "cuCtxSetCurrent", (void *))                                                            \
    F(synchronize, "cuCtxSynchronize", (void))                                                     \
    F(module, "cuModuleLoadData", (void **, const void *))                                         \
    F(kernel, "cuModuleGetFunction", (void **, void *, const char *))                              \
    F(launch, "cuLaunchKernel",                                                                    \
      (void *, unsigned, unsigned, unsigned, unsigned, unsigned, unsigned, unsigned, void *,       \
       void **, void **))                                                                          \
    F(alloc, "cuMemAlloc_v2", (uint64_t *, size_t))                                                \
    F(alloc_pinned, "cuMemAllocHost_v2", (void **, size_t))                                        \
    F(alloc_managed, "cuMemAllocManaged", (uint64_t *, size_t, unsigned))                          \
    F(upload, "cuMemcpyHtoD_v2", (uint64_t, const void *, size_t))                                 \
    F(download, "cuMemcpyDtoH_v2", (void *, uint64_t, size_t))                                     \
    F(can_peer, "cuDeviceCanAccessPeer", (int *, int, int))                                        \
    F(enable_peer, "cuCtxEnablePeerAccess", (void *, unsigned))                                    \
    F(copy_peer, "cuMemcpyPeer", (uint64_t, void *, uint64_t, void *, size_t))                     \
    F(ipc_get, "cuIpcGetMemHandle", (struct driver_ipc_handle *, uint64_t))                        \
    F(ipc_open, "cuIpcOpenMemHandle_v2", (uint64_t *, struct driver_ipc_handle, unsigned))

/* Zeros mean that the library is not loaded. It is never unloaded, because it has threads. */
struct driver {
    void *library;
#define DRIVER_MEMBER(member, symbol, arguments)                                                   \
    struct {                                                                                       \
        const char *name;                                                                          \
        int(*call) arguments;                                                                      \
    } member;
    DRIVER_FUNCTIONS(DRIVER_MEMBER)
#undef DRIVER_MEMBER
};

/* Loads the library unless it is loaded. A missing function fails only when it is called. */
struct status driver_load(struct driver *d, const char *path, struct errmsg *msg);

/* DRIVER(d, msg, init, 0) announces and makes a call. FAILED, with the cause and any known fix. */
#define DRIVER(d, msg, member, ...)                                                                \
    (driver_announce((d)->member.name),                                                            \
     driver_result(d, (d)->member.name,                                                            \
                   (d)->member.call == nullptr ? DRIVER_LACKS_FUNCTION                             \
                                               : (d)->member.call(__VA_ARGS__),                    \
                   msg))

enum { DRIVER_LACKS_FUNCTION = -1 };
void driver_announce(const char *function);
struct status driver_result(const struct driver *d, const char *function, int code,
                            struct errmsg *msg);

#endif
