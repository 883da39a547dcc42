/* Memory snapshots on the node's disk. A snapshot is two sequences of bytes, the state (some 100
 * KiB) and the memory (a sparse file, mostly holes and zeros), with the key that says where it may
 * run again. Its name is the digest of that key, so there is one snapshot a key.
 *
 *     FOLDER/index        what there is: one sealed list, replaced as a whole. Only what it names
 *                         exists; everything else is a leftover and goes when the store is opened
 *     FOLDER/ID.manifest  key, facts and the list of chunks of one snapshot
 *     FOLDER/ID.chunks    the chunks that were new when that snapshot was put, one behind the other
 *     FOLDER/ID.pages     its working set, where one was recorded
 *
 * Content is cut into chunks of 256 KiB; those of zeros are not stored, equal ones are stored once
 * for all snapshots (agent/snapshot/store/sealed.h). A manifest is sealed under a random key of its
 * own, which stands at its head, wrapped by a key that is derived from the store's secret.
 * Everything is AES-256-GCM.
 *
 * Who reads the disk learns: how many snapshots there are, their sizes and times, how well each
 * chunk packs, and which snapshots have chunks in common if he watches files come and go. Not: the
 * content, the functions' names, or whether a content that he guesses is there.
 *
 * Who writes to the disk is noticed. Every sealed text is bound to its purpose and to an id that is
 * named by something sealed: the index names manifests, a manifest names its chunks. So a file that
 * is cut, changed, of another snapshot, of an earlier time or from another cluster does not open:
 * an error (CORRUPT, or DENIED for another secret) that names it. What cannot be noticed is the
 * whole folder, or the index alone, as it was earlier: snapshots are then older or missing, and a
 * quarantine may be forgotten.
 *
 * Snapshots are a cache: losing one costs a cold start. A put is on disk when it returns; whatever
 * interrupts it leaves the whole snapshot or none. When there is no room, snapshots that were not
 * used for longest go, never one that is being read.
 *
 * Thread: any, several at once; every function but those that say so blocks on the disk, a put for
 * a second or so and a get for a fraction of one: call them on worker threads, not on a loop. */
#ifndef AGENT_SNAPSHOT_STORE_STORE_H
#define AGENT_SNAPSHOT_STORE_STORE_H

#include "agent/snapshot/format/layout.h"
#include "agent/snapshot/store/key.h"
#include "common/buffer.h"
#include "common/clock.h"
#include "common/ids.h"

#include <stdatomic.h>

constexpr uint64_t SNAPSHOT_STORE_MEMORY_BYTES_MAX = UINT64_C(32) << 30;
enum {
    SNAPSHOT_STORE_STATE_BYTES_MAX = 16 << 20,
    SNAPSHOT_STORE_RECORDS_MAX = 1024, /* records of quarantined ones included */
    SNAPSHOT_REASON_BYTES = 256,
    SNAPSHOT_STORE_THREADS_MAX = 8,
    SNAPSHOT_STORE_LARGE_BYTES = 64 << 20, /* A larger snapshot bypasses the page cache. */
    SNAPSHOT_SECRET_ID_BYTES = 64,
};

/* The secret that seals a store, with a public name ("cluster-3"), by which another secret is told
 * from damage. Agents with the same secret can fetch snapshots from each other. */
struct snapshot_secret {
    uint8_t bytes[32];
    char id[SNAPSHOT_SECRET_ID_BYTES];
};

struct snapshot_store_options {
    const char *folder;                   /* made when it is not there; its parent must be */
    uint64_t bytes_max;                   /* of all files together */
    uint64_t free_min;                    /* the free space that writes leave on the disk */
    const struct snapshot_secret *secret; /* copied, and wiped at the end */
    /* Older secrets, the newest first: snapshots that they have sealed stay usable. */
    const struct snapshot_secret *older;
    size_t older_count;
    const struct clock *clock; /* NULL: the machine's */
    unsigned threads;          /* that open one snapshot; 0: 2 */
    /* When the index cannot be used (damaged, another secret), begin with an empty store instead of
     * failing; msg then says why, and what was there is removed. */
    bool renew;
};

enum snapshot_offer { SNAPSHOT_STORE_OFFERED, SNAPSHOT_STORE_QUARANTINED };

/* Facts of a snapshot, for people and the agent. */
struct snapshot_facts {
    struct name function;
    struct name node; /* that made it */
};

struct snapshot_info {
    struct digest name; /* of the key */
    struct snapshot_key key;
    struct snapshot_facts facts;
    enum snapshot_offer offer;
    char reason[SNAPSHOT_REASON_BYTES]; /* of the quarantine, else "" */
    uint64_t quarantined_ms;            /* Unix times */
    uint64_t made_ms;
    uint64_t used_ms;
    uint64_t uses;
    uint64_t state_bytes;
    uint64_t memory_bytes; /* the length of the memory, holes included */
    uint64_t raw_bytes;    /* state and memory without chunks of zeros */
    uint64_t stored_bytes; /* the same on disk; chunks that others have too are counted in full */
};

struct snapshot_stats {
    uint64_t bytes; /* on disk */
    uint64_t bytes_max;
    uint64_t raw_bytes; /* of all snapshots together; more than bytes by what packing and sharing
                           save */
    uint64_t evicted;   /* since the store was opened */
    uint32_t offered;
    uint32_t quarantined;
};

struct snapshot_store;

/* Opens the folder and removes what an interrupted put or removal left. CORRUPT (the index is
 * damaged), DENIED (it is sealed with another secret, or the folder is not ours), UNSUPPORTED (of a
 * later version), IO, NOMEM. One store a folder: CONFLICT when a living process has it. */
struct status snapshot_store_open(struct snapshot_store **out,
                                  const struct snapshot_store_options *options, struct errmsg *msg);
/* Writes pending changes, wipes the keys, and frees the store; NULL is fine. No other call may be
 * running. */
void snapshot_store_close(struct snapshot_store *s);

/* Seals with another secret from this call on. Nothing is sealed again: stored snapshots stay in
 * use, and only snapshots of one secret share chunks. One call at a time; does not block on the
 * disk. NOMEM. */
struct status snapshot_store_rotate(struct snapshot_store *s, const struct snapshot_secret *secret);

/* Reports the sizes and counts of the store. Does not block on the disk. */
void snapshot_store_stats(struct snapshot_store *s, struct snapshot_stats *out);
/* All snapshots, oldest first; *out is freed with mem_free. NOMEM. Does not block on the disk. */
struct status snapshot_store_list(struct snapshot_store *s, struct snapshot_info **out,
                                  size_t *count);
/* Calls `visit` for each snapshot, under the store's lock. Does not block on the disk. */
void snapshot_store_visit(struct snapshot_store *s,
                          void (*visit)(void *data, const struct snapshot_info *info), void *data);
/* Finds one snapshot. NOT_FOUND. Does not block on the disk. */
struct status snapshot_store_find(struct snapshot_store *s, const struct digest *name,
                                  struct snapshot_info *out);

/* The result of a checkpoint. */
struct snapshot_made {
    const struct snapshot_key *key;
    const struct snapshot_facts *facts;
    struct bytes state;
    int memory_fd; /* borrowed; its position moves, so it is nobody else's meanwhile */
};

/* Stores a snapshot; one of the same key is replaced (also the record of a quarantined one: ask
 * snapshot_store_find before). cancel may be NULL; once it is true the put ends with CANCELED.
 * LIMIT (over the limits above, alone more than half of bytes_max, or the disk is full), INVALID
 * (the key), IO, NOMEM. After a failure nothing of it is there; others may have been evicted for
 * it. */
struct status snapshot_store_put(struct snapshot_store *s, const struct snapshot_made *made,
                                 const atomic_bool *cancel, struct digest *name,
                                 struct errmsg *msg);

struct snapshot_content {
    struct buffer state;
    int memory_fd; /* a new memfd, sealed against every change, holes where there are zeros */
    struct snapshot_range *ranges; /* the working set, as it was given; NULL: none */
    size_t ranges_count;
};
/* Closes the descriptor too, when it was not taken (fd_steal). Safe on what begins as
 * SNAPSHOT_CONTENT_NONE, and twice. */
void snapshot_content_close(struct snapshot_content *c);
#define SNAPSHOT_CONTENT_NONE ((struct snapshot_content){.memory_fd = -1})

/* Opens a snapshot into memory, and counts as a use. cancel as above. NOT_FOUND, DENIED (in
 * quarantine; msg has its reason), CORRUPT (msg names the file), CANCELED, IO, NOMEM. *out is
 * written only on success. */
struct status snapshot_store_get(struct snapshot_store *s, const struct digest *name,
                                 const atomic_bool *cancel, struct snapshot_content *out,
                                 struct errmsg *msg);
/* Reads and checks all of a snapshot's files, the content against its names, too. Errors as of
 * get. */
struct status snapshot_store_verify(struct snapshot_store *s, const struct digest *name,
                                    const atomic_bool *cancel, struct errmsg *msg);

/* Counts a use of a snapshot that is open already. Does not block on the disk: times and uses are
 * written with the next change, and when the store is closed. An unknown one is fine. */
void snapshot_store_touch(struct snapshot_store *s, const struct digest *name);
/* Records the working set that get returns; the ranges ascend and do not touch. INVALID, LIMIT,
 * NOT_FOUND, IO, NOMEM. */
struct status snapshot_store_set_ranges(struct snapshot_store *s, const struct digest *name,
                                        const struct snapshot_range *ranges, size_t count,
                                        struct errmsg *msg);

/* Takes a snapshot out of use: its content goes, its record stays with the reason (cut to fit).
 * Waits for those that read it. NOT_FOUND, IO, LIMIT (the disk is full: out of use all the same,
 * but the record may not outlive this store), NOMEM. */
struct status snapshot_store_quarantine(struct snapshot_store *s, const struct digest *name,
                                        const char *reason, struct errmsg *msg);
/* Removes a snapshot, or the record of one. Waits for those that read it. NOT_FOUND; IO and the
 * like as above. */
struct status snapshot_store_delete(struct snapshot_store *s, const struct digest *name,
                                    struct errmsg *msg);

#endif
