/* The invariants of a healthy cluster: it serves its users, and its changes end. They use the
 * ledger (ledger.h), so they apply to the feature `services`. They hold while the load goes on,
 * unless a fault or a daemon's restart was recent.
 *
 * Thread: one. */
#ifndef SIMULATIONS_INVARIANTS_H
#define SIMULATIONS_INVARIANTS_H

#include "common/status.h"

#include <stdint.h>
#include <stdio.h>

enum invariant {
    INVARIANT_CAUSES,
    INVARIANT_MINIMUM,
    INVARIANT_ROLLOUTS,
    INVARIANT_DRAINS,
    INVARIANT_PREEMPTIONS,
    INVARIANT_BALANCE,
    INVARIANT_TREES,
    INVARIANT_RELEASES, /* manifests.h */
    INVARIANT_POOLS,    /* pool_checks.h */
    INVARIANT_FAIRNESS, /* fairness.h */
    INVARIANT_COUNT_
};

struct command_finish;
struct errand;
struct instance_run;
struct request;
struct run;
struct world;

/* NULL without the feature `services`. Free it with mem_free. */
struct invariants *invariants_new(struct world *w);

/* Whether the cluster has been healthy since that time. */
bool invariants_apply(const struct world *w, uint64_t since_us);
void invariants_violate(struct world *w, enum invariant which, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* These do nothing in a world without invariants. */
/* The instance is about to get a call. */
void invariants_dispatched(struct world *w, struct instance_run *i);
/* The instance is told to stop before it is ready. */
void invariants_start_stopped(struct world *w, const struct instance_run *i);
void invariants_call_failed(struct world *w, const struct request *call);
/* A failed attempt of the invocation is being committed. */
void invariants_attempt_failed(struct world *w, const struct errand *e,
                               const struct command_finish *f);
/* An instance has begun a durable attempt. */
void invariants_attempt_began(struct world *w, const struct run *r);
/* What a handler hears: its wait is a deadlock, its child is dead or canceled, or a spawn with the
 * key of `first` is refused for good. */
void invariants_deadlock(struct world *w, const struct run *r, const char *text);
void invariants_child_ended(struct world *w, const struct run *r, const struct errand *child);
void invariants_spawn_refused(struct world *w, const struct run *r, const struct errand *first,
                              uint64_t asked_us, enum status_code code, const char *text);

void invariants_list(FILE *to);

#endif
