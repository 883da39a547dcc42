/* What the files of the fake libcuda.so.1 share. */
#ifndef TESTS_UNIT_GPU_FAKE_CUDA_H
#define TESTS_UNIT_GPU_FAKE_CUDA_H

#include <stddef.h>
#include <stdint.h>

enum {
    SUCCESS = 0,
    INVALID_VALUE = 1,
    OUT_OF_MEMORY = 2,
    NOT_INITIALIZED = 3,
    NO_DEVICE = 100,
    INVALID_DEVICE = 101,
    INVALID_CONTEXT = 201,
    OPERATING_SYSTEM = 304,
    ILLEGAL_STATE = 401,
    NOT_FOUND = 500,
    PEER_ACCESS_ALREADY_ENABLED = 704,
    LAUNCH_FAILED = 719,
    NODES_MAX = 64,
};

/* What the process that parks others asks of them. */
enum verb { LOCK, CHECKPOINT, RESTORE, UNLOCK };

#define EXPORT __attribute__((visibility("default")))
/* Declares and begins an exported function. */
#define FUNCTION(name, ...)                                                                        \
    EXPORT int name(__VA_ARGS__);                                                                  \
    EXPORT int name(__VA_ARGS__)

/* Plays $FAKE_CUDA_FAULT if it names the function. True: return *code without doing anything. */
bool fake_fault(const char *function, int *code);
#define PLAY_FAULT()                                                                               \
    do {                                                                                           \
        int code_;                                                                                 \
        if (fake_fault(__func__, &code_)) {                                                        \
            return code_;                                                                          \
        }                                                                                          \
    } while (0)

/* How many devices cuInit has found. */
int fake_devices(void);
/* The device of the current context, or else the first. */
int fake_current_device(void);
int fake_alloc(uint64_t *address, size_t size);
__attribute__((noreturn)) void fake_hang(void);

/* fake_cuda_memory.c. node_fds: the open node of each device. Without content, a restore only
 * pretends to work. */
int fake_memory_add(int device, int node_fd, size_t size, uint64_t *address);
int fake_memory_park(void);
int fake_memory_restore(const int node_fds[], bool with_content);

/* fake_cuda_ranks.c: before a verb is done, and after it has succeeded. */
int fake_ranks_before(enum verb verb);
void fake_ranks_after(enum verb verb);

#endif
