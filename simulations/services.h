/* The feature `services`: the functions, the nodes and the load are drawn from the seed.
 *
 * A function is a manifest that names each key in half of the draws, so the other half has the
 * product's default. The nodes together have 0.5, 1 or 3 times the CPU and memory that the load
 * needs, and at least one fits each function. With `gpus`, only n1 has GPUs.
 *
 * With `nested`, functions call later ones, and f1 always calls f2. The deepest path of each tree
 * fits the nodes and the quotas, but often nothing else does. Callers get their load in bursts.
 *
 * Thread: one. */
#ifndef SIMULATIONS_SERVICES_H
#define SIMULATIONS_SERVICES_H

#include "simulations/agents.h"

enum { SERVICES_MAX = 6 };

/* Draws the world's functions and its number of agents. NULL without the feature. */
struct services *services_new(struct world *w);
void services_free(struct services *s);
/* Gives the node its size and its GPUs. */
void services_equip(const struct services *s, struct sim_agent *a);
/* Adds the operator's steps that create the namespaces and deploy the functions. */
void services_deploy(struct world *w);
/* Starts each function's load, which goes on until the clients stop. */
void services_plan(struct world *w);
/* The load has stopped: handlers return, and no function keeps an idle instance from now on. So
 * the final invocations of every priority find capacity. */
void services_end(struct world *w);
/* With `nested`, the final trees begin on an empty cluster. Returns whether they may, and
 * otherwise writes why not. */
bool services_rest(const struct world *w, char *why, size_t why_size);

#endif
