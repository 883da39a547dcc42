/* The memory of a snapshot in the making: a sparse file, filled from the start. Pages of zeros
 * become holes.
 *
 * Thread: the caller's. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_MEMORY_H
#define AGENT_SNAPSHOT_CHECKPOINT_MEMORY_H

#include "common/status.h"

#include <stdint.h>

struct memory {
    int fd; /* borrowed */
    uint64_t page_bytes;
    uint64_t used;  /* a multiple of the page size */
    uint64_t left;  /* bytes that may still be written */
    uint64_t most;  /* the limit of `used`, holes included */
    uint8_t *block; /* the buffer for one read */
};

/* Begins the memory file. fd is an empty file. bytes_max bounds the bytes written there: the
 * process decides how much memory it has, and pays for none of it here. NOMEM. */
struct status memory_open(struct memory *m, int fd, uint64_t bytes_max, struct errmsg *msg);
void memory_close(struct memory *m);

/* Counts what the caller has written to the file itself, before anything is reserved. UNSUPPORTED:
 * over the limit; IO. */
struct status memory_adopt(struct memory *m, struct errmsg *msg);

/* Reserves `bytes` at the end, rounded up to pages; they are holes until memory_copy or memory_put
 * fills them. Returns their offset. Exceeding a limit becomes an error of the next copy. */
uint64_t memory_reserve(struct memory *m, uint64_t bytes);

/* Copies bytes of `from` (a file, or a process's memory) at `position` to `offset`. Pages that
 * cannot be read because a file behind them has ended stay holes. UNSUPPORTED: over the limit; IO,
 * NOMEM. */
struct status memory_copy(struct memory *m, int from, uint64_t position, uint64_t bytes,
                          uint64_t offset, struct errmsg *msg);

/* Writes bytes at `offset`. Errors as above. */
struct status memory_put(struct memory *m, const void *data, size_t size, uint64_t offset,
                         struct errmsg *msg);

/* Gives the file its whole size. IO. */
struct status memory_finish(struct memory *m, struct errmsg *msg);

#endif
