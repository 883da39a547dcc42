/* Payloads outside the log: a folder of files, found by the SHA-256 of what they hold.
 *
 *     FOLDER/ab/cdef...       the payload, sealed when there is a cluster key
 *     FOLDER/ab/cdef....key   its own key, sealed; not there: the payload is plain
 *     FOLDER/new.N            while one is written
 *
 * abcdef... is the digest, or, when files are sealed, a name that only the key makes out of it (80
 * digits instead of 64): nobody who reads the disk can then look whether a guessed payload is
 * there. Files of both kinds are found; payload_store_key_names tells which are made.
 *
 * A put is on disk once it returns: key first, then payload, each written to a new.N, synced and
 * renamed, then the folder synced. Whatever a crash leaves in between is removed by the next open
 * (new.N, a key without a payload) or is a whole payload. A delete takes the key first. Every read
 * checks the digest; a payload that fails it is removed, so that it can be fetched again.
 *
 * Thread: any, blocking; operations on one payload exclude each other. */
#ifndef SCHEDULER_PAYLOADS_PAYLOAD_STORE_H
#define SCHEDULER_PAYLOADS_PAYLOAD_STORE_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"

#include <stdint.h>

enum {
    PAYLOAD_STORE_BYTES_MAX = 4 << 20, /* of one payload */
    PAYLOAD_STORE_NAME_BYTES = DIGEST_BYTES + 8,
};

/* How files are sealed; all NULL: they are not. */
struct payload_sealing {
    void *data;
    /* Appends the file's content, and that of its key file (left empty: the file is plain).
     * UNAVAILABLE: not now, the put fails so. */
    struct status (*seal)(void *data, const struct digest *digest, struct bytes plain,
                          struct buffer *file, struct buffer *key_file);
    /* Appends the payload. NOT_FOUND: the key that sealed the key file is not known here (yet). */
    struct status (*open)(void *data, const struct digest *digest, struct bytes file,
                          struct bytes key_file, struct buffer *plain);
    /* Destroys a key file; NULL: it is unlinked. */
    struct status (*shred)(const char *key_path, struct errmsg *msg);
    /* The name of a payload's files, always the same. UNAVAILABLE: there is no key yet. */
    struct status (*name)(void *data, const struct digest *digest,
                          uint8_t out[PAYLOAD_STORE_NAME_BYTES]);
    /* The payload of a name. CORRUPT: the key did not make it. UNAVAILABLE as above. */
    struct status (*named)(void *data, const uint8_t name[PAYLOAD_STORE_NAME_BYTES],
                           struct digest *out);
};

/* Where a put or a delete can be made to fail, by tests. */
enum payload_step {
    PAYLOAD_STEP_WRITE,  /* before the bytes of a file */
    PAYLOAD_STEP_SYNC,   /* they are written, not synced */
    PAYLOAD_STEP_NAME,   /* synced, still new.N */
    PAYLOAD_STEP_FOLDER, /* named, the folder not synced */
    PAYLOAD_STEP_UNLINK, /* of a delete: the key is gone, the payload is there */
};
enum { PAYLOAD_FAULT_CRASH = -1 };

struct payload_store_config {
    const char *folder; /* made when it is not there; its parent must be */
    uint64_t bytes_max; /* of all files; what is there may exceed it, then nothing is taken */
    /* raft.free_min. Payloads leave the floor that disk_floor_bytes derives from it. */
    uint64_t free_bytes_min;
    struct payload_sealing sealing;
    /* 0: go on; an errno: this step fails so; PAYLOAD_FAULT_CRASH: the call ends here, nothing is
     * cleaned up. NULL: none. */
    int (*fault)(void *data, enum payload_step step);
    void *fault_data;
};

struct payload_store_stats {
    uint64_t count, bytes; /* payloads; of all files */
    uint64_t corrupt;      /* found so and removed, since open */
};

struct payload_store;

/* Counts what is there, which takes a second for some 500,000 payloads. IO, DENIED, NOMEM. */
struct status payload_store_open(struct payload_store **out,
                                 const struct payload_store_config *config, struct errmsg *msg);
void payload_store_close(struct payload_store *s); /* frees s; NULL is fine */

/* Stores a payload. When it is there already it is read and checked, and its age starts anew.
 * CORRUPT: the bytes have another digest. INVALID: empty. LIMIT: over PAYLOAD_STORE_BYTES_MAX, or
 * the store or the disk is full. UNAVAILABLE: it cannot be sealed yet. IO, NOMEM. Unchanged after a
 * failure. */
struct status payload_store_put(struct payload_store *s, const struct digest *digest,
                                struct bytes data, struct errmsg *msg);
bool payload_store_has(const struct payload_store *s, const struct digest *digest);
/* Replaces what out holds. NOT_FOUND. CORRUPT: it was damaged, and is removed. UNAVAILABLE: the key
 * to open it is not known here. IO, NOMEM. */
struct status payload_store_get(struct payload_store *s, const struct digest *digest,
                                struct buffer *out, struct errmsg *msg);
/* One that is not there is fine. Its key is gone on return; a power cut may bring a payload back
 * until payload_store_sync. IO. */
struct status payload_store_delete(struct payload_store *s, const struct digest *digest,
                                   struct errmsg *msg);
/* Deletes every payload for good, also those whose names no key here can read. Nothing else may use
 * the store meanwhile. IO: some are left, call it again. */
struct status payload_store_clear(struct payload_store *s, struct errmsg *msg);
/* From now on payloads are stored under names that need the key; nothing where files are not
 * sealed. */
void payload_store_key_names(struct payload_store *s);
/* After payload_store_key_names: renames what was stored before, as much of it as can be. IO,
 * LIMIT, NOMEM, UNAVAILABLE: some still have the old name, call it again. */
struct status payload_store_rename(struct payload_store *s, struct errmsg *msg);
/* Makes deletions last. IO. */
struct status payload_store_sync(struct payload_store *s, struct errmsg *msg);
/* Calls fn for every payload, in no order, until it answers false; written_s: Unix time of its last
 * put. Payloads put, renamed or deleted meanwhile may be missed or seen. Removes files of another
 * cluster, which nobody can find. IO. */
struct status payload_store_each(struct payload_store *s,
                                 bool (*fn)(void *data, const struct digest *digest, uint64_t bytes,
                                            int64_t written_s),
                                 void *data, struct errmsg *msg);
struct payload_store_stats payload_store_stats(struct payload_store *s);

#endif
