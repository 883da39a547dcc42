/* What a cell finds where programs ask for the machine: files of /proc and /sys that tell of the
 * cell's own memory and processors, and the machine's name among its hosts. The cell's /proc has
 * processes only, so that these exist for whoever names one and are in no listing.
 *
 * A file is made anew whenever it is opened or asked about: a memory file that the process gets a
 * descriptor of, read-only, like any file that the sentry opens.
 *
 * docs/reference/runtime-environment.md has the list for people.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_MADE_H
#define AGENT_CELL_SENTRY_MADE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/utsname.h>

enum { MADE_PROCESSOR_BYTES = 4096, MADE_HOST_BYTES = 65 };

/* What the cell is to know of itself. */
struct made {
    uint64_t memory_bytes; /* its limit */
    uint32_t cpus;         /* processors that it sees */
    uint32_t cpus_all;     /* their numbers, as getcpu(2) and rseq(2) tell them, are below this */
    bool restored;         /* its clocks may be others than ours */
    bool gpu;              /* it may read the files of NVIDIA's driver */
    char host[MADE_HOST_BYTES];
    struct utsname machine;
    int memory_fd; /* memory.stat of its control group, or -1; the cell's user may read on */
    int cpu_fd;    /* cpu.stat or cpuacct.usage, or -1 */
    /* the machine's first processor as /proc/cpuinfo has it, once somebody has asked */
    char processor[MADE_PROCESSOR_BYTES];
};

/* Looks at the machine: before anything is asked, and before the sentry's own filter. */
void made_begin(struct made *m, int memory_fd, int cpu_fd);
/* The limits of the cell, which come later. cpu_millis: of its quota; the cell sees as many
 * processors as it can keep busy, and no more than there are. */
void made_limit(struct made *m, uint64_t memory_bytes, uint32_t cpu_millis);

struct guest;
struct made_file;

/* The file that an absolute path names, or NULL: the path is looked up as it is. Pure. */
const struct made_file *made_find(const char *path, bool gpu);
/* Makes the file that made_find has found for the path: a descriptor or a negative errno. */
int made_open(const struct guest *g, const struct made_file *file, const char *path);

/* What memory.stat says, of either version of control groups; zeros for what is not there. Pure. */
struct made_memory {
    uint64_t held_bytes;   /* by processes and the kernel for them: not to be had without swap */
    uint64_t shared_bytes; /* in /tmp, /dev/shm and memory files; also held */
    uint64_t cached_bytes; /* of files: given back when it is needed */
};
void made_memory_parse(const char *text, struct made_memory *out);

#endif
