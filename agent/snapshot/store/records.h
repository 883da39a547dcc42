/* The store's index and manifests, and their encoding. Both begin in the clear:
 *
 *     u32 magic | u32 version | u32 size, id of the secret | ...
 *     index:     ... | sealed: u32 rows | row: id 16, info
 *     manifest:  ... | id 16 | its key, sealed by the store's | sealed: info, packs, chunks
 *     pages:     ... | sealed: u32 ranges | range: u32 first, u32 count
 *
 * Thread: any; there is no shared state. */
#ifndef AGENT_SNAPSHOT_STORE_RECORDS_H
#define AGENT_SNAPSHOT_STORE_RECORDS_H

#include "agent/snapshot/store/sealed.h"
#include "agent/snapshot/store/store.h"

enum {
    FILE_ID_BYTES = 16,
    FILE_ID_STRING_BYTES = 2 * FILE_ID_BYTES + 1,
    /* the alignment of a chunk in its file, so that its place can be given back */
    CHUNK_ALIGN = 4096,
    SNAPSHOT_MANIFEST_PACKS_MAX = 1 << 16,
    SNAPSHOT_MANIFEST_BYTES_MAX = 64 << 20,
    INDEX_BYTES_MAX = 64 << 20,
    RANGES_FILE_BYTES_MAX = 1 << 20,
};
constexpr uint64_t PACK_BYTES_MAX = UINT64_C(1) << 40;

/* Random; the name of a snapshot's files. */
struct file_id {
    uint8_t v[FILE_ID_BYTES];
};

/* Makes a random id. IO when the system gives no random bytes. */
struct status file_id_make(struct file_id *out);
void file_id_format(const struct file_id *id, char out[FILE_ID_STRING_BYTES]);
/* Reads the 32 digits at the beginning of text; false when they are not there. */
bool file_id_parse(const char *text, struct file_id *out);
bool file_id_equal(const struct file_id *a, const struct file_id *b);

/* One chunk of a snapshot. Places count chunks of content: those of the state come first, those of
 * the memory begin at snapshot_state_places. Places without a chunk are zeros. */
struct stored_chunk {
    struct chunk_name name;
    uint64_t offset; /* in the file packs[pack].chunks */
    uint32_t size;   /* sealed */
    uint32_t place;
    uint32_t pack;
};

/* The secrets that the files of a store are sealed under: the newest one seals; older ones open
 * what they have sealed. */
struct store_secret {
    struct snapshot_keys keys;
    char id[SNAPSHOT_SECRET_ID_BYTES];
    struct store_secret *older; /* or NULL */
};

struct snapshot_manifest {
    struct snapshot_info info;
    const struct store_secret *secret; /* the secret that names its chunks; borrowed */
    struct file_id *packs;
    size_t packs_count, packs_capacity;
    struct stored_chunk *chunks; /* places ascend */
    size_t chunks_count, chunks_capacity;
};
/* Wipes and frees; safe on zeroed memory and twice. */
void snapshot_manifest_close(struct snapshot_manifest *m);

static inline uint32_t snapshot_state_places(const struct snapshot_info *i)
{
    return (uint32_t)((i->state_bytes + SNAPSHOT_CHUNK_BYTES - 1) / SNAPSHOT_CHUNK_BYTES);
}
static inline uint32_t snapshot_places(const struct snapshot_info *i)
{
    return snapshot_state_places(i) +
           (uint32_t)((i->memory_bytes + SNAPSHOT_CHUNK_BYTES - 1) / SNAPSHOT_CHUNK_BYTES);
}
/* Returns how many bytes the content has at a place. */
size_t snapshot_place_bytes(const struct snapshot_info *i, uint32_t place);

/* Appends the file of a manifest, sealed under a new key. NOMEM, IO, INVALID (its snapshot's
 * key). */
struct status snapshot_manifest_seal(const struct store_secret *secret, const struct file_id *id,
                                     const struct snapshot_manifest *m, struct buffer *out,
                                     struct errmsg *msg);
/* id may be NULL: whichever it has. DENIED (another secret), CORRUPT (cut, changed, of another id),
 * UNSUPPORTED (of a later version), NOMEM. *out is written only on success. */
struct status snapshot_manifest_open(const struct store_secret *secret, const struct file_id *id,
                                     struct bytes file, struct snapshot_manifest *out,
                                     struct errmsg *msg);
/* The inner half of snapshot_manifest_open. CORRUPT, NOMEM. */
struct status snapshot_manifest_decode(struct bytes body, struct snapshot_manifest *out,
                                       struct errmsg *msg);

struct index_row {
    struct file_id id;
    struct snapshot_info info;
};
/* As for manifests. */
struct status index_seal(const struct store_secret *secret, const struct index_row *rows,
                         size_t count, struct buffer *out, struct errmsg *msg);
/* *rows is freed with mem_free. */
struct status index_open(const struct store_secret *secret, struct bytes file,
                         struct index_row **rows, size_t *count, struct errmsg *msg);
struct status index_decode(struct bytes body, struct index_row **rows, size_t *count,
                           struct errmsg *msg);

/* Seals the working set of a snapshot. The caller has checked its ranges. NOMEM, IO. */
struct status ranges_seal(const struct store_secret *secret, const struct file_id *id,
                          const struct snapshot_range *ranges, size_t count, struct buffer *out);
/* Opens the working set of a snapshot; the caller checks its ranges. CORRUPT, DENIED, UNSUPPORTED,
 * NOMEM. *ranges is freed with mem_free. */
struct status ranges_open(const struct store_secret *secret, const struct file_id *id,
                          struct bytes file, struct snapshot_range **ranges, size_t *count);

#endif
