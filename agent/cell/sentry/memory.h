/* The memory maps of a process of the cell, from its /proc/TID/maps.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_MEMORY_H
#define AGENT_CELL_SENTRY_MEMORY_H

#include "agent/cell/sentry/guest.h"

#include <sys/types.h>

enum { MEMORY_MAPS_MAX = 128, MEMORY_LINE_BYTES = 96 };
/* In the place of a device: maps of every kind, of no file too. */
enum { MEMORY_ANY_DEVICE = 0 };

struct memory_map {
    uint64_t start;
    uint64_t end;
    int protection; /* PROT_* */
    bool shared;
    dev_t device;    /* 0: of no file */
    uint64_t offset; /* in its file */
};

struct memory_range {
    uint64_t start;
    uint64_t end;
};

/* Parses one line, or its first MEMORY_LINE_BYTES: the text behind the device does not matter. */
bool memory_map_parse(const char *line, struct memory_map *out);

/* The private maps of files of that device that touch the range, cut to it: how many, at most
 * MEMORY_MAPS_MAX, the lowest first; or a negative errno. */
int memory_maps_find(const struct guest *g, struct memory_range range, dev_t device,
                     struct memory_map out[MEMORY_MAPS_MAX]);
/* Searches an open maps file in the same way. asks: the kernel is asked for single maps (Linux
 * 6.11; -ENOTTY before); otherwise the text is read. */
int memory_maps_search(int fd, bool asks, struct memory_range range, dev_t device,
                       struct memory_map out[MEMORY_MAPS_MAX]);

#endif
