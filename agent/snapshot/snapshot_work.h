/* The work with snapshots that blocks: one piece at a time, on libuv's thread pool, with fields
 * that snapshots_disk.c has queued. A snapshot is open in two files in memory.
 *
 * Thread: a worker of the thread pool; nobody else touches the work meanwhile. */
#ifndef AGENT_SNAPSHOT_SNAPSHOT_WORK_H
#define AGENT_SNAPSHOT_SNAPSHOT_WORK_H

#include "agent/snapshot/snapshots.h"
#include "agent/snapshot/store/store.h"

#include <stdatomic.h>

enum snapshot_work_kind {
    WORK_PUT,
    WORK_GET,
    WORK_QUARANTINE,
    WORK_DELETE,
    WORK_VERIFY,
    WORK_TOUCHED, /* reads which pages an instance has written to */
};

struct snapshot_work {
    uv_work_t work;
    enum snapshot_work_kind kind;
    void *data; /* the caller's */
    struct snapshot_store *store;
    const atomic_bool *cancel;
    struct digest name;
    struct snapshot_key key; /* of what is put or got */
    struct snapshot_facts facts;
    const char *runners, *root; /* of PUT, as in snapshots_config */
    struct cell_restore files;  /* of what is put, or what was got */
    int pagemap;                /* of TOUCHED */
    bool touched;               /* what was got has its working set */
    uint64_t made_ms;           /* of the snapshot that the work is about */
    char reason[SNAPSHOT_TEXT_BYTES];
    void (*done)(void *data, struct status s, const char *message); /* of an order, or NULL */
    void *done_data;
    struct status status;
    struct errmsg msg;
};

/* Does the work. status and msg have the result, and the caller owns the files. CONFLICT: the
 * snapshot does not fit its key any more, since the node has changed. */
void snapshot_work_run(struct snapshot_work *w);

#endif
