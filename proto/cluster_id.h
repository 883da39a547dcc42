/* The ID of a cluster: which bootstrap a Raft log comes from. Terms and log indexes are comparable
 * only within one ID. scheduler/replica/log_origin.h says how schedulers agree on the ID, and
 * agent/core/allegiance.h which cluster an agent obeys.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_CLUSTER_ID_H
#define PROTO_CLUSTER_ID_H

#include "proto/message.h"

/* The numbers are sent and stored. */
enum cluster_id_kind {
    CLUSTER_ID_NONE = 0,     /* none is stored or named; there may be a log */
    CLUSTER_ID_PROPOSED = 1, /* no command in the log yet; the first leader's ID wins */
    CLUSTER_ID_WAITING = 2,  /* likewise, but a peer has a log: this scheduler does not bootstrap */
    CLUSTER_ID_UPGRADING = 3,    /* a log that was stored without an ID; the leader's ID wins */
    CLUSTER_ID_UPGRADED = 4,     /* the same after the migration; the ID is permanent */
    CLUSTER_ID_BOOTSTRAPPED = 5, /* drawn at the bootstrap; the ID is permanent */
    CLUSTER_ID_KINDS
};

enum {
    CLUSTER_ID_TEXT_BYTES = 80, /* of cluster_id_describe */
    CLUSTER_ID_LINE_BYTES = 128,
    CLUSTER_ID_NUMBERS_MAX = 2,
};

/* Returns the ID in a message's list of at most one; kind NONE without an ID of a known kind. */
struct cluster_id cluster_id_of(const struct cluster_id *list, size_t count);
/* Whether the scheduler may hold commands. */
bool cluster_id_has_log(const struct cluster_id *c);
bool cluster_id_is_permanent(const struct cluster_id *c);
bool cluster_id_equal(const struct cluster_id *a, const struct cluster_id *b);
/* Whether the two logs certainly have different histories. */
bool cluster_id_conflicts(const struct cluster_id *a, const struct cluster_id *b);

/* Writes "c-01M...", or "" for a scheduler without a log or without an ID. */
void cluster_id_format(const struct cluster_id *c, char out[ID_STRING_BYTES]);
/* Writes a phrase for messages: "cluster c-01M...", with the time of the last recovery. */
void cluster_id_describe(const struct cluster_id *c, char out[CLUSTER_ID_TEXT_BYTES]);

/* The stored form is one line: `count` numbers of the caller's, then ID, kind and recovered_ms. */
void cluster_id_line_write(const struct cluster_id *c, const uint64_t *numbers, size_t count,
                           char out[CLUSTER_ID_LINE_BYTES]);
/* Accepts exactly what cluster_id_line_write writes. CORRUPT; nothing is written then. */
struct status cluster_id_line_read(const char *line, struct cluster_id *c, uint64_t *numbers,
                                   size_t count);

#endif
