/* What the two files that make descriptors share: files.c and tcp.c. Each function ends the process
 * if it fails. */
#ifndef AGENT_SNAPSHOT_RESTORE_FILES_H
#define AGENT_SNAPSHOT_RESTORE_FILES_H

#include "agent/snapshot/restore/restore.h"

#include <stddef.h>

static inline uint64_t must(long result, const char *what)
{
    return (uint64_t)restore_must(result, RESTORE_EXIT_FILES, what);
}

/* ---- files.c ---- */

/* NULL: there is no such row. */
const struct snapshot_descriptor *fd_find(const struct restore *r, uint32_t fd);
/* Moves both ends above all numbers of the process. */
void fd_lift(const struct restore *r, int32_t ends[2]);
/* Moves a new descriptor to its number. */
void fd_place(uint64_t made, const struct snapshot_descriptor *d);
void fd_set_flags(uint64_t fd, const struct snapshot_descriptor *d);
/* Sets a socket's buffer sizes and timeouts. */
void fd_set_options(uint64_t fd, const struct snapshot_descriptor *d);

/* ---- tcp.c ---- */

/* Makes all TCP connections and listeners, under their numbers. */
void restore_tcp(const struct restore *r);

#endif
