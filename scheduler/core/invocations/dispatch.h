/* Who gets a free slot, and whose the end of an attempt is. */
#ifndef SCHEDULER_CORE_INVOCATIONS_DISPATCH_H
#define SCHEDULER_CORE_INVOCATIONS_DISPATCH_H

#include "scheduler/core/base/parts.h"

/* Bounds of the work in one turn of the event loop. The next tick continues with the rest. */
enum {
    DISPATCH_STARTS_MAX = 2000, /* attempts that one dispatch starts; a round stops after as many */
    DISPATCH_ENDS_MAX = 2000,   /* calls, attempts or waits that time out or fail together */
};

/* The agent's own answer to a timeout says more; the scheduler waits this much longer for it. */
enum { DISPATCH_TIMEOUT_GRACE_US = 1500000 };

/* Gives free slots of f to the calls and durable invocations that wait for them. */
void dispatch(struct core *c, struct core_time now, struct function_state *f);
/* The invocation waits in its lane: it gets a free slot, or a first instance is started. */
void dispatch_job(struct core *c, struct core_time now, const struct job *j);
/* Adds a running attempt's result to the run times, the evidence of a release, and health. */
void dispatch_count_result(struct core *c, struct core_time now, struct attempt *a,
                           const struct result *r);
/* An agent's result. One that comes from another agent than its instance's is refused. */
void dispatch_result(struct core *c, struct core_time now, uint64_t peer, const struct result *r);
/* Ends what is past its deadline. */
void dispatch_expire(struct core *c, struct core_time now);
/* The attempt, or all attempts of the instance, ended without a result. */
void dispatch_fail_one(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message);
void dispatch_fail_instance(struct core *c, struct core_time now, struct instance *i,
                            enum status_code code, const char *message);
/* Leadership is lost. */
void dispatch_fail_all(struct core *c, struct core_time now);
/* Ends an attempt that an exercise has held, as a result with that code would. */
void dispatch_end_held(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message);
/* Dispatches for one function of a pass over all awake functions. attempts: the count of durable
 * attempts when the pass began. The end of a hold can fill every slot. */
void dispatch_in_pass(struct core *c, struct core_time now, struct function_state *f,
                      uint64_t attempts);

#endif
