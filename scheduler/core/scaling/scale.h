/* How many instances a function lacks, and where each starts. allocation.h decides whose turn it
 * is. */
#ifndef SCHEDULER_CORE_SCALING_SCALE_H
#define SCHEDULER_CORE_SCALING_SCALE_H

#include "scheduler/core/base/parts.h"

enum scale_outcome {
    SCALE_STARTED,
    SCALE_NO_CAPACITY, /* on any node that is not reserved, or in the namespace's quota */
    SCALE_DEFERRED,    /* for another reason; a later round tries again */
};

/* How many instances of the current revision the function's work, its scaling.min and its rolling
 * update lack. */
uint32_t scale_current_wanted(const struct core *c, struct core_time now,
                              const struct function_state *f);
/* How many instances of the revision whose start is next are lacking, and may start now. */
uint32_t scale_wanted(const struct core *c, struct core_time now, const struct function_state *f);
/* Whether there is free capacity for the next instance. The work does not grow with the cluster. */
bool scale_fits(struct core *c, struct core_time now, struct function_state *f);
/* Starts one instance in free capacity. */
enum scale_outcome scale_start(struct core *c, struct core_time now, struct function_state *f);
/* Starts an instance that no work waits for, in free capacity. The caller has offered that capacity
 * to the functions that wait. NULL: there is none, or the function's last start failed. */
struct instance *scale_prewarm(struct core *c, struct core_time now, struct function_state *f,
                               const char *why);

#endif
