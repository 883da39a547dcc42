/* Instances as the leader sees them. */
#ifndef SCHEDULER_CORE_MODEL_INSTANCES_H
#define SCHEDULER_CORE_MODEL_INSTANCES_H

#include "common/function/listeners.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/core/health/instance_health.h"
#include "scheduler/core/health/restore_health.h"
#include "scheduler/core/holds/hold_notices.h"
#include "scheduler/core/model/cpu_load.h"
#include "scheduler/core/model/fetch_meter.h"
#include "scheduler/core/scaling/awaited.h"
#include "scheduler/core/scaling/balance.h"
#include "scheduler/core/scaling/fair_share.h"
#include "scheduler/core/scaling/leaving.h"
#include "scheduler/core/scaling/secret_updates.h"
#include "scheduler/core/scaling/waves.h"

/* An attempt that runs in an instance, and whose answer nobody waits for. */
struct foreign {
    struct id128 invocation;
    uint32_t attempt;
    bool stream;     /* it has sent items, and has not been canceled */
    bool is_get;     /* so its stream may be one without a timeout */
    bool connection; /* it counts in instance.connections */
    bool routed;     /* its end comes as a record */
    bool canceled;   /* by this leader, which may repeat that; if routed, also by its agent */
    struct foreign *prev, *next;
};

/* Where an idle instance is listed. */
enum shelf {
    SHELF_NONE,
    SHELF_IDLE, /* core.idle, least recently used first: it may be evicted */
    SHELF_KEPT, /* its function's kept: scaling.min asks for it, and nobody looks at it */
};

enum { INSTANCE_LEVELS = 8 };

/* What an instance is: STARTING -> READY -> STOPPING -> ENDED (then it is gone); any state ->
 * ENDED. */
struct instance {
    struct id128 id;
    struct function_state *function;
    struct revision_state *side;
    struct node *node;
    uint32_t state;   /* enum instance_state */
    uint32_t counted; /* the state that its side counts it in; 0: none */
    uint32_t concurrency;
    uint32_t inflight;                     /* calls of this leader that run here */
    uint32_t foreign;                      /* how many foreigners there are, plus `background` */
    bool background;                       /* as in instance_report; that work takes no slot */
    uint32_t connections, connections_max; /* of both kinds, those that take no slot */
    uint32_t waiting;      /* of both kinds, those that wait for children: nested_waits.h */
    uint32_t stuck;        /* of those; 0 outside of nested_deadlocks.c */
    uint32_t withheld;     /* slots left free, since the agent refused calls for lack of room */
    uint32_t silent_slots; /* as counted in its function's */
    bool counted_leaving;
    bool in_free;
    bool ending;    /* its agent stops it, and would refuse what comes */
    bool spent;     /* it has got a hold, or may have, and never gets another */
    bool confirmed; /* its agent has accepted the hold, so the owner may learn of the instance */
    bool batches;
    bool packed;            /* it gets calls as if it had one slot: balance.h */
    bool candidate, needed; /* balance.c */
    /* ended before its work was: by a drain, a preemption or a failed GPU */
    bool forced;
    bool cpu_released;           /* it is idle or waits, and reserves no CPU: idle_cpu.h */
    uint64_t lent_us, unlent_us; /* when it last lent its CPU, and took it back; 0: never */
    bool cpu_lent;               /* it has released its CPU because it waits */
    bool pause_renewed;          /* set while preemption.c updates the pauses of a claim */
    bool counts_as_gone;         /* false outside of a count in headroom.c */
    bool reported;               /* the registration being taken names it */
    /* set while its READY event is handled: calls that it gets meanwhile have waited for it */
    bool just_ready;
    uint64_t misplaced_us; /* since when it must leave its node (label_updates.h); 0: it may stay */
    uint64_t restarted_ms; /* the function's last restart before this instance began: restarts.h */
    enum holding holding;
    bool on_own_node;       /* as counted in function_share.on_own_nodes */
    enum balance_tier tier; /* while in_free */
    struct id128 dedicated; /* the only hold that it may get (hold_starts.h); zero: any other */
    struct leaving leaving;
    struct hold_notice notices[HOLD_CAUSES];
    struct awaited_callee callee;
    struct instance_health health;
    struct restore_record restore;
    uint64_t timeout_us, stream_grace_us; /* of its revision */
    enum shelf shelf;
    struct attempt *attempts; /* running here */
    struct attempt *named;    /* calls that wait for this instance: affinity.h */
    uint32_t named_count, named_turns;
    /* of the function's instances with a free slot: balance.h */
    struct instance *free_prev, *free_next;
    struct instance **free_list; /* which list that is, while in_free */
    struct instance *shelf_prev, *shelf_next;
    struct wheel_entry watch; /* when instance_deadlines.c checks it */
    uint64_t key;             /* as in instance_report */
    bool was_usable;          /* when it was last refiled */
    uint64_t sequence;        /* grows in the order in which this leader learns of instances */
    uint64_t created_us, used_us, stop_sent_us, stopping_us, startup_us;
    /* keep_warm.c, until the instance is used again */
    bool prewarmed;
    uint32_t kept_for;      /* enum auto_idle_reason */
    uint64_t kept_until_us; /* 0: not decided */

    uint64_t failed_us;         /* when a release last counted a failure of it */
    uint64_t withheld_us;       /* when the agent last refused a call for lack of room */
    uint64_t start_seen_us;     /* when the agent last said that it fetches, waits or starts */
    uint64_t place_us;          /* of its start: not the agent's part */
    uint64_t ready_us;          /* when it became ready; 0: not under this leader */
    struct fetch_meter fetch;   /* of the code and images that its start waits for */
    struct listeners listeners; /* of its server, while it starts */
    struct foreign *foreigners;
    struct builder_owner *owner; /* access/builder_rights.h; NULL: none has called */
    struct fleet_hold *hold;
    uint32_t cpu_millis;
    uint64_t memory_bytes;
    uint32_t gpus, gpu_millis;         /* devices that it has; what it holds of them together */
    enum gpu_health gpu_health;        /* of the worst of those: nodes/gpu_health.h */
    uint64_t gpu_failed_us;            /* when that last became GPU_HEALTH_FAILED */
    struct function_state *paused_for; /* whose claim keeps it from new work; NULL: none */
    struct instance *paused_prev, *paused_next;
    struct instance *prev, *next;           /* of the function, oldest first */
    struct instance *node_prev, *node_next; /* of the node, oldest first */
    struct instance_usage usage;
    uint64_t usage_us;                /* when that was reported; 0: never */
    uint32_t levels[INSTANCE_LEVELS]; /* what it adds to the meters: usage_levels.h */
    bool usage_adopted;               /* and this leader has at most one measurement */
    bool usage_owed;                  /* the time before its adoption is still to be added */
    struct cpu_load cpu_load;
    struct secret_updates rotation;
    struct wave_entry wave;
    struct instance_start start; /* the agent's part of the start's phases */
    UT_hash_handle hh;
};

static inline uint32_t instance_slots_used(const struct instance *i)
{
    return i->inflight + i->foreign - i->connections - i->background;
}

static inline bool instance_has_slot(const struct instance *i)
{
    if (i->restore.on_probation && i->inflight + i->foreign > 0) {
        return false;
    }
    return instance_slots_used(i) + i->withheld < i->concurrency && !i->spent;
}

/* Unlike other work, the calls to a held instance go on after a deploy and during a drain. */
static inline bool instance_takes_held_calls(const struct instance *i)
{
    return i->confirmed && i->state == INSTANCE_READY && instance_slots_used(i) > 0;
}

/* Whether attempts are spread over such instances, rather than packed. */
static inline bool instance_is_balanced(const struct instance *i)
{
    return i->concurrency + i->connections_max > 1 && !i->packed;
}

/* A starting instance that holds so much of the node; claim->owner is not read. The caller calls
 * instance_changed next. */
struct instance *instance_new(struct core *c, struct core_time now, struct function_state *f,
                              struct node *n, struct id128 id, const struct fleet_claim *claim);
/* Lowers the slots and connections to what the agent takes together; 0: it does not say. */
void instance_limit(struct instance *i, uint32_t offered);
struct instance *instance_find(const struct core *c, struct id128 id);
bool instance_is_current(const struct instance *i);
/* Whether it is of the current revision or of the canary. */
bool instance_is_live(const struct instance *i);
/* Whether an attempt runs there that does not wait for children. */
bool instance_works(const struct instance *i);
/* The instance of a hold whose agent has confirmed it; NULL otherwise. */
struct instance *hold_instance(const struct job *j);
/* Whether anything runs there but durable attempts of this leader, and canceled attempts. The calls
 * to a held instance count as part of its hold. */
bool instance_runs_calls(const struct instance *i);
/* Whether a call there has sent items, and has not been canceled. */
bool instance_has_streams(const struct instance *i);
/* Moves an attempt from its slot to the instance's connections. False: those are full. */
bool instance_connection_add(struct instance *i);
/* Frees the slot or the connection of an attempt that leaves. */
void instance_vacate(struct instance *i, bool connection);
/* Notes an attempt that nobody waits for. Each is known by its number, so that the result of
 * another attempt frees no slot. */
void instance_foreign_add(struct instance *i, const struct attempt_report *r);
bool instance_foreign_take(struct instance *i, struct id128 invocation, uint32_t attempt);
void instance_foreign_clear(struct instance *i);
/* Keeps what the instance's start waits for: a fetch, or its server's port. */
void instance_wait_note(struct instance *i, struct core_time now, const struct instance_report *r);
/* Describes the fetch's progress. False: the instance waits for no fetch. */
bool instance_fetch_explain(const struct instance *i, char *out, size_t out_size);
/* Names the other ports of a starting server. False: it has none. */
bool instance_listeners_explain(const struct instance *i, char out[REASON_BYTES_MAX]);
/* The function of an instance that runs, or is one of the last that ended; "" of any other. */
const char *instance_function_name(const struct core *c, struct id128 id);
/* Those that have ended in a namespace that is deleted are no longer of its name. */
void instances_forget(struct core *c, const char *space);

#endif
