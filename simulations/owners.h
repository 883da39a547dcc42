/* The feature `holds`: owners hold instances of functions that also have ordinary work, call them,
 * name each other's instances, and leave. A held instance accepts one hold in its life, and runs
 * only that hold's calls. No other instance runs such a call.
 *
 * Thread: one. */
#ifndef SIMULATIONS_OWNERS_H
#define SIMULATIONS_OWNERS_H

#include "simulations/agents.h"

void owners_plan(struct world *w);
/* Adds a `sandbox` section. */
void owners_spec_fill(const struct world *w, struct function_spec *spec);

/* Checks an invocation that an instance accepts. True: it is an owner's, and has been taken. */
bool owners_invoke(struct instance_run *i, const struct invoke *m);
/* A new agent process has adopted the instance, and now learns its hold. */
void owners_adopt(const struct instance_run *i, uint64_t now_us);

#endif
