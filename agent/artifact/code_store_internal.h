/* What code_store.c, on the loop, shares with code_store_work.c, on the thread pool. */
#ifndef AGENT_ARTIFACT_CODE_STORE_INTERNAL_H
#define AGENT_ARTIFACT_CODE_STORE_INTERNAL_H

#include "agent/artifact/code_store.h"
#include "common/digests.h"
#include "common/mem.h"
#include "common/store/chunks.h"

#define HASH_NONFATAL_OOM 1
#define uthash_malloc(size) mem_alloc(size)
#define uthash_free(p, size) mem_free(p)
#include <uthash.h>
#include <utlist.h>

/* ABSENT -> FETCHING -> HERE -> REMOVING -> (forgotten, or FETCHING when somebody asked
 * meanwhile) */
enum revision_state { REVISION_FETCHING, REVISION_HERE, REVISION_REMOVING };

enum work_kind { WORK_VERIFY, WORK_SCAN, WORK_PUT, WORK_UNPACK, WORK_REMOVE };

struct revision {
    struct digest id;
    struct code_store *code;
    enum revision_state state;
    uint32_t refs;
    struct disk_use use;
    uint64_t bytes; /* of the unpacked files */
    bool paused;    /* the fetch waits for disk space */
    struct code_store_wait *waits;
    struct digest *chunks;
    uint32_t chunks_count;
    bool *missing;    /* of each chunk, after the scan */
    uint32_t next;    /* to be asked for */
    uint32_t asked;   /* without an answer yet */
    uint32_t storing; /* puts that run */
    uint32_t works;   /* of any kind that run: the revision stays for them */
    bool verifying;   /* The fetch begins only if the files turn out to be damaged. */
    bool unpacking;
    uint32_t repeats; /* of this fetch */
    bool damaged;     /* a chunk was not what it should be */
    uint64_t number;  /* of this fetch: answers to older ones are dropped */
    struct status failed;
    uint8_t tries[CHUNKS_MAX]; /* the requests for each chunk in this fetch */
    char message[ERRMSG_BYTES_MAX];
    bool doubted;         /* Its files are verified before the next start. */
    bool corrupt;         /* Its files differ from their recorded digest. */
    uint64_t verified_ms; /* Unix time */
    UT_hash_handle hh;
};

struct code_store_work {
    uv_work_t work;
    enum work_kind kind;
    struct revision *revision;
    struct code_store *code;
    uint32_t index; /* PUT: of the chunk */
    struct status status;
    struct errmsg msg;
    struct buffer data; /* PUT: the chunk */
    uint64_t bytes;     /* UNPACK: of the unpacked files */
};

struct code_store {
    uv_loop_t *loop;
    struct code_store_env env;
    struct chunk_store *store;
    uv_mutex_t store_lock; /* the store is one thread's at a time */
    uint64_t chunk_bytes_max;
    char data[CODE_STORE_PATH_BYTES_MAX];
    bool moved; /* out of `data` */
    char folder[CODE_STORE_PATH_BYTES_MAX];
    struct revision *revisions; /* oldest first */
    struct disk_budget *budget;
    _Atomic uint64_t chunk_bytes; /* of the store, which the loop reads without the lock */
    /* A sweep deletes the chunks that no running fetch needs. */
    uv_work_t sweep;
    struct digests sweep_spares;
    bool sweeping, sweep_due;
    uint32_t works;
    uint64_t number_last;
    bool closing;
};

/* The request's data is a struct code_store_work. */
void code_store_work_run(uv_work_t *work);
/* The request's data is the store. Deletes the chunks that are not in sweep_spares. */
void code_store_sweep_run(uv_work_t *work);
struct status code_store_folder_remove(const char *folder, struct errmsg *msg);
uint64_t code_store_folder_bytes(char *path);

#endif
