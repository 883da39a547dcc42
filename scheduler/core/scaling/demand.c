#include "scheduler/core/scaling/demand.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/model/functions.h"

uint32_t function_demand(const struct core *c, const struct function_state *f)
{
    return f->queued + f->side->pinned_count + durable_demand(c, f);
}
