/* State and functions that the files of the store share. Two locks, taken in this order:
 *
 *     changes   held by who removes or replaces snapshots or writes the index; blocks on the disk
 *     lock      guards every field; held shortly
 *
 * A snapshot is read without a lock: its reader is counted, and who removes it waits for that. */
#ifndef AGENT_SNAPSHOT_STORE_STORE_INTERNAL_H
#define AGENT_SNAPSHOT_STORE_STORE_INTERNAL_H

#include "agent/snapshot/store/chunk_files.h"

#include <pthread.h>

#define INDEX_NAME "index"
#define INDEX_NEW "index.new"
#define MANIFEST_SUFFIX ".manifest"
#define PAGES_SUFFIX ".pages"

struct snapshot {
    struct file_id id;
    struct snapshot_info info;
    struct chunk **chunks; /* NULL for one that is in quarantine or whose manifest is damaged */
    size_t chunks_count;
    uint64_t other_bytes; /* disk space of its manifest and pages */
    uint64_t pages_bytes;
    unsigned readers;
};

struct snapshot_store {
    int folder;
    char *path;
    uint64_t bytes_max, free_min;
    unsigned threads;
    const struct clock *clock;
    _Atomic(struct store_secret *) secrets; /* the newest; all live as long as the store */
    pthread_mutex_t changes;
    pthread_mutex_t lock;
    pthread_cond_t read; /* signalled when a snapshot loses a reader */
    struct snapshot *snapshots[SNAPSHOT_STORE_RECORDS_MAX];
    size_t count;
    struct chunk_files files;
    uint64_t other_bytes;
    uint64_t evicted;
    bool index_old; /* the index on the disk is out of date */
};

/* Returns the secret that seals new files. */
static inline const struct store_secret *store_secret(struct snapshot_store *s)
{
    return atomic_load(&s->secrets);
}

/* Frees a snapshot's memory; its files stay. NULL is fine. */
void snapshot_free(struct snapshot *p);
/* Takes a snapshot out of the list, and keeps the order of the others. */
struct snapshot *store_take(struct snapshot_store *s, size_t place);

/* Evicts until `size` more bytes fit. The caller holds no lock. LIMIT when they never will. */
struct status store_make_room(struct snapshot_store *s, uint64_t size, struct errmsg *msg);
/* Adds a snapshot whose files are complete to the index, in place of one of the same name. IO,
 * LIMIT, NOMEM; nothing has changed then, and the snapshot is still the caller's. */
struct status store_publish(struct snapshot_store *s, struct snapshot *taken, struct errmsg *msg);

/* Replaces the index. The caller holds `changes`. */
struct status store_index_write(struct snapshot_store *s, struct errmsg *msg);
/* Turns an errno into a status whose message has the file's path. */
struct status store_file_fail(const struct snapshot_store *s, const char *name, int error,
                              struct errmsg *msg);
/* Writes and syncs a new file in the store's folder. LIMIT, IO; it is not there then. */
struct status store_write(struct snapshot_store *s, const char *name, struct bytes data,
                          struct errmsg *msg);
/* Appends a file. CORRUPT when it is not there, or larger than `max`. IO, NOMEM. */
struct status store_read(const struct snapshot_store *s, const char *name, size_t max,
                         struct buffer *out, struct errmsg *msg);

/* A snapshot that is being read; it cannot be removed until reading_end. */
struct snapshot_reading {
    struct snapshot_store *store;
    struct snapshot *snapshot;
    struct snapshot_manifest manifest;
};
/* Begins to read a snapshot. NOT_FOUND, DENIED (in quarantine), CORRUPT, IO, NOMEM; reading_end is
 * not needed then. */
struct status reading_begin(struct snapshot_store *s, const struct digest *name,
                            struct snapshot_reading *out, struct errmsg *msg);
/* The same without reading the manifest, which is megabytes long for a large snapshot. */
struct status reading_hold(struct snapshot_store *s, const struct digest *name,
                           struct snapshot_reading *out, struct errmsg *msg);
void reading_end(struct snapshot_reading *r, bool used);
/* Reads the working set, which is only advice; NULL when there is none that can be used. The caller
 * frees it with mem_free. */
void reading_ranges(const struct snapshot_reading *r, struct snapshot_range **out, size_t *count);
/* Opens a pack of the manifest, by its number there; -1 with errno. The caller closes it. */
int pack_open(const struct snapshot_reading *r, uint32_t number);
/* Reads a sealed chunk from its pack (fd, as pack_open gave it) to out, which has room for it.
 * CORRUPT (msg names the file), IO. */
struct status sealed_read(const struct snapshot_reading *r, int fd, const struct stored_chunk *c,
                          uint8_t *out, struct errmsg *msg);

#endif
