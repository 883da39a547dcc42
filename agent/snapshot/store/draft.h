/* A snapshot that is being written: its chunks are needed, so that nobody removes them, and one
 * file holds those that are new. The owner fills in manifest.info and the rows of manifest.chunks
 * with place and name; where a chunk lies is the draft's to know.
 *
 *     draft_open -> (draft_has or draft_write for each row)* -> draft_commit -> draft_close
 *
 * Thread: the owner's; blocks on the disk. */
#ifndef AGENT_SNAPSHOT_STORE_DRAFT_H
#define AGENT_SNAPSHOT_STORE_DRAFT_H

#include "agent/snapshot/store/store_internal.h"

struct draft {
    struct snapshot_store *store;
    struct file_id id;
    struct pack *pack; /* NULL: no new chunk yet */
    struct snapshot_manifest manifest;
    struct chunk **chunks; /* one for each row of the manifest; NULL: not there yet */
    size_t chunks_capacity;
    uint64_t bytes; /* disk space of its chunks, shared ones included */
    bool committed;
};

/* Begins a snapshot. IO when the system gives no random bytes. */
struct status draft_open(struct draft *d, struct snapshot_store *s, struct errmsg *msg);
/* Adds a row to the manifest; its number is manifest.chunks_count - 1. NOMEM. */
struct status draft_row(struct draft *d, uint32_t place, const struct chunk_name *name);
/* Whether the store has the chunk of this row. The chunk then stays until draft_close. */
bool draft_has(struct draft *d, size_t row);
/* Stores the chunk of a row. LIMIT (no room), IO, NOMEM. */
struct status draft_write(struct draft *d, size_t row, struct bytes sealed, struct errmsg *msg);
/* Brings everything to the disk and into the index. Every row has its chunk. LIMIT, IO, NOMEM. */
struct status draft_commit(struct draft *d, struct errmsg *msg);
/* Drops everything that was not committed. Safe after a failed draft_open and on zeroed memory. */
void draft_close(struct draft *d);

#endif
