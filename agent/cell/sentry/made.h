/* Computes a cell's own memory, CPUs and uptime, for the system calls and the files of /proc that
 * would report the host's. live_files.h delivers the files.
 *
 * docs/reference/runtime-environment.md has the list for people.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_MADE_H
#define AGENT_CELL_SENTRY_MADE_H

#include <stddef.h>
#include <stdint.h>

enum { MADE_PROCESSOR_BYTES = 4096, MADE_FILES = 5, MADE_MASK_WORDS = 8192 / 64 };

/* What the cell is to know of itself. */
struct made {
    uint64_t memory_bytes; /* its limit */
    uint32_t cpus;         /* processors that it sees */
    uint32_t mask_bytes;   /* the size of the kernel's CPU masks */
    bool restored;         /* its clocks may be others than ours */
    int proc_fd;           /* the host's /proc; borrowed */
    int memory_fd; /* memory.stat of its control group, or -1; the cell's user may read on */
    int cpu_fd;    /* cpu.stat or cpuacct.usage, or -1 */
    /* the machine's first processor as /proc/cpuinfo has it, once somebody has asked */
    char processor[MADE_PROCESSOR_BYTES];
};

/* Returns how many CPUs a cell with this quota sees: as many as it can keep busy, and no more than
 * the caller may use. The sentry's filter forbids the call. */
uint32_t made_cpus(uint32_t cpu_millis);

/* Returns the size of the kernel's CPU masks, or 0. The sentry's filter forbids this call too. */
uint32_t made_mask_bytes(void);
/* Writes the cell's CPUs for a caller of sched_getaffinity(2) with a buffer of that size. Returns
 * the size of the answer, or -EINVAL. As in the kernel, the answer covers all of the host's CPUs if
 * it fits, because libnuma takes its size as that of the masks in /sys. */
int made_mask(const struct made *cell, uint32_t buffer_bytes, uint64_t out[static MADE_MASK_WORDS]);

/* Returns the name in /proc of a file, which is a number below MADE_FILES. */
const char *made_name(size_t file);
/* Whether the file's text never changes. */
bool made_is_constant(size_t file);
/* Replaces the file's content with its current text. False: the text is incomplete. */
bool made_write(struct made *cell, size_t file, int fd);

/* What memory.stat says, of either version of control groups; zeros for what is not there. Pure. */
struct made_memory {
    uint64_t held_bytes;   /* by processes and the kernel for them: not to be had without swap */
    uint64_t shared_bytes; /* in /tmp, /dev/shm and memory files; also held */
    uint64_t cached_bytes; /* of files: given back when it is needed */
};
void made_memory_parse(const char *text, struct made_memory *out);

#endif
