/* Snapshots from other agents that have the same secret. What travels is sealed as on the disk, so
 * whoever carries it learns nothing, and everything is checked on arrival, each chunk also against
 * the name of its content: nobody can spoil a chunk that other snapshots share. What a snapshot is
 * as a whole is believed, as everything is that an agent with the secret says.
 *
 * The one that has it answers snapshot_store_manifest and then snapshot_store_chunks; no state is
 * kept between them. The one that wants it:
 *
 *     snapshot_fetch_open(manifest) -> (snapshot_fetch_next -> snapshot_fetch_put)*
 *         -> snapshot_fetch_commit -> snapshot_fetch_close
 *
 * Thread: any, a fetch one at a time; all block on the disk. */
#ifndef AGENT_SNAPSHOT_STORE_FETCH_H
#define AGENT_SNAPSHOT_STORE_FETCH_H

#include "agent/snapshot/store/store.h"

/* Appends the manifest of a snapshot. Errors as of snapshot_store_get. */
NODISCARD struct status snapshot_store_manifest(struct snapshot_store *s, const struct digest *name,
                                                struct buffer *out, struct errmsg *msg);
/* Appends `count` chunks, by their numbers in the manifest from `first` on, one behind the other:
 * at most 256 KiB and a few bytes each. sizes[i] becomes what the i-th takes. NOT_FOUND also for a
 * number that is too high; the rest as above. */
NODISCARD struct status snapshot_store_chunks(struct snapshot_store *s, const struct digest *name,
                                              uint32_t first, uint32_t count, struct buffer *out,
                                              uint32_t *sizes, struct errmsg *msg);

struct snapshot_fetch;

/* Begins to fetch the snapshot of a manifest. EXISTS (the store has it, as good), DENIED (another
 * secret), CORRUPT, UNSUPPORTED, NOMEM, IO. */
NODISCARD struct status snapshot_fetch_open(struct snapshot_fetch **out, struct snapshot_store *s,
                                            struct bytes manifest, struct errmsg *msg);
/* Returns what the manifest says: compare its key before you fetch chunks. */
const struct snapshot_info *snapshot_fetch_info(const struct snapshot_fetch *f);
/* Returns the next missing chunks: how many, at most max, that follow one another from *first on;
 * 0: none is missing. Chunks that the store has stay in it until the fetch is closed. */
uint32_t snapshot_fetch_next(struct snapshot_fetch *f, uint32_t max, uint32_t *first);
/* The same from the chunk *first on. */
uint32_t snapshot_fetch_after(struct snapshot_fetch *f, uint32_t max, uint32_t *first);
/* Stores a chunk that was asked for. CORRUPT (changed, another chunk, or the other agent has
 * replaced the snapshot), INVALID (no such number), LIMIT (no room), IO, NOMEM. */
NODISCARD struct status snapshot_fetch_put(struct snapshot_fetch *f, uint32_t number,
                                           struct bytes sealed, struct errmsg *msg);
/* Adds the snapshot to the store; it is on disk then. INVALID while chunks are missing; LIMIT, IO,
 * NOMEM. */
NODISCARD struct status snapshot_fetch_commit(struct snapshot_fetch *f, struct errmsg *msg);
/* Frees the fetch, and removes chunks that were not committed. NULL is fine. */
void snapshot_fetch_close(struct snapshot_fetch *f);

#endif
