/* The feature `images`: each revision has an image of its own, and agents obey prefetch orders. A
 * fetch takes seconds or fails, and an agent's restart interrupts it.
 *
 * Thread: one. */
#ifndef SIMULATIONS_PREFETCHES_H
#define SIMULATIONS_PREFETCHES_H

#include "proto/message.h"

enum { AGENT_PREFETCHES_MAX = 32 };

struct sim_agent;
struct function;
struct scheduler;

struct prefetch_run {
    const struct function *function; /* NULL: the entry is free */
    struct digest revision;
    uint64_t began_us, ends_us, held_until_us;
    bool fails;
};

/* Names the revision's image in the spec. False: the leader lacks the image, and has been asked to
 * store it. */
bool prefetches_spec_fill(struct scheduler *leader, const struct digest *revision, struct arena *a,
                          struct function_spec *spec);

void prefetches_take(struct sim_agent *a, const struct prefetch *m);
/* Returns how many reports it has written. */
size_t prefetches_report(struct sim_agent *a, struct prefetch_report out[AGENT_PREFETCHES_MAX]);
/* The agent's process ends. */
void prefetches_interrupt(struct sim_agent *a);
/* Checks that no serving instance is evicted for a revision that its node is still fetching. */
void prefetches_check_stop(struct sim_agent *a, const struct stop *m);

#endif
