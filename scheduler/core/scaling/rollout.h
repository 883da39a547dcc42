/* Instances that others take over from, after a deploy or on a draining node. */
#ifndef SCHEDULER_CORE_SCALING_ROLLOUT_H
#define SCHEDULER_CORE_SCALING_ROLLOUT_H

#include "scheduler/core/base/parts.h"

/* Instances of a function that others take over from. */
struct handover {
    /* the revision that served before the current one; its instances serve until that is ready.
     * Zero: there is none */
    struct digest revision;
    uint32_t old;       /* its instances that could serve */
    uint32_t leaving;   /* those of the current revision on draining nodes, or outdated */
    uint32_t restarted; /* of those, how many are replaced even if idle */
    uint32_t degraded;  /* of the leaving ones, how many leave only for a degraded GPU */
    uint32_t warm;      /* how many instances an explicit `idle` keeps across a pool's drain */
    uint32_t ready;     /* those of the current revision elsewhere */
    uint32_t busy;      /* of the current revision: work there now, or a moment ago */
    uint32_t slots;     /* the most that was in use at once lately, of all instances */
    uint64_t slots_us;  /* when that was */
    bool old_serves, leaving_serves;
    bool finished; /* the current revision has taken over, and no other revision serves again */
    uint64_t finished_order; /* as in catalog_function, for a rollout that this leader finished */
};

/* Notes that the revision that calls go to was `before`, with so many instances ready. */
void rollout_begin(const struct core *c, struct function_state *f, const struct digest *before,
                   uint32_t ready);
/* Takes the rollout's state from the catalog, for a new leader or after a backup restore. */
void rollout_resume(struct core *c, struct function_state *f);
/* The finished_order that the function's record should have. */
uint64_t rollout_finished_order(const struct function_state *f);
/* "finished" once no other revision can get a new invocation, under any leader; "waiting" while a
 * lack of capacity or a failed start holds the rollout up; otherwise "running". */
const char *rollout_state(const struct core *c, struct core_time now,
                          const struct function_state *f);
/* Called before the instance begins to stop, so that the count follows each stop. */
void rollout_stops(const struct instance *i);
/* Notes that an instance of that revision, which is not the current one, runs under a new leader.
 * False: nobody needs it. */
bool rollout_adopt(struct core *c, struct function_state *f, const struct digest *revision);
/* Notes how many slots the function uses. */
void rollout_slots(struct core_time now, struct function_state *f);
/* Whether its rollout is unfinished, or it had instances to take over from at the last count. */
bool rollout_is_on(const struct function_state *f);
/* Counts the function's instances anew, and decides which of them take calls. */
void rollout_update(struct core *c, struct core_time now, struct function_state *f);
/* Whether the instance, which another takes over from, goes on taking calls. */
bool rollout_serves(const struct instance *i);
/* How many instances of the current revision must start, so that they can take over; those that are
 * on their way are not among them. */
uint32_t rollout_wanted(const struct function_state *f);
/* The same without those that only replace idle instances. */
uint32_t rollout_wanted_for_work(const struct function_state *f);
/* Whether an older revision serves, and no instance of the current one has been ready yet. */
bool rollout_is_unproven(const struct function_state *f);

#endif
