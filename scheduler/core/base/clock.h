/* The cluster's time. */
#ifndef SCHEDULER_CORE_BASE_CLOCK_H
#define SCHEDULER_CORE_BASE_CLOCK_H

#include "scheduler/core/base/parts.h"

/* What the leader thinks of its own clock where it is far from the cluster's time. */
struct core_clock {
    bool followed, refused;
    bool unconfirmed;  /* it is ahead, and too few nodes are connected to confirm it */
    bool slow;         /* the cluster's time is ahead of all clocks, and waits for them */
    bool told;         /* in the journal */
    bool proposing;    /* a COMMAND_CLOCK is in flight */
    bool recorded;     /* this leader has committed the catalog's clock_ahead_ms */
    bool ignored;      /* during a check that cannot be undone: rights end by cluster time */
    int64_t own_ms;    /* what the clock was ahead of the monotonic one at the last look */
    uint64_t doubt_us; /* since when the two are apart; 0: they are not */
};

/* Returns the cluster's time, never behind a committed command. */
uint64_t durable_wall_ms(const struct core *c, struct core_time now);
/* The same, or the own clock's time where nobody has said yet which of them is right: what ends so
 * long after this lasts long enough either way. */
uint64_t clock_latest_ms(const struct core *c, struct core_time now);
/* What the cluster's time will be when clocks show unix_ms. */
uint64_t clock_cluster_ms(const struct core *c, struct core_time now, uint64_t unix_ms);
/* The catalog's time has moved on. */
void clock_seen(struct core *c, struct core_time now);
/* A node has told its clock; 0: its agent does not. */
void clock_heard(struct node *n, struct core_time now, uint64_t unix_ms);
/* Begins or ends a leadership. */
void clock_begin(struct core *c, struct core_time now);
/* Compares the leader's clock. */
void clock_tick(struct core *c, struct core_time now);
/* Returns whether the catalog's record of the leader's clock is outdated, and the command that
 * updates it. */
bool clock_record_is_due(const struct core *c, struct core_time now, struct command_clock *out);

#endif
