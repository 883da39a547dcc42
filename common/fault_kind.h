/* The faults that an exercise can inject into a daemon's own process.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FAULT_KIND_H
#define COMMON_FAULT_KIND_H

#include "common/status.h"

#include <stddef.h>
#include <stdint.h>

enum fault_kind {
    FAULT_PROCESS_KILL,
    FAULT_PROCESS_PAUSE,
    FAULT_NET_CUT,
    FAULT_NET_SLOW,
    FAULT_DISK_FULL,
    FAULT_DISK_SLOW,
    FAULT_KINDS_COUNT_
};

/* A set of faults has the bit 1 << kind for each member. */
enum { FAULT_SET_ALL = (1 << FAULT_KINDS_COUNT_) - 1, FAULT_SET_TEXT_BYTES = 96 };

/* Empty files in a daemon's data directory, which tell skep dev what to restart. The first drill
 * creates the first file. process.kill creates the second, and the next start removes it. */
#define FAULT_EXERCISED_FILE "exercised"
#define FAULT_KILLED_FILE "killed-by-exercise"

const char *fault_kind_name(enum fault_kind kind);
/* INVALID, with the names that exist. */
struct status fault_kind_find(const char *name, size_t size, enum fault_kind *out,
                              struct errmsg *msg);

/* Adds a fault, or every fault for "all", to the set. INVALID. */
struct status fault_set_add(uint32_t *set, const char *name, size_t size, struct errmsg *msg);
/* Reads "none", or names as fault_set_add takes them, separated by commas. INVALID. */
struct status fault_set_parse(const char *text, uint32_t *out, struct errmsg *msg);
/* "net.cut, net.slow"; "" for the empty set. */
void fault_set_format(uint32_t set, char out[FAULT_SET_TEXT_BYTES]);

#endif
