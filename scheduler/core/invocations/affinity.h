/* web.affinity: which instance gets a call of a session.
 *
 * A call names the instance that its client had last, and that instance gets it while it serves
 * sessions, also after it has closed. A client that cannot name one has a session number. The
 * leader remembers where that number went. A new leader mostly finds the same instance, because the
 * first choice depends only on the number and on the instances that could take the call. */
#ifndef SCHEDULER_CORE_INVOCATIONS_AFFINITY_H
#define SCHEDULER_CORE_INVOCATIONS_AFFINITY_H

#include "scheduler/core/base/parts.h"

/* Whether the calls that name the instance go there, or wait for it. */
bool affinity_serves(struct core_time now, const struct instance *i);
/* The instance that must get a call; NULL: any may. */
struct instance *affinity_find(const struct core *c, struct core_time now, struct function_state *f,
                               struct id128 wanted, uint64_t session);
/* Chooses among `offered` and the instances of its tier, and remembers that for the call's
 * session. */
struct instance *affinity_place(const struct core *c, const struct attempt *a,
                                struct instance *offered);

#endif
