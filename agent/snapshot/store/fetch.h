/* Snapshots from other agents that have the same secret. What travels is sealed as on the disk, so
 * whoever carries it learns nothing, and everything is checked on arrival, each chunk also against
 * the name of its content: nobody can spoil a chunk that other snapshots share. What a snapshot is
 * as a whole is believed, as everything is that an agent with the secret says.
 *
 * The agent that has it answers snapshot_store_manifest and then snapshot_store_chunk; no state is
 * kept between them. The agent that wants it:
 *
 *     snapshot_fetch_open(manifest)
 *         -> (snapshot_fetch_missing -> snapshot_fetch_check -> snapshot_fetch_put)*
 *         -> snapshot_fetch_commit -> snapshot_fetch_close
 *
 * Thread: any, and one call on a fetch at a time, except for snapshot_fetch_check. All others block
 * on the disk. */
#ifndef AGENT_SNAPSHOT_STORE_FETCH_H
#define AGENT_SNAPSHOT_STORE_FETCH_H

#include "agent/snapshot/store/store.h"

/* Appends `size` bytes from `offset` on of a snapshot's manifest, or fewer at its end. NOT_FOUND,
 * DENIED (in quarantine), IO, NOMEM. */
struct status snapshot_store_manifest(struct snapshot_store *s, const struct digest *name,
                                      uint64_t offset, size_t size, struct buffer *out,
                                      struct errmsg *msg);
/* Appends the chunk with that number in the manifest: at most CHUNK_SEALED_BYTES_MAX. NOT_FOUND
 * also for a number that is too high; the rest as of snapshot_store_get. */
struct status snapshot_store_chunk(struct snapshot_store *s, const struct digest *name,
                                   uint64_t number, struct buffer *out, struct errmsg *msg);

struct snapshot_fetch;

/* Begins to fetch the snapshot of a manifest. EXISTS (the store has it, as good), DENIED (another
 * secret), CORRUPT, UNSUPPORTED, NOMEM, IO. */
struct status snapshot_fetch_open(struct snapshot_fetch **out, struct snapshot_store *s,
                                  struct bytes manifest, struct errmsg *msg);
/* Returns what the manifest says: compare its key before you fetch chunks. */
const struct snapshot_info *snapshot_fetch_info(const struct snapshot_fetch *f);
/* Moves *first on to the next missing chunk, and returns how many missing chunks follow one another
 * from there, at most `max`; 0: none. Chunks that the store has stay until the fetch is closed. */
uint32_t snapshot_fetch_missing(struct snapshot_fetch *f, uint32_t max, uint32_t *first);

/* The buffers with which one thread checks chunks. NULL when out of memory. */
struct chunk_checker *chunk_checker_new(void);
/* Wipes and frees; NULL is fine. */
void chunk_checker_free(struct chunk_checker *c);

/* Only snapshot_fetch_check fills this in. */
struct checked_chunk {
    uint32_t number;
    struct bytes sealed; /* borrowed */
};

/* Checks a chunk that has arrived. Several threads may do so while another stores chunks. CORRUPT
 * (changed, another chunk, or the other agent has replaced the snapshot), INVALID (no such number),
 * NOMEM. */
struct status snapshot_fetch_check(const struct snapshot_fetch *f, struct chunk_checker *checker,
                                   uint32_t number, struct bytes sealed, struct checked_chunk *out,
                                   struct errmsg *msg);
/* Stores a chunk behind the previous one. LIMIT (no space), IO, NOMEM. */
struct status snapshot_fetch_put(struct snapshot_fetch *f, const struct checked_chunk *chunk,
                                 struct errmsg *msg);
/* Adds the snapshot to the store; it is on disk then. INVALID while chunks are missing; LIMIT, IO,
 * NOMEM. */
struct status snapshot_fetch_commit(struct snapshot_fetch *f, struct errmsg *msg);
/* Frees the fetch, and removes chunks that were not committed. NULL is fine. */
void snapshot_fetch_close(struct snapshot_fetch *f);

#endif
