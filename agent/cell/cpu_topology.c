#include "agent/cell/cpu_topology.h"

#include "common/file.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    CPUS_MAX = 4096,
    WORD_BITS = 32,
    MASK_BYTES = CPUS_MAX / WORD_BITS * sizeof "ffffffff" + 1,
};

#define FIRST_SOCKET "cpu0/topology/core_siblings"

/* Writes the set of the CPUs from `first` to `last`, as the kernel does: in words of 32 bits, with
 * the highest word first. */
static bool mask_put(int directory_fd, const char *path, uint32_t first, uint32_t last)
{
    char text[MASK_BYTES];
    size_t size = 0;
    for (uint32_t word = last / WORD_BITS + 1; word-- > 0;) {
        uint32_t bits = 0;
        for (uint32_t bit = 0; bit < WORD_BITS; bit++) {
            const uint32_t cpu = word * WORD_BITS + bit;
            bits |= (uint32_t)(first <= cpu && cpu <= last) << bit;
        }
        const char end = word > 0 ? ',' : '\n';
        size += (size_t)snprintf(text + size, sizeof text - size, "%08x%c", bits, end);
    }
    return file_write_path(directory_fd, path, O_CREAT | O_EXCL, 0444, bytes_of(text, size));
}

static bool cpu_put(int directory_fd, uint32_t cpu, uint32_t count)
{
    char own[16], topology[32], core[64], socket[64];
    (void)snprintf(own, sizeof own, "cpu%u", cpu);
    (void)snprintf(topology, sizeof topology, "%s/topology", own);
    (void)snprintf(core, sizeof core, "%s/thread_siblings", topology);
    (void)snprintf(socket, sizeof socket, "%s/core_siblings", topology);
    if (mkdirat(directory_fd, own, 0755) != 0 || mkdirat(directory_fd, topology, 0755) != 0 ||
        !mask_put(directory_fd, core, cpu, cpu)) {
        return false;
    }
    if (cpu == 0) {
        return mask_put(directory_fd, socket, 0, count - 1);
    }
    return linkat(directory_fd, FIRST_SOCKET, directory_fd, socket, 0) == 0;
}

bool cpu_topology_put(int directory_fd, uint32_t count)
{
    const uint32_t described = count < CPUS_MAX ? count : CPUS_MAX;
    for (uint32_t cpu = 0; cpu < described; cpu++) {
        if (!cpu_put(directory_fd, cpu, described)) {
            return false;
        }
    }
    return true;
}
