/* The running invocations that wait for children: for a call, or for the outcome of a spawn.
 *
 * An instance whose attempts all wait releases its CPU as an idle one does (idle_cpu.h), and takes
 * it back without asking when a wait ends. Its memory, GPUs and slots stay taken, so capacity is
 * left for its children (headroom.h), which inherit its rank (awaited.h).
 *
 * An instance that asks without a parent is a parent whose invocation is zero. It lends only while
 * it starts. */
#ifndef SCHEDULER_CORE_INVOCATIONS_NESTED_WAITS_H
#define SCHEDULER_CORE_INVOCATIONS_NESTED_WAITS_H

#include "scheduler/core/base/parts.h"

struct nested_wait {
    struct nested_parent *parent;
    /* At most one of these is set. Neither: a call that a former leader runs, known by key. */
    struct attempt *call;
    struct waiter *waiter;
    struct nested_wait_key {
        uint64_t peer, request;
    } key;
    struct nested_wait *prev, *next; /* of the parent */
    UT_hash_handle hh;
};

/* It lives while it has waits, which may be longer than its instance. */
struct nested_parent {
    struct nested_parent_key {
        struct id128 invocation, instance;
    } key;
    uint64_t sequence; /* of the instance */
    struct name function;
    struct digest revision;
    struct nested_space *space;
    uint32_t depth;
    bool lends; /* it counts in instance.waiting */
    struct nested_wait *waits;
    uint64_t since_us;
    /* nested_deadlocks.c */
    bool stuck;
    uint64_t stuck_us; /* since when every check has found it stuck; 0: the last one did not */
    UT_hash_handle hh;
};

struct nested {
    struct nested_parent *parents; /* oldest first */
    struct nested_space *spaces;
    struct nested_wait *former; /* those known by key */
    uint64_t waits;
    uint64_t checked_us, passes;
    struct nested_cancel *cancels; /* nested_cancels.c, like the next */
    uint32_t cancels_pending;
};

/* Finds or creates core.nested. */
struct nested *nested_get(struct core *c);
/* Frees it; no call or waiter is left, and no proposal is open. */
void nested_close(struct core *c);
void nested_tick(struct core *c, struct core_time now);

/* LIMIT if the namespace of the instance may begin no further wait. */
struct status nested_waits_check(const struct core *c, const struct instance *i,
                                 struct errmsg *msg);
struct nested_wait *nested_wait_begin(struct core *c, struct core_time now, struct instance *i,
                                      struct id128 invocation, uint32_t depth);
void nested_wait_end(struct core *c, struct nested_wait *w);
/* Keeps a wait for a call of a former leader until nested_waits_forget names it. */
void nested_wait_keep(struct core *c, struct nested_wait *w, uint64_t peer, uint64_t request);
/* request 0: all of the peer's; peer 0: those of all peers. */
void nested_waits_forget(struct core *c, uint64_t peer, uint64_t request);
/* Lends the parent's CPU and passes its rank on at once if the callee, which may be NULL, needs an
 * instance or runs on lent quota. Otherwise the tick does so, since that is too expensive for each
 * warm call. */
void nested_lend_for(struct core *c, struct core_time now, const struct nested_parent *p,
                     struct function_state *callee);

/* Whether the invocation runs on the instance. A zero invocation stands for the instance itself. */
bool nested_parent_runs(const struct core *c, struct id128 invocation, const struct instance *i);
/* Lets the parent wait for a call that a gateway has tried, if the parent is known. */
void nested_wait_adopt(struct core *c, struct core_time now, struct attempt *a,
                       const struct caller *parent);
/* NULL: that attempt does not wait. */
struct nested_parent *nested_parent_find(const struct core *c, struct id128 invocation,
                                         struct id128 instance);
/* NULL: the instance is gone. */
struct instance *nested_parent_instance(const struct core *c, const struct nested_parent *p);

#endif
