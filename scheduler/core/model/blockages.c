#include "scheduler/core/model/blockages.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/memory_room.h"
#include "scheduler/core/base/state_size.h"
#include "scheduler/core/model/functions.h"

#include <inttypes.h>
#include <stdio.h>

static bool outputs_fit(struct share_use use, uint64_t limit)
{
    return use.total <= limit && use.own / OUTPUTS_FREE_PART <= limit - use.total;
}

struct status work_bounds_outputs(const struct core *c, const struct function_state *f,
                                  struct errmsg *msg)
{
    const struct job_table *t = &c->catalog.jobs;
    const struct job_namespace *n = f->jobs->space;
    const struct share_use count = {n->jobs, HASH_COUNT(t->jobs)}, bytes = {n->bytes, t->bytes};
    TRY(state_size_takes_outputs(c, msg));
    if (!namespaces_are_shared(c) ||
        n->bytes - n->queued_bytes <= n->queued_bytes / OUTPUTS_PER_INPUTS_PART ||
        (outputs_fit(bytes, CORE_WORK_BYTES_MAX) &&
         outputs_fit(memory_use(count, bytes), c->work_bytes_max))) {
        return status_ok();
    }
    return status_fail(msg, STATUS_LIMIT,
                       "namespace %s has reached its limit of stored invocations (%" PRIu64
                       ", with %" PRIu64 " MiB), so no attempt starts; " FREE_RESULTS,
                       n->name.text, n->jobs, nearest_mib(n->bytes));
}

struct blockage *blockage_find(const struct core *c, const struct job_function *f)
{
    struct blockage *b;
    HASH_FIND_STR(c->blockages, f->space->name.text, b);
    return b;
}

struct refusals *blockage_refusals_find(const struct blockage *b, const struct job_function *f)
{
    struct refusals *r;
    HASH_FIND_STR(b->functions, f->name, r);
    return r;
}

bool blockage_stops(const struct blockage *b, const struct job_function *f, uint32_t max)
{
    const struct refusals *r = b == nullptr ? nullptr : blockage_refusals_find(b, f);
    return b != nullptr && (f->space->input_file_bytes == 0 || (r != nullptr && r->outputs >= max));
}

bool blockage_by_memory(const struct core *c, const struct job_function *f, struct errmsg *msg)
{
    return f->state != nullptr && !status_is_ok(work_bounds_outputs(c, f->state, msg));
}

bool unstored_blocks(const struct core *c, const struct job_function *f)
{
    return blockage_stops(blockage_find(c, f), f, UNSTORED_REFUSED_MAX) ||
           blockage_by_memory(c, f, nullptr);
}
