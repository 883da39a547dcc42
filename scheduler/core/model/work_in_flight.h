/* Counts the proposals about durable invocations by namespace and by tenant until they are applied,
 * so that a burst of requests cannot pass a bound that each of them alone would pass. */
#ifndef SCHEDULER_CORE_MODEL_WORK_IN_FLIGHT_H
#define SCHEDULER_CORE_MODEL_WORK_IN_FLIGHT_H

#include "scheduler/core/base/pending_shares.h"
#include "scheduler/core/model/namespace_states.h"

/* What one proposal has added. */
struct work_in_flight {
    struct namespace_state *space; /* NULL: nothing */
    struct pending_share *tenant;  /* NULL: the proposal queues nothing */
    struct work_load load;
};

/* Returns the function whose invocation the command is about; NULL: it is about none. The name is
 * valid until the next command is applied. */
const char *work_in_flight_function(const struct core *c, const struct command *cmd);
/* requested: a user asked for the command. */
struct work_in_flight work_in_flight_add(struct core *c, const struct command *cmd, bool requested);
void work_in_flight_remove(struct core *c, const struct work_in_flight *w);

#endif
