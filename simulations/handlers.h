/* What a handler does after its own work: it calls, spawns or maps each callee in turn, and awaits
 * the children. Its requests pass through the real agent core, and it repeats them as the runners
 * do. It fails as soon as one child has failed.
 *
 * With the feature `parts`, one root maps inputs that consist of parts. Each of those children
 * reads its input and writes a larger output, which the root reads and releases.
 *
 * Thread: one. */
#ifndef SIMULATIONS_HANDLERS_H
#define SIMULATIONS_HANDLERS_H

#include "simulations/agents.h"

/* The error of a handler that has a reason to fail. */
#define HANDLER_ERROR "the handler could not do its job"

enum { HANDLERS_STORE_BYTES = 56 << 20 }; /* limits.payloads, with `parts` */

/* Returns whether the run has requests to make, or is making them. It then ends by run_finish. */
bool handler_begin(struct run *r);
/* The run has finished, or its instance is gone. */
void handler_end(struct run *r);
/* The agent has restarted, and has forgotten the run's open requests. */
void handler_resume(struct run *r);
/* The function whose invocations the run waits for, during which it needs no CPU. NULL: none. */
const struct function *handler_callee(const struct run *r);
/* The agent core answers a request. */
void handlers_answer(struct sim_agent *a, struct id128 instance,
                     const struct runner_answer *answer);
/* Plans the root of the feature `parts`. */
void handlers_plan_parts(struct world *w);

#endif
