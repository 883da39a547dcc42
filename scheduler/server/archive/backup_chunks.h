/* Writes the chunks of all revisions and images for a backup, each chunk once.
 *
 * The chunks of a revision or image are cut into groups at places that depend on their digests, so
 * unchanged content gives the same groups in every backup. A group becomes one object, and is not
 * read if the target has that object already.
 *
 * Thread: the backup's; blocking. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_CHUNKS_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_CHUNKS_H

#include "common/seal/seal.h"
#include "scheduler/backup/object_store.h"
#include "scheduler/server/deploy/chunk_scan.h"

struct backup_chunks {
    const struct chunk_store *store;
    const struct chunk_owner *owners;
    const atomic_bool *canceled;
    bool without_images; /* Each image counts as incomplete. */
    /* The chunks go into the objects of `run`, or without a run into `file`. */
    struct object_run *run;
    struct backup_writer *file;
    const struct backup_seal *seal; /* of objects */
    const struct seal_key *key;     /* The objects' IDs derive from it. */
    /* Waits until each of these unreadable chunks has been fetched or is known to be lost. */
    struct status (*await)(void *data, const struct digests *chunks, struct errmsg *msg);
    /* Takes the name of a revision or image with lost chunks, which is borrowed from `owners`. */
    struct status (*incomplete)(void *data, const char *name, struct errmsg *msg);
    void *data;
    uint64_t uploaded_bytes; /* the result: the size of the new objects */
};

struct status backup_chunks_write(struct backup_chunks *c, struct errmsg *msg);

#endif
