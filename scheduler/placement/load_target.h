/* How many instances a function with several slots needs for its load, before any call has to
 * wait. The target is the largest of three numbers:
 *
 * - enough for the mean load and a reserve: a quarter of an instance, or a tenth of the load;
 * - the same for connections, which have a bound of their own;
 * - enough for the CPU that its invocations use, once the instances are saturated and could share
 *   their work.
 *
 * The slots count by a moving mean, so a short burst starts nothing. The target falls after
 * LOAD_TARGET_HOLD_US.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_PLACEMENT_LOAD_TARGET_H
#define SCHEDULER_PLACEMENT_LOAD_TARGET_H

#include <stdint.h>

enum {
    LOAD_TARGET_PERCENT = 75,
    LOAD_TARGET_HOLD_US = 10000000,
    LOAD_SATURATED_PERCENT = 80, /* of the CPU; a hypervisor may take a part of the rest */
};

struct load_sample {
    uint32_t slots, slots_max;             /* in use by the function; of one instance */
    uint32_t connections, connections_max; /* likewise */
    uint32_t instances;                    /* that share the load */
    uint64_t cpu_percent;                  /* their sum; 100 is the CPU of one instance */
    uint64_t cpu_percent_capped;           /* the same, with at most 100 for each instance */
    uint64_t patience_us;                  /* how long saturation must last to add instances */
    bool growing;                          /* an instance starts, so the CPU's load will change */
};

/* All zeros: there has been no load. */
struct load_target {
    uint32_t instances;        /* 0 where one instance is enough */
    bool is_for_cpu;           /* the CPU has set that number */
    double slots, cpu_percent; /* moving means */
    bool is_due;               /* the next sample must not wait */
    uint64_t sampled_us, held_us, saturated_us;
};

void load_target_note(struct load_target *t, const struct load_sample *s, uint64_t now_us);
/* False: the load is so light that no sample is needed until one instance exceeds its
 * target of slots, or is saturated. */
bool load_target_is_active(const struct load_target *t);

/* Whether so many are in use that one instance would exceed its target. */
static inline bool load_exceeds_one(uint32_t used, uint32_t max)
{
    return (uint64_t)used * 100 > (uint64_t)max * LOAD_TARGET_PERCENT;
}

#endif
