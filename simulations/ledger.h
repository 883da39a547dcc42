/* What the invariants know about the drawn functions: what the operator has asked for, which calls
 * wait, and what the nodes really run. It reads nothing from a scheduler.
 *
 * Thread: one. */
#ifndef SIMULATIONS_LEDGER_H
#define SIMULATIONS_LEDGER_H

#include "simulations/services.h"

/* A time of 0 means never. */
struct function_record {
    const struct function *function;
    /* What the operator has asked for. */
    uint32_t version, previous, newest;
    uint32_t canary; /* the version of an open release; 0: none */
    uint32_t min;
    bool failing; /* by the feature `bad-callee` */
    uint64_t restarted_us, scaled_us;
    const char *change; /* the last deploy, rollback or restart */
    uint64_t change_us;
    /* As of the last sample. Instances that were told to stop do not count. */
    uint32_t starting, ready, outdated;
    uint32_t current; /* ready instances that are not outdated */
    uint32_t busy;    /* instances that run something */
    uint32_t queued;  /* acknowledged jobs that neither run nor have ended */
    bool replacing;   /* from a change until a new instance is ready and no outdated one is left */
    uint64_t waiting_us; /* since when its oldest waiting call has waited */
    /* Of its children that a parent awaits, and that have not begun. */
    uint32_t child_priority;  /* the highest placement priority; 0: there is none */
    const struct run *parent; /* of such a child */
    /* The last time at which this was so. */
    uint64_t invoked_us;    /* an instance got work */
    uint64_t began_us;      /* an instance began to start */
    uint64_t full_us;       /* an instance had no free slot */
    uint64_t wanting_us;    /* work waited, or it lacked an instance for scaling.min or a change */
    uint64_t changing_us;   /* it was replacing instances, or had one that drains or fails */
    uint64_t overbooked_us; /* it had a ready instance on a node whose CPU was overbooked */
    uint64_t sharing_us;    /* an instance was on a node whose CPU would not do if all worked */
    uint64_t crowded_us; /* an outdated instance could not be replaced in place, for lack of CPU */
    uint64_t evicted_us; /* fair sharing has stopped an instance for another function */
    uint64_t displaced_us; /* an instance was evicted for any reason */
    uint64_t taken_us;     /* a higher priority or a quota has stopped an instance */
    uint64_t stopped_us;   /* when a leader last told an instance to stop */
    uint64_t progress_us;  /* a new instance became ready, or an outdated one stopped */
    const struct sim_agent *overbooked; /* the node of overbooked_us */
};

struct ledger {
    struct function_record records[DRAWN_MAX];
    const struct sim_agent *draining; /* NULL: none */
    uint64_t drain_us;
    uint32_t holds;                    /* by work.hold, that have not ended */
    uint64_t first_call, first_errand; /* the earlier ones have ended */
};

/* NULL unless the functions are drawn. Free it with mem_free. */
struct ledger *ledger_new(const struct world *w);
/* Brings the records up to date. */
void ledger_sample(struct world *w);
/* The operator has asked for a change that replaces the function's instances. */
void ledger_replaces(struct world *w, struct function_record *r, const char *change);
/* A leader tells the instance to stop. NULL: it is gone already. */
void ledger_stops(struct world *w, const struct instance_run *i, const char *reason);

struct function_record *ledger_record(const struct world *w, const struct function *f);
/* Whether the instance is of another revision, or from before a restart. */
bool ledger_is_outdated(const struct function_record *r, const struct instance_run *i);
bool ledger_call_waits(const struct client_request *call);
bool ledger_node_is_empty(const struct sim_agent *a);
/* A node that is not draining and would fit another instance, if the instances below that priority
 * were gone. Idle instances count with their CPU. A caller needs capacity for its callees there,
 * and all of it must be within the quotas. NULL: none. */
const struct sim_agent *ledger_node_for(const struct world *w, const struct function *f,
                                        uint32_t priority);
/* Whether there is such a node at the function's priority, for its minimum or for a waiting call. A
 * child does not preempt the instances of its own ancestors. */
bool ledger_can_preempt(const struct world *w, const struct function_record *r);
/* Another function of at least that priority that has lately wanted an instance. NULL: none. */
const struct function *ledger_rival(const struct world *w, const struct function *f,
                                    uint32_t priority);
/* The placement priority that a child has at least, while this run awaits it. */
uint32_t ledger_child_priority(const struct run *parent, const struct function *callee);
/* How long an instance whose capacity is needed may take to become idle. Its streams get only a
 * grace period, unless its function is being changed. */
uint64_t ledger_needed_work_ms(const struct world *w, const struct function *f);
/* How long the instances below that priority may need to finish their plain calls. Their streams
 * and durable attempts may be interrupted. Sets *streams if there are any. */
uint64_t ledger_victims_ms(const struct world *w, uint32_t priority, bool *streams);
/* Whether that time is at most a few seconds ago. */
bool ledger_is_recent(const struct world *w, uint64_t at_us);

#endif
