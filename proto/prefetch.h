/* A prefetch brings a revision's images and code to a node before an instance needs them:
 *
 *     leader --prefetch, repeated to renew the hold--> agent
 *     leader <--heartbeat with a prefetch_report------ agent */
#ifndef PROTO_PREFETCH_H
#define PROTO_PREFETCH_H

enum {
    PREFETCH_HOLD_MS_MAX = 60 * 1000, /* It outlasts the election of another leader. */
    PREFETCH_WHY_BYTES = 160,
};

/* In prefetch_report.state: FETCHING -> DONE or FAILED. */
enum prefetch_state { PREFETCH_FETCHING = 1, PREFETCH_DONE = 2, PREFETCH_FAILED = 3 };

#endif
