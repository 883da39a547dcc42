/* What the leader knows of pools and machines beside their records: runners, orders, the provider's
 * errors and its last list. Soft state: a new leader begins with a list. */
#ifndef SCHEDULER_CORE_MODEL_POOL_STATES_H
#define SCHEDULER_CORE_MODEL_POOL_STATES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/pools/pool_sizing.h"
#include "scheduler/state/pools.h"

#define SECONDS_US(s) ((s) * UINT64_C(1000000))

enum {
    POOL_RUNNERS_MAX = 8, /* A further runner displaces the one that was silent the longest. */
    POOL_RUNNER_ID_BYTES_MAX = 32,
    POOL_RUNNER_SILENT_S = 15,
};

enum order_verb { ORDER_ADD, ORDER_REMOVE, ORDER_LIST, ORDER_VERBS };

struct pool_order {
    uint64_t number; /* 0: none is out */
    enum order_verb verb;
    uint64_t runner; /* its number */
    uint64_t sent_us;
};

struct pool_runner_presence {
    char id[POOL_RUNNER_ID_BYTES_MAX + 1];
    uint64_t number; /* 0: the place is free */
    uint64_t seen_us;
};

/* The failures in a row of one kind of order. */
struct provider_fault {
    uint32_t count;
    bool definite; /* the provider has named a cause, so one failure is worth an alert */
    uint64_t first_us, last_us;
    bool refused;      /* Credentials or options are wrong. A new runner ends the wait. */
    uint64_t until_us; /* no such order before; UINT64_MAX: until the pool or its runner changes */
    char text[MACHINE_TEXT_BYTES];
};

/* Of a machine record, or of a listed name that has none. */
struct machine_watch {
    char name[NAME_BYTES_MAX + 1];
    struct pool_order order;
    uint64_t not_before_us; /* of the next order */
    struct provider_fault removal;
    bool added;
    char id[MACHINE_TEXT_BYTES];
    uint64_t removed_us;        /* when the provider confirmed a `remove`; 0: it has not */
    uint64_t doubt_until_us;    /* until then an unanswered `add` may create the machine */
    uint64_t unlisted_until_us; /* until then a list may lack the new machine */
    uint32_t listed, alive;     /* by the last list: machines of the name; and those not stopped */
    uint64_t absent_us;  /* when the first of the lists in a row without it alive was ordered */
    uint64_t faulty_us;  /* since when it is faulty; 0: it is not */
    uint64_t worked_us;  /* when this leader first saw it without a fault; 0: never */
    bool sound;          /* it was without a fault long after that, so its image works */
    bool counted_bad;    /* in pool_watch.bad_in_a_row */
    uint32_t bad_before; /* pool_watch.bad_in_a_row when its fault began */
    uint64_t paused_us;  /* how long the leader was paused since it watches the machine */
    bool replaces;       /* an outdated machine leaves once this one serves */
    UT_hash_handle hh;
};

struct pool_totals {
    uint64_t added, removed, join_failures, provider_errors;
};

/* See pools/pool_template.h. All zeros: the leader has not looked at the pool yet. */
struct pool_template {
    struct fleet_node *placed;
    struct arena arena;
    const struct machine_size *size; /* its source */
    struct node_register offer;
    bool registered; /* it is from a node's registration, not from a size */
    bool certain;    /* and that node was there after the pool's last change */
    uint64_t due_us;
};

struct pool_watch {
    char name[NAME_BYTES_MAX + 1];
    uint64_t index;      /* of the record that the faults belong to */
    uint64_t changed_us; /* when this leader saw that record first */
    uint64_t began_us;   /* since when this leader watches the pool */
    uint64_t paused_us;  /* how long it was paused since */
    uint64_t due_us;     /* of the next look */
    uint32_t proposals;  /* in flight; no look happens meanwhile */
    struct pool_want want;
    uint64_t at_max_us; /* since when want.at_max holds; 0: it does not */
    struct pool_runner_presence runners[POOL_RUNNERS_MAX];
    uint64_t polled_us; /* by any runner; 0: never */
    struct pool_order list;
    uint64_t listed_us;   /* when the last list that was believed was ordered; 0: none yet */
    uint64_t list_due_us; /* of the next list */
    struct provider_fault add_fault, list_fault;
    struct pool_template template;
    char stalled[REASON_BYTES_MAX]; /* why no outdated machine can be replaced; may be empty */
    /* How often in a row a new machine has stayed faulty. Machines of the same time count once. */
    uint32_t bad_in_a_row;
    struct pool_totals totals;
    struct machine_watch *machines;
    UT_hash_handle hh;
};

struct pool_states {
    struct pool_watch *pools;
    struct core_time now;       /* of the last round */
    uint64_t number_last;       /* of orders and runners */
    uint64_t replace_before_ms; /* the setting, as of the last round */
};

/* NULL: the leader has not looked at it yet. Borrowed until the next command is applied. */
struct pool_watch *pool_watch_find(const struct core *c, const char *pool);
struct machine_watch *machine_watch_find(const struct pool_watch *w, const char *name);
/* The same, and made if it is missing. */
struct pool_watch *pool_watch_get(struct core *c, struct core_time now,
                                  const struct catalog_pool *p);
struct machine_watch *machine_watch_get(struct pool_watch *w, const char *name);
void machine_watch_free(struct pool_watch *w, struct machine_watch *m);
void pool_watch_free(struct core *c, struct pool_watch *w);
/* Ends every back-off after provider errors and faulty machines. */
void pool_watch_retry(struct pool_watch *w);
bool pool_has_runner(const struct pool_watch *w, struct core_time now);
void pool_states_clear(struct core *c);

#endif
