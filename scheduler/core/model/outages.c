#include "scheduler/core/model/outages.h"

#include "common/silence.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage.h"

enum { LATELY_US = 10000000, GAP_US_MAX = 15000000, PAUSE_US_MIN = 1000000 };

/* Whether a span has ended lately, and is longer than the other. */
static bool outlasts(struct core_time now, struct outage_span span, struct outage_span other)
{
    return span.to_us - span.from_us > other.to_us - other.from_us &&
           now.mono_us - span.to_us < LATELY_US;
}

struct outage_span outages_worst(struct core_time now, const struct outages *o)
{
    return outlasts(now, o->longest, o->open) ? o->longest : o->open;
}

static bool goes_on(const struct outages *o, uint64_t at_us)
{
    return o->open.to_us != 0 && at_us <= o->open.to_us + GAP_US_MAX;
}

static void span_extend(struct outages *o, uint64_t from_us, uint64_t to_us)
{
    from_us = from_us > o->success_us ? from_us : o->success_us;
    o->open.from_us = goes_on(o, from_us) && o->open.from_us < from_us ? o->open.from_us : from_us;
    o->open.to_us = to_us > o->open.to_us ? to_us : o->open.to_us;
}

void outages_note_success(struct core_time now, struct function_state *f)
{
    struct outages *o = &f->outages;
    const struct outage_span pause = {o->success_us, now.mono_us};
    o->longest_pause = outlasts(now, o->longest_pause, pause) ? o->longest_pause : pause;
    o->last_pause = pause.to_us - pause.from_us >= PAUSE_US_MIN ? pause : o->last_pause;
    o->successes++;
    o->success_us = now.mono_us;
    o->longest = o->open.to_us != 0 ? outages_worst(now, o) : o->longest;
    o->open = (struct outage_span){};
}

void outages_note_end(struct core_time now, struct function_state *f, const struct usage_end *end)
{
    struct outages *o = &f->outages;
    const struct attempt *a = end->attempt;
    o->unrouted += end->durable || (a != nullptr && a->routed == ROUTED_NOT);
    if (a != nullptr && a->stream.kind == ITEM_KIND_HTTP && stream_has_begun(&a->stream) &&
        a->stream.http_status < 500) {
        return; /* It has counted at its head. */
    }
    if (end->reported != nullptr) {
        o->errors += end->more + UINT64_C(1); /* The gateway's stall says when that was. */
    } else if (end->code == STATUS_OK && end->http_status < 500 &&
               (a == nullptr || !attempt_has_failed(a, end->code))) {
        outages_note_success(now, f);
        o->successes += end->more;
    } else if (end->code != STATUS_CANCELED) {
        /* A handler that fails has worked until then. */
        const bool waited = (end->code == STATUS_UNKNOWN || end->code == STATUS_TIMEOUT) &&
                            (a == nullptr || !stream_has_begun(&a->stream));
        o->errors += end->durable ? 0 : end->more + UINT64_C(1);
        span_extend(o, waited && end->since_us != 0 ? end->since_us : now.mono_us, now.mono_us);
    }
}

static void overlap_note(struct core_time now, struct outages *o, struct outage_span stall,
                         struct outage_span pause)
{
    const struct outage_span part = {stall.from_us > pause.from_us ? stall.from_us : pause.from_us,
                                     stall.to_us < pause.to_us ? stall.to_us : pause.to_us};
    if (part.from_us < part.to_us && !outlasts(now, o->longest, part)) {
        o->longest = part;
    }
}

/* A success may overtake the report. The part of the stall before that success still counts. */
void outages_note_stall(struct core_time now, struct function_state *f, struct outage_span stall)
{
    struct outages *o = &f->outages;
    overlap_note(now, o, stall, o->longest_pause);
    overlap_note(now, o, stall, o->last_pause);
    if (stall.to_us >= o->success_us) {
        span_extend(o, stall.from_us, stall.to_us);
    }
}

static bool owes_answer(const struct instance *i)
{
    const struct attempt *a = i->attempts;
    while (a != nullptr && stream_has_begun(&a->stream)) {
        a = a->next;
    }
    return a != nullptr;
}

/* An instance that became ready during the outage may load its model in its first request. */
static bool is_unproven(struct core_time now, const struct outages *o, const struct instance *i)
{
    return goes_on(o, now.mono_us) && i->ready_us > o->open.from_us;
}

/* The leader does not see the requests that a gateway has sent to a silent node. */
static bool had_routed_work(const struct function_state *f, const struct node *n)
{
    return f->route.gateways != 0 &&
           f->outages.success_us + SILENCE_SHORT_MS * UINT64_C(1000) >= n->seen_us;
}

void outages_look(struct core_time now, struct function_state *f, bool jobs_wait)
{
    bool waits = f->queued + f->named + f->pinned > 0 || jobs_wait;
    bool is_cut_off = false, has_hung = false;
    if (!waits && f->slots == 0) {
        return;
    }
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->state == INSTANCE_READY && node_ready(i->node)) {
            if (!is_unproven(now, &f->outages, i)) {
                return;
            }
            waits = waits || owes_answer(i);
        } else if (i->state == INSTANCE_READY && i->node->silent) {
            is_cut_off = true;
            waits = waits || owes_answer(i);
            has_hung = has_hung || owes_answer(i) || had_routed_work(f, i->node);
        }
    }
    const bool may_start = f->side->starting > 0 || (f->pending_us == 0 && f->side->failures == 0);
    const bool is_cold_start = may_start && f->side->ready + f->bounds.min == 0 && !is_cut_off &&
                               !goes_on(&f->outages, now.mono_us);
    /* Until the leader noticed the silence, work went to that node and hung. */
    const uint64_t unnoticed_us = has_hung ? SILENCE_SHORT_MS * UINT64_C(1000) : 0;
    if (waits && !is_cold_start) {
        span_extend(&f->outages, now.mono_us > unnoticed_us ? now.mono_us - unnoticed_us : 0,
                    now.mono_us);
    }
}
