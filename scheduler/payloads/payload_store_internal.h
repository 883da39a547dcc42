/* The folder behind payload_store.h, for the files of this module: payload_store.c stores, reads
 * and deletes; payload_files.c knows the names of files and walks over them. */
#ifndef SCHEDULER_PAYLOADS_PAYLOAD_STORE_INTERNAL_H
#define SCHEDULER_PAYLOADS_PAYLOAD_STORE_INTERNAL_H

#include "scheduler/payloads/payload_store.h"

#include <pthread.h>
#include <stdatomic.h>

#define TEMPORARY_PREFIX "new."
#define KEY_SUFFIX ".key"

enum {
    FANS = 256,
    FAN_BYTES = 2,
    KEY_SUFFIX_BYTES = sizeof KEY_SUFFIX - 1,
    PLAIN_DIGITS = 2 * DIGEST_BYTES, /* of a name that is the digest */
    KEYED_DIGITS = 2 * PAYLOAD_STORE_NAME_BYTES,
    NAME_BYTES = KEYED_DIGITS + 2, /* a slash after FAN_BYTES, and a NUL */
    KEY_NAME_BYTES = NAME_BYTES + KEY_SUFFIX_BYTES,
    STRIPES = 16,
    SEAL_ROOM_BYTES = 4096, /* what sealing may add to both files */
};

struct payload_store {
    struct payload_store_config config;
    char *path; /* for messages and for shred */
    int folder;
    _Atomic uint64_t temporary;       /* names new.N */
    atomic_bool keyed;                /* what is stored gets a name that needs the key */
    atomic_bool renamed;              /* and so has what was stored before */
    pthread_mutex_t stripes[STRIPES]; /* one payload belongs to one stripe */
    pthread_mutex_t lock;             /* of what follows */
    struct payload_store_stats stats;
    bool dirty[FANS]; /* deletions that are not synced */
};

/* payload_files.c */
/* Writes the name that is the digest. */
void payload_file_plain(const struct digest *digest, char out[NAME_BYTES]);
/* Writes the name that needs the key. UNSUPPORTED: files are not sealed here. UNAVAILABLE: there is
 * no key yet. NOMEM. */
struct status payload_file_keyed(const struct payload_store *s, const struct digest *digest,
                                 char out[NAME_BYTES]);
/* Writes the name under which the payload lies. False: nowhere; the name is then the plain one. */
bool payload_file_find(const struct payload_store *s, const struct digest *digest,
                       char out[NAME_BYTES]);
void payload_file_key(const char *name, char out[KEY_NAME_BYTES]);
/* Counts what is there, and removes what crashes left. */
struct status payload_files_count(struct payload_store *s, struct errmsg *msg);

/* payload_store.c */
struct status payload_fail(const struct payload_store *s, const char *what, int error,
                           struct errmsg *msg);
/* What a test wants of this step: 0: go on; an errno or PAYLOAD_FAULT_CRASH. */
int payload_fault(const struct payload_store *s, enum payload_step step);
void payload_lock(struct payload_store *s, const struct digest *digest);
void payload_unlock(struct payload_store *s, const struct digest *digest);
/* Removes the key, then the payload. The payload is locked. */
struct status payload_remove(struct payload_store *s, const char *name, struct errmsg *msg);
/* Makes the folder that the name begins with. */
struct status payload_fan_make(struct payload_store *s, const char *name, struct errmsg *msg);
/* Syncs that folder: 0, or an errno. */
int payload_fan_sync(const struct payload_store *s, const char *name);

#endif
