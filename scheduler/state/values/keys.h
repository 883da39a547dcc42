/* The wrapped data keys of encryption at rest, as replicated state. The core never sees a key: it
 * keeps what the cluster key wrapped, so that every scheduler that has the cluster key can open the
 * log, snapshots and payloads.
 *
 * Ids are 1, 2, 3, ...; the highest seals from when it is applied. Old ones stay, for logs,
 * snapshots and payloads name them. Once there are KEYS_MAX, each new one takes the place of the
 * oldest but the first, which always stays; one that may still be needed is not given up for it.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_VALUES_KEYS_H
#define SCHEDULER_STATE_VALUES_KEYS_H

#include "common/arena.h"
#include "common/status.h"
#include "proto/message.h"

enum {
    KEYS_MAX = 64,
    KEY_WRAPPED_BYTES_MAX = 1024,
    KEY_WRAPPED_BY_BYTES_MAX = 63,
    /* What a data key sealed last is gone so long after the next key was made: payloads and results
       live 7 days. Schedulers keep keys longer than the state does (common/seal/keyring.h). */
    KEYS_USED_MS_MAX = 8 * 24 * 3600 * 1000,
};

struct data_key {
    uint32_t id;
    uint64_t index; /* of the command that made it */
    uint64_t time_ms;
    bool reencrypts;                               /* chunks under older keys are rewritten */
    char wrapped_by[KEY_WRAPPED_BY_BYTES_MAX + 1]; /* the cluster key's fingerprint */
    uint32_t wrapped_size;
    uint8_t wrapped[KEY_WRAPPED_BYTES_MAX];
};

/* All zeros is a valid empty table. */
struct key_table {
    struct data_key *items; /* by id */
    size_t count;
};

/* Whether a new key finds room at that time, in a cluster of that version. LIMIT: no, with what to
 * do. */
struct status keys_room(const struct key_table *t, uint32_t cluster_version, uint64_t time_ms,
                        struct errmsg *msg);
/* Adds a key, or wraps a known one again (rewrap). INVALID, LIMIT (keys_room), CONFLICT (not the
 * next id: another rotation came first), NOT_FOUND (rewrap). */
struct status keys_put(struct key_table *t, uint32_t cluster_version, uint64_t index,
                       uint64_t time_ms, const struct command_key_put *put, struct errmsg *msg);
/* Returns the id of the next new key. */
uint32_t keys_next(const struct key_table *t);
struct data_key *keys_find(const struct key_table *t, uint32_t id);
/* Returns the newest data key; NULL when there is none. */
const struct data_key *keys_current(const struct key_table *t);
void keys_close(struct key_table *t);

/* Returns the key as exported states have it, borrowed from k. */
struct state_key keys_row(const struct data_key *k);
/* Into s->keys, borrowed from the table, in the arena. NOMEM. */
struct status keys_export(const struct key_table *t, struct arena *a, struct state *s);
/* Takes the keys from an exported state. CORRUPT. */
struct status keys_import(struct key_table *t, const struct state *s, struct errmsg *msg);

#endif
