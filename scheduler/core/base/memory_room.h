/* How much work the scheduler's memory takes. */
#ifndef SCHEDULER_CORE_BASE_MEMORY_ROOM_H
#define SCHEDULER_CORE_BASE_MEMORY_ROOM_H

#include "common/share.h"
#include "scheduler/core/base/parts.h"

#define FREE_RESULTS "release outputs, cancel or purge invocations, or lower --ttl"

/* Whether there is room for an invocation with such an input. */
bool memory_has_room(const struct core *c, size_t input_bytes);
/* The same for a spawn; LIMIT says what to do. */
struct status memory_take_work(const struct core *c, const struct command_spawn *s,
                               struct errmsg *msg);
/* Returns what so many invocations, with frames of so many bytes, take of work_bytes_max. */
struct share_use memory_use(struct share_use count, struct share_use bytes);

/* What a spawn keeps in memory, beside what every invocation does. */
static inline size_t work_bounds_spawn_bytes(const struct command_spawn *s)
{
    return s->payload.size + s->trace.size;
}

/* For the texts of refusals. */
uint64_t nearest_mib(uint64_t bytes);

#endif
