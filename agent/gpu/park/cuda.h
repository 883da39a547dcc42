/* The part of NVIDIA's driver library (libcuda.so.1) that parks the device memory of other
 * processes: loaded at run time, so that no machine needs it to build or to run this program. Types
 * and numbers as the driver API reference gives them (docs.nvidia.com/cuda/cuda-driver-api, "CUDA
 * Checkpointing" and its data types; CUDA 12.8 and later), names are ours. What the calls do stands
 * in the README of github.com/NVIDIA/cuda-checkpoint.
 *
 *     RUNNING -> lock -> LOCKED -> checkpoint -> CHECKPOINTED: all that was on the device is in the
 *     process's own memory, and it holds no device any more
 *     CHECKPOINTED -> restore -> LOCKED -> unlock -> RUNNING
 *
 * A process that failed on the way is of no use to anybody: the driver does not mend it.
 *
 * Thread: the caller's, and one for each process while a call runs. The driver may block them for
 * any time. */
#ifndef AGENT_GPU_PARK_CUDA_H
#define AGENT_GPU_PARK_CUDA_H

#include "common/status.h"

#include <stddef.h>
#include <stdint.h>

enum { CUDA_PAIRS_MAX = 64 };

/* The values of CUresult that this program tells apart. */
enum cuda_code {
    CUDA_SUCCESS = 0,
    CUDA_INVALID_VALUE = 1,
    CUDA_NOT_INITIALIZED = 3,
    CUDA_NOT_READY = 600,
    CUDA_NOT_SUPPORTED = 801,
    CUDA_TIMEOUT = 909,
};

/* CUuuid */
struct cuda_uuid {
    uint8_t bytes[16];
};
/* CUcheckpointGpuPair: the memory of one GPU goes to the other. */
struct cuda_pair {
    struct cuda_uuid from, to;
};

/* CUcheckpointLockArgs, ...CheckpointArgs, ...RestoreArgs and ...UnlockArgs. The pairs are there
 * since CUDA 13.0; before, those bytes must be zeros. */
struct cuda_lock_args {
    unsigned timeout_ms, reserved0;
    uint64_t reserved[7];
};
struct cuda_checkpoint_args {
    uint64_t reserved[8];
};
struct cuda_restore_args {
    struct cuda_pair *pairs;
    unsigned pairs_count, reserved[13];
};
struct cuda_unlock_args {
    uint64_t reserved[8];
};
static_assert(sizeof(struct cuda_lock_args) == 64, "as the driver has it");
static_assert(sizeof(struct cuda_checkpoint_args) == 64, "as the driver has it");
static_assert(sizeof(struct cuda_restore_args) == 64, "as the driver has it");
static_assert(sizeof(struct cuda_unlock_args) == 64, "as the driver has it");

/* F(member, symbol, arguments): all functions that are called. */
#define CUDA_FUNCTIONS(F)                                                                          \
    F(init, "cuInit", (unsigned))                                                                  \
    F(error_name, "cuGetErrorName", (int, const char **))                                          \
    F(lock, "cuCheckpointProcessLock", (int, struct cuda_lock_args *))                             \
    F(restore_thread, "cuCheckpointProcessGetRestoreThreadId", (int, int *))                       \
    F(checkpoint, "cuCheckpointProcessCheckpoint", (int, struct cuda_checkpoint_args *))           \
    F(restore, "cuCheckpointProcessRestore", (int, struct cuda_restore_args *))                    \
    F(unlock, "cuCheckpointProcessUnlock", (int, struct cuda_unlock_args *))

struct cuda {
    void *library;
#define CUDA_MEMBER(member, symbol, arguments) int(*member) arguments;
    CUDA_FUNCTIONS(CUDA_MEMBER)
#undef CUDA_MEMBER
};

/* Loads the library from a path, or by a bare name that the loader finds. UNSUPPORTED when it
 * cannot be loaded or lacks one of the functions; msg names it. On failure nothing is open. */
struct status cuda_open(struct cuda *c, const char *path, struct errmsg *msg);
void cuda_close(struct cuda *c);

/* Moves the device memory of the process and of its descendants into their own memory. A process
 * that does not use CUDA is left alone. lock_ms: how long running work may take to end. TIMEOUT: it
 * took longer; UNSUPPORTED: the driver says that it cannot do this, a process has another libcuda,
 * or there are too many processes; FAILED, with the driver's word. */
struct status cuda_park(const struct cuda *c, int pid, unsigned lock_ms, struct errmsg *msg);
/* Moves the memory back onto devices, and lets the processes use them again. Pairs: one for each
 * device that the processes saw; none: the devices are the same. FAILED, with the
 * driver's word. */
struct status cuda_resume(const struct cuda *c, int pid, struct cuda_pair *pairs, size_t count,
                          struct errmsg *msg);

/* Reads "GPU-5a3f..." with its 32 digits. INVALID. */
struct status cuda_uuid_parse(const char *text, struct cuda_uuid *out, struct errmsg *msg);

#endif
