/* What the leader remembers of each function.
 *
 * A function is awake while a round has anything to decide about it (rounds.c). Whoever gives it
 * work, or changes its instances, wakes it. */
#ifndef SCHEDULER_CORE_MODEL_FUNCTIONS_H
#define SCHEDULER_CORE_MODEL_FUNCTIONS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/health/crash_loops.h"
#include "scheduler/core/health/eviction_wait.h"
#include "scheduler/core/health/failing_calls.h"
#include "scheduler/core/health/instance_health.h"
#include "scheduler/core/health/restore_health.h"
#include "scheduler/core/health/revision_records.h"
#include "scheduler/core/health/trial_starts.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/invocations/gateway_routes.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/model/outages.h"
#include "scheduler/core/scaling/awaited.h"
#include "scheduler/core/scaling/claims.h"
#include "scheduler/core/scaling/fair_share.h"
#include "scheduler/core/scaling/headroom.h"
#include "scheduler/core/scaling/obstacles.h"
#include "scheduler/core/scaling/restarts.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/scaling/scale_buffer.h"
#include "scheduler/placement/load_target.h"
#include "scheduler/placement/run_times.h"

/* The state of one revision of a function. It lives while the revision is the current one or the
 * canary, or has instances. */
struct revision_state {
    struct digest id;
    const struct catalog_revision *revision; /* NULL unless it is the current one or the canary */
    uint32_t slots;                          /* in use */
    struct attempt *pinned;                  /* calls that wait for it: pinned_calls.h */
    uint32_t pinned_count;
    uint32_t instances;
    uint32_t starting, ready; /* without those that their agents end */
    uint32_t leaving;         /* of the ready ones: instance_is_leaving */
    uint32_t failures;        /* starts that failed in a row */
    uint64_t memory_bytes;    /* as last measured (instance_sizes.h); 0: not known */
    uint64_t backoff_until_us;
    uint64_t evicted_until_us; /* the same, if the eviction of a start is the cause */
    /* starts that agents refused since one began, since when, and what the last one said */
    uint32_t refused;
    uint64_t refused_us;
    uint64_t refused_changes; /* core.node_changes when the wait was set */
    char refused_why[REASON_BYTES_MAX];
    struct crash_loop crash_loop;
    struct revision_health health;
    struct restore_health restores;
    bool spins; /* its instances use their CPU even without invocations: cpu_load.h */
    /* of its last cold start: how long the code loaded, and what the runner told the deployer */
    uint64_t load_us;
    char notice[SNAPSHOT_TEXT_BYTES];
    struct revision_state *prev, *next;
};

/* Calls that timed out in the queue, each less than QUEUE_TIMEOUTS_US after the one before. */
struct queue_timeouts {
    uint64_t count, first_us, last_us;
};
enum { QUEUE_TIMEOUTS_US = 60000000 };

/* The leader's state of a function. It lives as long as the function, or as long as an instance or
 * call of it.
 *
 * The function's holds (proto/holds.h) have further states, one for each kind, so that their
 * instances never meet the function's queue, bounds or rollouts. Such a state has the function's
 * name and is in its namespace's list, but not in core.functions: see function_state_next. */
struct function_state {
    enum hold_kind hold;
    struct function_state *base; /* of a state for holds: the function's own, which outlives it */
    struct function_state *holds[HOLD_KINDS]; /* NULL until such a hold needs an instance */
    struct catalog_revision *derived;         /* of a state for holds: `current`, then the canary */
    /* Of a state for holds: the canary's side, which only holds that name it use. `canary` stays
     * NULL, because holds take no part in the release. NULL like the function's `canary`. */
    struct revision_state *held_canary;
    struct hold_shares *hold_shares; /* holds/hold_shares.h; one block, or NULL */
    struct id128 next_hold; /* that the next start is dedicated to (hold_starts.h), or zero */
    bool dedicates;         /* a hold with options may wait, or have an instance that starts */

    bool writes_shared;          /* a revision has had a writable shared volume or directory */
    uint64_t lost_work_until_us; /* until then, work on a lost node may resume: in_use.h */
    char name[NAME_BYTES_MAX + 1];
    const struct catalog_revision *current; /* NULL once the function is deleted */
    /* of current; of the digest zero once it is deleted */
    struct revision_state *side;
    struct revision_state *sides;
    struct revision_state *canary; /* NULL without an open release, and on a follower */
    struct release_run *release;   /* release_runs.h; not NULL while there is a canary */
    /* The open release of its application, also if the function has not changed; may be NULL. */
    struct release_group *release_group;
    struct function_state *member_prev, *member_next;
    bool is_changed_member; /* it counts in release_group.changed */
    bool runs_new_code;     /* release_group_is_bystander */
    uint64_t application;
    /* side, canary or held_canary: the revision of the next start, its claim and its group */
    struct revision_state *next;
    uint64_t index;        /* of the command that made it current */
    uint64_t used_ms;      /* the catalog's time when current became that, or when it was loaded */
    uint32_t own_priority; /* placement.priority, 1 to MANIFEST_PRIORITY_MAX */
    uint32_t priority;     /* the same, or a higher one that it inherits: awaited.h */
    struct awaited awaited;
    struct headroom headroom;
    int32_t serving_excluded[2]; /* by victim_exclude; the second counts those of the canary */
    /* scaling.min, max and buffer with their overrides. Read these, never those of the spec. */
    struct scale_bounds bounds;
    struct scale_buffer buffer;
    struct namespace_state *space;
    struct function_state *space_prev, *space_next;
    struct fleet_group *group;
    struct instance *instances;
    uint32_t instances_count;
    uint32_t draining; /* instances on draining nodes */
    /* instances with an old secret or a degraded GPU, misplaced ones, and leaving.replaced */
    uint32_t outdated;
    struct function_share share;
    struct instance *free;
    struct instance *canary_free;             /* the canary's instances are not in `free` */
    struct instance *free_rest, *canary_rest; /* balance.c */
    uint32_t balanced, needed; /* the instances that could be needed, and those that are */
    struct load_target load;
    struct session_places *sessions; /* affinity.c; NULL: no call has had a session */
    struct instance *kept;           /* idle instances that scaling.min keeps */
    struct call_load calls;          /* queued and running */
    struct attempt *queue;
    uint32_t queued;
    uint32_t pinned;       /* the sum of its sides' pinned_count */
    uint32_t named;        /* calls that wait for one instance */
    uint32_t slots;        /* in use, of all its instances */
    uint32_t silent_slots; /* of those, on silent nodes; scaling.max does not count them */
    uint32_t connections;
    struct job_function *jobs; /* its durable invocations */
    uint32_t turn;             /* whose turn it is: a call's or a durable invocation's */
    uint32_t parents_max;      /* running durable attempts (queued_children.h); 0: no limit */
    uint64_t parents_cut_us;   /* when that was last lowered */
    uint64_t jobs_pause_us;    /* no durable attempt starts before */
    uint64_t job_started_us;   /* when its last durable attempt started */
    struct run_times times;
    uint64_t ready_us; /* when an instance last became ready */
    /* It has evicted an instance of its own, and no replacement has become ready since. */
    bool replacing;
    bool awake;
    struct function_state *awake_prev, *awake_next;
    struct claim claim;
    struct handover handover;
    struct trial trial;
    struct restart restart;
    struct trial_start trial_start;
    struct eviction_wait eviction;
    struct keep_warm *warm; /* NULL unless scaling.idle is auto */
    struct revision_records records;
    struct obstacles obstacles;
    struct queue_timeouts timeouts;
    struct failing_calls failing;
    bool schedule_proposed; /* a run of schedules_run, which is not applied yet */
    struct outages outages;
    struct function_route route;
    struct usage *usage;   /* NULL: it was not used */
    uint64_t pending_us;   /* since when no node has room for an instance; 0: not so */
    uint64_t lacked_us;    /* function_waits.h */
    bool pending_for_good; /* no node that is in use could have room */
    char pending_why[REASON_BYTES_MAX];
    UT_hash_handle hh;
};

/* The spec of the next instance of a function that is not deleted. */
static inline const struct function_spec *function_next_spec(const struct function_state *f)
{
    return &f->next->revision->spec;
}

/* The memory that the next start of the current revision or the canary reserves. */
static inline uint64_t revision_state_memory(const struct revision_state *s)
{
    return s->memory_bytes != 0 ? s->memory_bytes : s->revision->spec.memory_bytes;
}

/* function_next_spec as placement sees it: with that memory as the request. */
struct function_spec function_next_sized(const struct function_state *f);

/* The instances that are ready or start, and that nothing replaces. */
static inline uint32_t revision_state_staying(const struct revision_state *s)
{
    return s->ready - s->leaving + s->starting;
}

/* Up to this many awake functions are served without waiting for the next round. */
enum { AWAKE_AT_ONCE_MAX = 64 };

struct function_state *function_state_find(const struct core *c, const char *name);
/* Iterates over all states from core.functions; those for holds follow their function's. */
struct function_state *function_state_next(const struct function_state *f);
/* The function's first state for holds of a later kind than f's; NULL: it has none. */
struct function_state *function_holds_next(const struct function_state *f);
/* The instances of a function, with those of its holds. */
uint32_t function_instances_all(const struct function_state *f);

void function_wake(struct core *c, struct function_state *f);
void function_rest(struct core *c, struct function_state *f);

/* Whether calls fill one instance before the next. */
bool function_packs(const struct function_spec *spec);

/* The instances that take calls, those of the revision before among them. */
uint32_t function_serving(const struct function_state *f);
/* The same without those on draining nodes, or with an old secret. */
uint32_t function_staying(const struct function_state *f);
/* How many of those scaling.min does not ask for. */
uint32_t function_surplus(const struct function_state *f);

/* Finds the function's side of a revision; NULL: it has none. */
struct revision_state *revision_state_find(const struct function_state *f,
                                           const struct digest *revision);
/* Finds the function's side of a revision, or makes it. */
struct revision_state *revision_state_get(struct function_state *f, const struct digest *revision);
/* Frees a side that is neither current nor the canary, and has no instances. */
void revision_state_release(struct function_state *f, struct revision_state *s);
/* Tells placement what the function's next instance needs. */
void function_group_ask(struct core *c, const struct function_state *f);
/* Capacity has come free: the next tick has a round, unless rounds are expensive. */
void rounds_hasten(struct core *c);

#endif
