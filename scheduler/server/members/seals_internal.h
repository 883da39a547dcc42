/* State and functions that seals.c and seals_admin.c share. */
#ifndef SCHEDULER_SERVER_MEMBERS_SEALS_INTERNAL_H
#define SCHEDULER_SERVER_MEMBERS_SEALS_INTERNAL_H

#include "common/seal/keyring.h"
#include "common/seal/wrap.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"

/* A proposal that waits for the first data key. */
struct held {
    uint64_t ticket;
    enum command_type type;
    uint8_t *command;
    size_t size;
};

struct seals {
    const char *data; /* the folder; of the configuration */
    struct cluster_key *cluster;
    struct cluster_key *old; /* may be NULL */
    struct keyring *ring;
    struct sealer *sealer;
    /* The log's key of the last data key used, derived. */
    uint32_t log_id;
    struct seal_key log_key;
    struct buffer sealed, opened;
    struct held *held;
    size_t held_count, held_bytes;
    bool file_stale; /* DATA/keys lacks a key, or has one that the old cluster key wrapped */
    bool putting;    /* a new data key that this scheduler proposed is in flight */
    /* the last proposal failed: the leader makes no key by itself before this time */
    uint64_t put_after_us;
    uint64_t sealed_count; /* entries sealed here under the current key, committed or not */
    uint32_t counted_id;   /* the key they were sealed under */
};

/* Proposes a new data key. done may be NULL. CONFLICT (one is in flight), LIMIT (keys_room), and
 * errors of wrapping; `done` is not called then. */
struct status seals_put_key(struct server *s, const char *by, bool reencrypts, core_done done,
                            void *data, struct errmsg *msg);

#endif
