/* Which leased attempts a new leader may still adopt (scheduler/core/invocations/attempt_leases.h),
 * a part of the catalog. A leader records its term here before it starts any leased attempt. An
 * attempt of an earlier term may have been retried since then, unless that leader has kept it.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_VALUES_LEASE_TERM_H
#define SCHEDULER_STATE_VALUES_LEASE_TERM_H

#include "common/buffer.h"
#include "proto/message.h"

enum {
    LEASE_KEPT_BYTES = 24, /* an invocation's ID, and the term of its attempt */
    LEASES_KEPT_MAX = 16384,
};

struct lease_term {
    uint64_t term; /* 0: no leader has started a leased attempt */
    struct buffer kept;
};

void lease_term_close(struct lease_term *t);
/* INVALID if `kept` is no list of at most LEASES_KEPT_MAX entries. */
struct status lease_term_set(struct lease_term *t, uint64_t term, struct bytes kept,
                             struct errmsg *msg);
void lease_kept_encode(struct id128 invocation, uint64_t attempt_term,
                       uint8_t out[LEASE_KEPT_BYTES]);
/* False if a later leader may have retried the attempt. */
bool lease_term_admits(const struct lease_term *t, struct id128 invocation, uint64_t attempt_term);

#endif
