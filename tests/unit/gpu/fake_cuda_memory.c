/* The device memory of the fake libcuda.so.1. Each allocation is a map of its device's node, which
 * forked children do not inherit. Pages that were never written cost nothing, until a checkpoint
 * copies all of them into the process's own memory, as the real driver does. */
#include "tests/unit/gpu/fake_cuda.h"

#include <stdlib.h>
#include <sys/mman.h>

enum { ALLOCATIONS_MAX = 1024 };
constexpr uint64_t DEVICE_BYTES = UINT64_C(24) << 30;
/* Parked bytes are XORed with this, so that zeros take room in a snapshot like any other data. */
enum { PARKED_MASK = 0xa5 };

static struct allocation {
    int device;
    uint8_t *address; /* the same for the life of the process */
    size_t size;
    uint8_t *parked; /* while the process is checkpointed */
} allocations[ALLOCATIONS_MAX];
static size_t allocations_count;
static uint64_t used[NODES_MAX];

/* where: NULL for anywhere. Returns NULL if it fails. */
static uint8_t *node_map(int node_fd, uint8_t *where, size_t size)
{
    const int fixed = where != nullptr ? MAP_FIXED : 0;
    uint8_t *at =
        mmap(where, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE | fixed, node_fd, 0);
    if (at == MAP_FAILED || madvise(at, size, MADV_DONTFORK) != 0) {
        return nullptr;
    }
    return at;
}

int fake_memory_add(int device, int node_fd, size_t size, uint64_t *address)
{
    if (size == 0) {
        return INVALID_VALUE;
    }
    if (allocations_count == ALLOCATIONS_MAX || size > DEVICE_BYTES - used[device]) {
        return OUT_OF_MEMORY;
    }
    uint8_t *at = node_map(node_fd, nullptr, size);
    if (at == nullptr) {
        return OUT_OF_MEMORY;
    }
    allocations[allocations_count++] =
        (struct allocation){.device = device, .address = at, .size = size};
    used[device] += size;
    *address = (uintptr_t)at;
    return SUCCESS;
}

int fake_memory_park(void)
{
    for (struct allocation *a = allocations; a < allocations + allocations_count; a++) {
        a->parked = malloc(a->size);
        if (a->parked == nullptr) {
            return OUT_OF_MEMORY;
        }
        for (size_t i = 0; i < a->size; i++) {
            a->parked[i] = a->address[i] ^ PARKED_MASK;
        }
        /* The addresses stay reserved. */
        const int flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED;
        if (mmap(a->address, a->size, PROT_NONE, flags, -1, 0) == MAP_FAILED) {
            return OPERATING_SYSTEM;
        }
    }
    return SUCCESS;
}

int fake_memory_restore(const int node_fds[], bool with_content)
{
    for (struct allocation *a = allocations; a < allocations + allocations_count; a++) {
        if (node_map(node_fds[a->device], a->address, a->size) == nullptr) {
            return OPERATING_SYSTEM;
        }
        for (size_t i = 0; i < a->size && with_content; i++) {
            if (a->parked[i] != PARKED_MASK) {
                a->address[i] = a->parked[i] ^ PARKED_MASK;
            }
        }
        free(a->parked);
        a->parked = nullptr;
    }
    return SUCCESS;
}
