/* Packages in pieces: chunks of 256 KiB named by their SHA-256, and a folder that stores them.
 *
 * A store that is given data keys can encrypt its chunks and their file names.
 *
 * Thread: blocking. One owner opens, configures and closes a store; any thread may do the rest. */
#ifndef COMMON_STORE_CHUNKS_H
#define COMMON_STORE_CHUNKS_H

#include "common/buffer.h"
#include "common/function/package.h"
#include "common/ids.h"
#include "common/status.h"
#include "common/store/digest.h"

#include <stdatomic.h>
#include <stdint.h>

enum {
    CHUNK_BYTES = 256 << 10,
    CHUNKS_MAX = PACKAGE_BYTES_MAX / CHUNK_BYTES, /* of one package */
    CHUNK_FOLDERS = 256,                          /* of a store, by the names' first byte */
    CHUNK_BATCH_MAX = 32,                         /* written together */
};

/* The digests of a package's chunks, in order; the last chunk may be shorter. */
struct chunk_list {
    struct digest *digests;
    size_t count;
    uint64_t bytes;
};

/* LIMIT for more than PACKAGE_BYTES_MAX, IO, NOMEM. *out is written only on success and closed with
 * chunk_list_close. */
struct status chunk_list_of_bytes(struct bytes from, struct chunk_list *out, struct errmsg *msg);
struct status chunk_list_of_package(const struct package *p, struct chunk_list *out,
                                    struct errmsg *msg);
void chunk_list_close(struct chunk_list *l);

/* Replaces what out holds by chunk number index (from 0, within the package). IO, NOMEM. */
struct status chunk_of_package(const struct package *p, size_t index, struct buffer *out,
                               struct errmsg *msg);

struct chunk_store;
struct payload_names;

/* Opens the folder, making it when it is not there, and removes what an interrupted put left.
 * bytes_max bounds all chunks together; what is there may exceed it, then nothing more is taken.
 * IO, DENIED, NOMEM. */
struct status chunk_store_open(struct chunk_store **out, const char *folder, uint64_t bytes_max,
                               struct errmsg *msg);
/* The same for a store that may be large. It counts only the first few thousand chunks. Until
 * chunk_store_count has counted the rest, the census is low and the bytes are a high estimate. */
struct status chunk_store_open_uncounted(struct chunk_store **out, const char *folder,
                                         uint64_t bytes_max, struct errmsg *msg);
/* On one thread at a time. CANCELED, IO; a further call goes on from there. */
struct status chunk_store_count(struct chunk_store *s, const atomic_bool *canceled,
                                struct errmsg *msg);
bool chunk_store_is_counted(const struct chunk_store *s);
void chunk_store_close(struct chunk_store *s); /* frees s; NULL is fine */
/* From now on every write leaves disk_floor_bytes free. Call it before other threads use the
 * store. */
void chunk_store_use_floor(struct chunk_store *s, uint64_t raft_free_min);
/* The free space above that floor; UINT64_MAX without a floor. */
uint64_t chunk_store_disk_available(const struct chunk_store *s);

/* Stores a chunk; OK when it is there already. On return it is on disk. CORRUPT when the bytes have
 * another digest, INVALID when empty, LIMIT when longer than CHUNK_BYTES or the store (or the disk)
 * is full, IO. Unchanged after a failure. */
struct status chunk_store_put(struct chunk_store *s, const struct digest *digest, struct bytes data,
                              struct errmsg *msg);
/* The same for up to CHUNK_BATCH_MAX chunks, which share the waits for the disk. */
struct chunk_write {
    struct digest digest;
    struct bytes data;
    bool essential;       /* Neither bytes_max nor the floor refuses it. */
    struct status status; /* the result, with msg */
    struct errmsg msg;
};
void chunk_store_put_all(struct chunk_store *s, struct chunk_write *writes, size_t count);
/* Another thread's chunk is visible shortly before it is durable. Waits until all chunks that were
 * visible before the call are durable. */
void chunk_store_settle(struct chunk_store *s);
bool chunk_store_has(const struct chunk_store *s, const struct digest *digest);
/* The same, and the chunk counts as asked for at this time: see chunk_collection. */
bool chunk_store_renew(struct chunk_store *s, const struct digest *digest);
/* The chunk's size if it was last put or renewed before that Unix time; else 0. */
uint64_t chunk_store_bytes_before(const struct chunk_store *s, const struct digest *digest,
                                  uint64_t before_ms);
/* Replaces what out holds by the chunk. NOT_FOUND. CORRUPT when the disk has damaged it: the
 * chunk then counts as missing, so that it can be fetched and put again. UNAVAILABLE: its data key
 * is not known, and the store does not encrypt yet. */
struct status chunk_store_get(struct chunk_store *s, const struct digest *digest,
                              struct buffer *out, struct errmsg *msg);
/* The same, but a damaged chunk is left where it is, and no miss is counted. */
struct status chunk_store_read(const struct chunk_store *s, const struct digest *digest,
                               struct buffer *out, struct errmsg *msg);
/* The same for a caller that verifies the data in another way: it may be damaged. */
struct status chunk_store_read_unverified(const struct chunk_store *s, const struct digest *digest,
                                          struct buffer *out, struct errmsg *msg);
/* Removes every chunk that keep does not want. *removed_bytes may be NULL. IO for the first that
 * could not be removed. */
struct status chunk_store_collect(struct chunk_store *s,
                                  bool (*keep)(void *data, const struct digest *digest), void *data,
                                  uint64_t *removed_bytes, struct errmsg *msg);

/* The same in parts, for an owner that has other things to do: one of the store's folders each
 * time, and only chunks that were put and renewed before a time. The owner fills the first three
 * and may replace what data points to between two parts. */
struct chunk_collection {
    uint64_t before_ms; /* Unix */
    bool (*keep)(void *data, const struct digest *digest);
    void *data;
    unsigned folder; /* the next one; CHUNK_FOLDERS: all are done */
    uint64_t seen, removed_bytes;
};
/* IO for the first chunk that could not be removed; the rest of that folder is left out. */
struct status chunk_store_collect_part(struct chunk_store *s, struct chunk_collection *c,
                                       struct errmsg *msg);

/* Lets the store read encrypted chunks. names, with its keyring, is borrowed for the store's life.
 * Call it before other threads use the store. */
void chunk_store_use_keys(struct chunk_store *s, struct payload_names *names);
/* From now on chunks are written encrypted. The keyring must have all of the cluster's keys: a
 * chunk under an unknown key counts as damaged. */
void chunk_store_encrypt(struct chunk_store *s);
/* The data keys that no chunk may stay under. Zeros: all keys may stay in use. */
struct chunk_key_rule {
    uint32_t requested_below; /* all keys below this ID */
    uint32_t expiring_below;  /* the same, except for the first key, which is never dropped */
};
/* Rewrites the chunks that are unencrypted or under such a key, in a store that encrypts. A damaged
 * chunk is removed and counts as a miss. CANCELED, NOMEM, and the errors of a put. */
struct status chunk_store_convert(struct chunk_store *s, struct chunk_key_rule rule,
                                  const atomic_bool *canceled, struct errmsg *msg);
/* Whether a conversion has nothing to do. Do not call it during a conversion. */
bool chunk_store_is_converted(const struct chunk_store *s, struct chunk_key_rule rule);
/* old_key is an upper bound: it may include chunks that have been removed. */
struct chunk_census {
    uint64_t chunks, plain, old_key;
};
struct chunk_census chunk_store_census(const struct chunk_store *s);

uint64_t chunk_store_bytes(const struct chunk_store *s);
/* How often chunk_store_get found a chunk missing or damaged since the store was opened. */
uint64_t chunk_store_misses(const struct chunk_store *s);

/* Reads a package's chunks one behind the other, for package_unpack(chunk_reader_read, &reader,
 * ...). The owner closes buffer. */
struct chunk_reader {
    struct chunk_store *store;
    const struct digest *digests;
    size_t count;
    size_t next;
    struct buffer buffer;
};
struct status chunk_reader_read(void *reader, struct bytes *piece, struct errmsg *msg);

#endif
