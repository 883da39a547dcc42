/* The leader's soft state of each namespace: what it has in progress, for work_bounds.h. What a
 * namespace has stored is in struct job_namespace. */
#ifndef SCHEDULER_CORE_MODEL_NAMESPACE_STATES_H
#define SCHEDULER_CORE_MODEL_NAMESPACE_STATES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/scaling/claims.h"
#include "scheduler/core/scaling/quotas.h"

/* Open calls, and the bytes of their inputs. */
struct call_load {
    uint64_t count, bytes;
    uint64_t streams; /* calls whose callers take items */
};

/* Proposals about durable invocations that are not applied yet. */
struct work_load {
    uint64_t requests;   /* of users: spawns, cancels, redrives, purges and releases */
    uint64_t queuing;    /* spawns, also of schedules, and redrives */
    uint64_t bytes;      /* of the inputs inside those requests */
    uint64_t file_bytes; /* of the payload files that spawns and results refer to */
};

/* The last request that a bound of the namespace refused. */
struct namespace_refusal {
    uint64_t at_us; /* 0: none */
    char text[REASON_BYTES_MAX];
    bool spawn;                 /* it was a spawn or a redrive ... */
    uint64_t bytes, file_bytes; /* ... with an input of that size */
};

/* It lives while a function's state, a proposal or a query holds it. */
struct namespace_state {
    struct name name;
    uint64_t holders;
    struct function_state *functions;
    struct function_state *schedules_next; /* whose schedules are served first; NULL: the first */
    struct call_load calls;
    struct work_load pending;
    uint32_t readings;
    struct namespace_refusal refusal;
    struct output_upload *outputs; /* output_queue.h */
    struct quota quota;            /* valid while it has functions */
    struct namespace_share share;
    struct resources surge;      /* the sum of its functions' */
    struct meter *meter;         /* usage_levels.h; may be NULL */
    struct capacity_scope scope; /* of its quota */
    uint64_t repaid_us; /* when its brief excesses of the CPU quota are forgotten (quotas.c) */
    uint64_t trial_us;  /* when a trial start of one of its functions was last under way */
    uint64_t starvation_next_us; /* no eviction by PREEMPT_STARVATION for it before */
    struct resources unusable;   /* scratch space of hold_shares.c */
    bool holds_run;              /* as core.holds_run */
    UT_hash_handle hh;
};

/* Finds the state of a function's namespace; NULL: there is none. */
struct namespace_state *namespace_state_find(const struct core *c, const char *function);
/* Finds or creates it, and keeps it until namespace_state_release. */
struct namespace_state *namespace_state_hold(struct core *c, const char *function);
void namespace_state_release(struct core *c, struct namespace_state *n);

void namespace_state_leave(struct core *c, struct function_state *f);

/* Whether the cluster has several namespaces; default counts only while it has functions. If not,
 * nothing is kept free for others. */
bool namespaces_are_shared(const struct core *c);
/* When the namespace of a qualified name was created: 0 for default, UINT64_MAX if it does not
 * exist. */
uint64_t namespace_created_ms(const struct core *c, const char *function);

#endif
