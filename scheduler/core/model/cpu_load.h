/* How much of an instance's CPU its invocations use, from the CPU times in heartbeats.
 *
 * CPU time that more instances would not relieve does not count: that of a start, of an instance
 * without invocations, of a revision that is busy even when idle, and of a function with a GPU,
 * whose driver polls. */
#ifndef SCHEDULER_CORE_MODEL_CPU_LOAD_H
#define SCHEDULER_CORE_MODEL_CPU_LOAD_H

#include "scheduler/core/base/parts.h"

/* All zeros: the instance has not been measured since it became ready. */
struct cpu_load {
    uint32_t percent;     /* of the CPU that the instance can count on; may exceed 100 */
    uint64_t measured_us; /* when the last report came */
    uint64_t spun_us;     /* how long the instance has been busy without an invocation */
    uint64_t calm_us;     /* how long it has not been busy */
};

/* Notes that the instance has used so many thousandths of a CPU since its previous report, and has
 * waited for so many. */
void cpu_load_note(struct core *c, struct core_time now, struct instance *i, uint64_t used_millis,
                   uint64_t waited_millis);
/* How long the instance must be saturated before another start is worth its cost. */
uint64_t cpu_load_patience_us(const struct instance *i);

#endif
