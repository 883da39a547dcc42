#include "scheduler/core/invocations/pinned_calls.h"

#include "common/units.h"
#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/releases/release_runs.h"

#include <string.h>

struct status pinned_calls_side(const struct function_state *f, const char *prefix,
                                struct revision_state **out, struct errmsg *msg)
{
    const bool current = revision_is_named(&f->side->id, prefix);
    const bool canary =
        f->canary != nullptr && !release_is_staged(f) && revision_is_named(&f->canary->id, prefix);
    if (current != canary) {
        *out = current ? f->side : f->canary;
        return status_ok();
    }
    char quoted[QUOTE_STRING_BYTES];
    text_quote(prefix, strlen(prefix), quoted);
    return current ? status_fail(msg, STATUS_INVALID, "revision %s is ambiguous; give more digits",
                                 quoted)
                   : status_fail(msg, STATUS_NOT_FOUND,
                                 "revision %s is neither the current revision of %s nor its canary "
                                 "revision; see "
                                 "skep function history %s",
                                 quoted, f->name, f->name);
}

void pinned_calls_enter(struct attempt *a, bool first)
{
    if (first) {
        DL_PREPEND(a->pin->pinned, a);
    } else {
        DL_APPEND(a->pin->pinned, a);
    }
    a->pin->pinned_count++;
    a->function->pinned++;
}

void pinned_calls_leave(struct attempt *a)
{
    DL_DELETE(a->pin->pinned, a);
    a->pin->pinned_count--;
    a->function->pinned--;
}

const struct revision_state *pinned_calls_filter(const struct function_state *f,
                                                 const struct revision_state *s,
                                                 enum attempt_side by)
{
    return s == f->side && f->canary != nullptr && by != SIDE_BY_CALLER ? nullptr : s;
}

/* Naming a revision must not let a call pass those that have waited longer for the same slot. */
static bool is_behind(const struct function_state *f, const struct attempt *a)
{
    const bool competes = a->pin == f->side || f->free != nullptr;
    return competes && f->queue != nullptr && f->queue->arrived_us < a->arrived_us;
}

struct attempt *pinned_calls_next(const struct core *c, const struct function_state *f,
                                  struct instance **on)
{
    for (const struct revision_state *s = f->sides; s != nullptr; s = s->next) {
        struct attempt *a = s->pinned;
        if (a != nullptr && !is_behind(f, a) &&
            (c->env.congested == nullptr || !c->env.congested(c->env.data, a->peer, f->name)) &&
            (*on = attempt_place_on(c, f, pinned_calls_filter(f, s, a->release.by), a->payload_size,
                                    false)) != nullptr) {
            return a;
        }
    }
    return nullptr;
}

void pinned_calls_fail(struct core *c, struct core_time now, const struct revision_state *s,
                       enum status_code code, const char *message)
{
    while (s->pinned != nullptr) {
        calls_fail_queued(c, now, s->pinned, code, message);
    }
}
