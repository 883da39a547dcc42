/* What users may have the scheduler keep in memory. The leader judges it before it proposes, so
 * that applying a command gives the same on every replica.
 *
 * Work and outcomes take about three times their size: once as state, and twice more while a
 * snapshot is written or read at the start. So a state that was let in can be started with
 * again. */
#include "scheduler/core/base/memory_room.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/state_size.h"

enum {
    WORK_PART = 5, /* of the process's memory: one in so many */
    CALLS_PART = 8,
    JOB_SIDE_BYTES = 160, /* a third of what is kept beside each invocation, and not in snapshots */
};

void core_memory(struct core *c, uint64_t bytes)
{
    uint64_t calls = bytes / CALLS_PART;
    c->work_bytes_max = bytes / WORK_PART;
    c->payload_bytes_max = calls < CORE_PAYLOAD_BYTES_MAX ? calls : CORE_PAYLOAD_BYTES_MAX;
}

struct share_use memory_use(struct share_use count, struct share_use bytes)
{
    return (struct share_use){bytes.own + count.own * JOB_SIDE_BYTES,
                              bytes.total + count.total * JOB_SIDE_BYTES};
}

bool memory_has_room(const struct core *c, size_t input_bytes)
{
    uint64_t bytes = c->catalog.jobs.bytes + c->work_pending.bytes + input_bytes;
    uint64_t side = (uint64_t)HASH_COUNT(c->catalog.jobs.jobs) * JOB_SIDE_BYTES;
    return bytes <= CORE_WORK_BYTES_MAX && bytes + side <= c->work_bytes_max &&
           state_size_takes_input(c, input_bytes);
}

struct status memory_take_work(const struct core *c, const struct command_spawn *s,
                               struct errmsg *msg)
{
    if (memory_has_room(c, work_bounds_spawn_bytes(s))) {
        return status_ok();
    }
    return status_fail(
        msg, STATUS_LIMIT,
        "%u invocations and outcomes with %llu MiB fill this scheduler's memory; cancel or purge "
        "some, let outcomes expire sooner (--ttl), or give the schedulers more memory",
        HASH_COUNT(c->catalog.jobs.jobs), (unsigned long long)(c->catalog.jobs.bytes >> 20));
}

uint64_t nearest_mib(uint64_t bytes)
{
    return (bytes + (1 << 19)) >> 20;
}
