#include "scheduler/core/invocations/gateway_reports.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/releases/release_results.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/core/stats/counted_calls.h"

static uint64_t time_before(uint64_t at_us, uint64_t us)
{
    return at_us > us ? at_us - us : 0;
}

/* NULL: it was deleted. */
static struct function_state *function_of(const struct core *c, const char *name)
{
    struct function_state *f = function_state_find(c, name);
    return f != nullptr && f->current != nullptr ? f : nullptr;
}

static void failure_count(struct core *c, struct core_time now, struct function_state *f,
                          const struct reported_failure *failure)
{
    const enum status_code code = status_from_wire(failure->code);
    const struct usage_end end = {.code = code,
                                  .since_us = time_before(now.mono_us, failure->duration_us),
                                  .refused = code == STATUS_LIMIT,
                                  .message = failure->message,
                                  .more = failure->count - 1,
                                  .reported = failure};
    if (end.refused) {
        c->stats.calls_limit += failure->count;
    } else {
        calls_count_ends(c, code, failure->count);
    }
    usage_ended(c, now, f, &end);
    if (failure->node_lost || (code == STATUS_TIMEOUT && failure->node[0] != '\0')) {
        failing_calls_note_lost(now, f, code);
    }
    if (failure->node_lost) {
        release_results_lost(c, now, f, release_origin_read(failure->origin), failure->duration_us);
    }
}

static void failure_take(struct core *c, struct core_time now,
                         const struct reported_failure *failure)
{
    struct function_state *f = function_of(c, failure->function);
    if (f == nullptr || failure->count == 0 || counted_calls_have(c, failure->invocation)) {
        return;
    }
    if (failure->code != STATUS_OK) {
        failure_count(c, now, f, failure);
    }
    if (!id_is_zero(failure->invocation)) {
        counted_calls_add(c, now, f->name, failure->invocation);
    }
}

static void stall_take(const struct core *c, struct core_time now,
                       const struct gateway_stall *stall)
{
    struct function_state *f = function_of(c, stall->function);
    const uint64_t to_us = time_before(now.mono_us, stall->ago_us);
    if (f != nullptr && to_us != 0) {
        outages_note_stall(now, f,
                           (struct outage_span){time_before(to_us, stall->duration_us), to_us});
    }
}

void gateway_reports_take(struct core *c, struct core_time now, uint64_t peer,
                          const struct web_report *report)
{
    const struct peer *p = peer_find(c, peer);
    if (!c->leader || p == nullptr || p->who.role != ROLE_WEB) {
        return;
    }
    for (size_t k = 0; k < report->failures_count; k++) {
        failure_take(c, now, &report->failures[k]);
    }
    for (size_t k = 0; k < report->stalls_count; k++) {
        stall_take(c, now, &report->stalls[k]);
    }
}
