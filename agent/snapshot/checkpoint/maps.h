/* The maps of a frozen process and their content.
 *
 * Thread: the one that froze the process. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_MAPS_H
#define AGENT_SNAPSHOT_CHECKPOINT_MAPS_H

#include "agent/snapshot/checkpoint/frozen.h"
#include "agent/snapshot/checkpoint/memory.h"
#include "agent/snapshot/format/state.h"

/* One map, as /proc/PID/smaps describes it. */
struct map {
    uint64_t start;
    uint64_t end;
    uint64_t offset; /* in the file */
    dev_t device;    /* that the file is on */
    uint64_t inode;
    uint16_t protection; /* PROT_* */
    bool shared;
    bool may_write; /* even if it is not writable now */
    bool foreign;   /* memory of a device, or pages without a page structure */
    bool huge;      /* hugetlbfs */
    bool watched;   /* userfaultfd */
    bool grows_down;
    bool wiped_on_fork; /* MADV_WIPEONFORK */
    bool not_forked;    /* MADV_DONTFORK */
    bool locked;        /* mlock(2) */
    bool is_written;    /* has a row already */
    bool has_own_pages; /* anonymous or swapped: of a file, pages that were written to */
    bool in_writable_root;
    char path[256]; /* cut when longer */
};

struct maps {
    struct map *items; /* by address */
    size_t count;
    size_t capacity;
};

struct status maps_open(struct maps *m, pid_t pid, struct errmsg *msg);
void maps_close(struct maps *m);

/* What was advised for the map, as SNAPSHOT_MAP_DONT_FORK and SNAPSHOT_MAP_LOCKED. */
uint16_t map_flags(const struct map *m);

/* Writes the name of the map's file below /proc/PID. */
void map_entry(const struct map *m, char *entry, size_t size);

/* UNSUPPORTED if the address space is too small for snapshots. `stack` is an address in a program's
 * first stack. */
struct status maps_refuse_address_space(uint64_t stack, struct errmsg *msg);

/* Finds a syscall instruction in the kernel's own code page of the process. */
struct status maps_find_call(const struct maps *m, const struct frozen *f, uint64_t *address,
                             struct errmsg *msg);

/* Splits the private file map at `index`, so that each run of at least `bytes_min` that still
 * equals the file is a map without has_own_pages. *parts is the number of maps that take its place.
 * Moves all items. IO, NOMEM. */
struct status maps_split(struct maps *m, size_t index, pid_t pid, uint64_t bytes_min, size_t *parts,
                         struct errmsg *msg);

/* Adds rows for all maps that have none and copies their content. UNSUPPORTED names a map that
 * cannot be carried. */
struct status maps_write(const struct maps *m, const struct frozen *f, struct snapshot_draft *draft,
                         struct memory *to, struct errmsg *msg);

/* Whether the path is that of a device node of NVIDIA's driver. */
bool path_is_gpu_device(const char *path);

#endif
