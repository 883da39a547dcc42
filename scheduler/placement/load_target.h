/* How many instances a function with several slots needs for its load, before any call has to
 * wait. The target is the largest of three numbers:
 *
 * - enough for the mean load and a reserve: a quarter of an instance, or a tenth of the load;
 * - the same for connections, which have a bound of their own;
 * - more than it has, while its instances stay at their CPU request and could share their work.
 *
 * It rises with a moving mean, so a short burst starts nothing. It falls after LOAD_TARGET_HOLD_US.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_PLACEMENT_LOAD_TARGET_H
#define SCHEDULER_PLACEMENT_LOAD_TARGET_H

#include <stdbool.h>
#include <stdint.h>

enum {
    LOAD_TARGET_PERCENT = 75,
    LOAD_TARGET_HOLD_US = 10000000,
    LOAD_TARGET_SATURATED_US = 5000000, /* at the CPU request, until an instance is added */
};

struct load_sample {
    uint32_t slots, slots_max;             /* in use by the function; of one instance */
    uint32_t connections, connections_max; /* likewise */
    uint32_t instances;                    /* that share the load */
    uint64_t cpu_used_millis;              /* of those together */
    uint32_t cpu_millis;                   /* the request of one instance */
    bool growing;                          /* an instance starts, so the CPU's load will change */
};

/* All zeros: there has been no load. */
struct load_target {
    uint32_t instances; /* 0 where one instance is enough */
    uint32_t by_cpu;
    double slots; /* the moving mean */
    uint64_t sampled_us, held_us, saturated_us;
};

void load_target_note(struct load_target *t, const struct load_sample *s, uint64_t now_us);
/* False: the load is so light that no sample is needed until one of the next two tests holds. */
bool load_target_is_active(const struct load_target *t);

/* Whether so many are in use that one instance would exceed its target. */
static inline bool load_exceeds_one(uint32_t used, uint32_t max)
{
    return (uint64_t)used * 100 > (uint64_t)max * LOAD_TARGET_PERCENT;
}

static inline bool load_saturates_cpu(uint64_t used_millis, uint64_t requested_millis)
{
    return requested_millis > 0 && used_millis * 10 >= requested_millis * 9;
}

#endif
