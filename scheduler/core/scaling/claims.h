/* The claim of a function that lacks an instance, and what the claim holds while it waits.
 *
 * A scope is where capacity is claimed: a node, or a namespace's quota. A claim watches a few
 * scopes, where it is offered each instance that becomes idle, and reserves the best of them:
 *
 *     reserved: the victims are paused, and others may backfill -> granted: the victims stop
 *     -> released: the instance has started, or the claim has ended
 *
 * Paused instances take no new work, and continue unharmed if the claim ends. */
#ifndef SCHEDULER_CORE_SCALING_CLAIMS_H
#define SCHEDULER_CORE_SCALING_CLAIMS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/placement/resources.h"

enum {
    CLAIM_WATCHES_MAX = 8,
    SCOPE_WATCHERS_MAX = 8,
    CLAIM_GRANT_US = 2000000, /* how long freed capacity waits for its claimant */
};

struct namespace_state;

struct capacity_scope {
    uint32_t watchers_count;
    bool granted;
    bool in_place; /* the grant has only interrupted another function's reservation */
    struct function_state *holder; /* of the reservation; NULL: there is none */
    struct node *node;             /* NULL for a quota */
    struct namespace_state *space; /* NULL for a node */
    uint64_t until_us;      /* when the capacity is expected; once granted, when the grant lapses */
    struct resources slack; /* what others may take of a node without delaying the holder */
    struct function_state *watchers[SCOPE_WATCHERS_MAX];
    struct capacity_scope *prev, *next; /* of the holder */
};

/* The place of a claim in a round's queue; claim_queue.c defines the order. */
struct claim_order {
    uint32_t band;
    double namespace_share;
    int64_t function_share;
    uint64_t since_us;
};

/* All zeros: the function lacks nothing. */
struct claim {
    uint64_t recheck_us; /* rounds may assume until then that nothing has changed */
    uint64_t search_us;  /* no search for victims begins before */
    struct claim_order order;
    /* Since when the function lacks instances; restarts when it loses its last instance. */
    uint64_t since_us;
    uint64_t entitled_us; /* since when each of its searches has found victims; 0: not so */
    struct capacity_scope *reserved; /* a list */
    uint32_t granted;                /* nodes in that list whose victims stop or have stopped */
    struct capacity_scope *target;   /* where its victims are paused */
    struct instance *paused;
    struct capacity_scope *watches[CLAIM_WATCHES_MAX];
    uint32_t watches_count;
    struct node *cursor;      /* where its next search continues */
    uint32_t spared_priority; /* from this priority on, it takes no last instance of a minimum */
    bool no_other_victims;    /* its last search found only the function's own old instances */
};

bool claim_is_open(const struct function_state *f);
/* Ends all watches, pauses and reservations, except grants. */
void claim_withdraw(struct core *c, struct function_state *f);
/* Ends the grants too: the function lacks nothing. */
void claim_close(struct core *c, struct function_state *f);
/* An instance of f has started on the node. */
void claim_fulfilled(struct core *c, struct function_state *f, struct node *n);
/* The instance now counts differently in its function's holdings. */
void claim_holdings_changed(struct core *c, const struct instance *i);
/* Releases the grants that f has not used in time. */
void claim_expire(struct core_time now, struct function_state *f);

/* Reserves the scope for f, which expects `freed` there at until_us. */
void claim_reserve(struct function_state *f, struct capacity_scope *s, struct resources freed,
                   uint64_t until_us);
/* The same for capacity that is being freed now; the grant lasts until until_us at least. */
void claim_grant(struct function_state *f, struct capacity_scope *s, struct resources freed,
                 uint64_t until_us);
/* The same for a replacement in place on a node that another function has reserved. That function
 * keeps its pauses and the free capacity, and gets the reservation back with the start. */
void claim_grant_in_place(struct function_state *f, struct capacity_scope *s, uint64_t until_us);
/* The capacity that was freed for f is gone before its start. Unless its starts fail, f may give
 * up another instance of its own. */
void claim_displace(struct function_state *f);
/* Whether f's first instance passes the reservation of a quota, whose holder may be waiting for the
 * capacity of f's parents, or for a node. */
bool scope_quota_admits(const struct capacity_scope *s, const struct function_state *f);
/* Whether others have passed its grant of the quota. It evicts them only once it has a node. */
bool claim_was_passed(const struct core *c, const struct function_state *f);
/* Ends the scope's reservation, if it has one. */
void scope_release(struct capacity_scope *s);
/* Ends f's watches, and its reservations other than grants. */
void claim_unwatch(struct function_state *f);
/* Adds f to the scope's watchers. In a full scope, f replaces the last watcher that it precedes. */
void claim_watch(const struct core *c, struct function_state *f, struct capacity_scope *s);

void claim_pause(struct core *c, struct function_state *f, struct instance *i);
/* Does nothing unless the instance is paused. */
void claim_resume(struct core *c, struct instance *i);

/* Whether f, which expects its capacity at until_us, comes before the scope's holder. */
bool scope_yields(const struct core *c, struct core_time now, const struct capacity_scope *s,
                  const struct function_state *f, uint64_t until_us);
/* Whether another function's reservation keeps f from evicting instances in the scope. */
bool scope_excludes(const struct core *c, struct core_time now, const struct capacity_scope *s,
                    const struct function_state *f);
/* Whether it also keeps f from the node's free capacity. */
bool node_is_reserved(const struct core *c, struct core_time now, const struct node *n,
                      const struct function_state *f);
/* Removes all references to a node that is freed. */
void claims_forget_node(struct core *c, struct node *n);

/* Aborts unless each pause, watch and reservation belongs to an open claim. */
void claims_check(const struct core *c);
/* Closes the claim, and forgets since when and why the function waits for capacity. */
void claim_forget(struct core *c, struct function_state *f);

#endif
