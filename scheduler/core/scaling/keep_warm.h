/* Applies scaling.idle: auto (placement/auto_idle.h) to a function on the leader: tells the rule
 * about load and starts, asks it about idle instances, and starts its prewarms. All of it is soft
 * state, which a new leader learns again.
 *
 * Functions that take a function or an instance do nothing for a fixed scaling.idle, unless their
 * comment requires f->warm. */
#ifndef SCHEDULER_CORE_SCALING_KEEP_WARM_H
#define SCHEDULER_CORE_SCALING_KEEP_WARM_H

#include "scheduler/core/base/parts.h"
#include "scheduler/placement/auto_idle.h"

struct keep_warm {
    struct auto_idle rule;
    struct function_state *function;
    struct wheel_entry prewarm; /* in core.prewarms */
    uint32_t concurrency;
    uint64_t first_look_us; /* no instance stops sooner after its last use */
    bool planned;           /* the function has no instance, and `prewarm` is set if needed */
    bool sampled;           /* a start of those that are under way has been measured */
};

/* Follows the function's current revision. */
void keep_warm_follow(struct core *c, struct core_time now, struct function_state *f);
void keep_warm_close(struct function_state *f);

/* The number of the function's queued calls or used slots may have changed. */
void keep_warm_load(struct core_time now, struct function_state *f);
/* A call has entered the queue. */
void keep_warm_queued(struct core_time now, struct function_state *f);
/* An attempt has taken a slot of the instance. job is NULL for a call. */
void keep_warm_entered(struct core_time now, struct instance *i, const struct job *job);
/* The instance has become ready, and still counts as starting. */
void keep_warm_ready(const struct instance *i);

/* The monotonic time of the function's next scheduled run, or AUTO_IDLE_NEVER. */
uint64_t keep_warm_schedule_us(const struct core *c, struct core_time now,
                               const struct function_state *f);

/* When to consider the idle instance next. Requires f->warm. */
uint64_t keep_warm_due_us(const struct instance *i);
/* Whether the idle instance stops now, and why. Requires f->warm. */
bool keep_warm_stops(const struct core *c, struct core_time now, struct instance *i,
                     char why[REASON_BYTES_MAX]);
/* Whether only a forecast keeps an instance on which nothing runs. Any function may evict it. */
bool keep_warm_is_forecast(const struct core *c, struct core_time now, const struct instance *i);

/* Plans the prewarm of an awake function that has no instance. */
void keep_warm_round(struct core *c, struct core_time now, struct function_state *f);
/* Starts the prewarms that are due, after allocation_round. */
void keep_warm_tick(struct core *c, struct core_time now);

/* Describes what is kept beyond the floor, or the next prewarm. False: there is neither. */
bool keep_warm_explain(const struct core *c, struct core_time now, const struct function_state *f,
                       char out[REASON_BYTES_MAX]);

#endif
