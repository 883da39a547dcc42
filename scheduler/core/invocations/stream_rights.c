#include "scheduler/core/invocations/stream_rights.h"

#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/former_calls.h"
#include "scheduler/core/model/functions.h"

/* Returns whether the stream must end now, and then says why. */
static bool must_end(struct core *c, const struct peer *p, const char *function,
                     struct stream_state *s, struct errmsg *why)
{
    const uint64_t now_us = c->gate.now.mono_us;
    if (s->mode == STREAM_OFF || status_is_ok(gate_check_stream(c, p, function, why))) {
        s->denied_us = 0;
        return false;
    }
    s->denied_us = s->denied_us != 0 ? s->denied_us : now_us;
    if (now_us - s->denied_us < STREAM_RIGHTS_GRACE_MS * UINT64_C(1000)) {
        return false;
    }
    audit_count(c, p->by, "call", function, STATUS_DENIED);
    (void)status_prefix(why, status_of(STATUS_DENIED), "the stream was ended");
    return true;
}

static void calls_check(struct core *c, struct core_time now, const struct peer *p)
{
    struct errmsg why;
    for (struct attempt *a = p->called, *next; a != NULL; a = next) {
        next = a->peer_next;
        if (!must_end(c, p, a->function->name, &a->stream, &why)) {
            continue;
        }
        if (a->state == ATTEMPT_QUEUED) {
            calls_fail_queued(c, now, a, STATUS_DENIED, why.text);
        } else {
            attempt_abandon(c, a, "the caller may no longer call");
            calls_fail(c, now, a, STATUS_DENIED, why.text);
        }
    }
    former_calls_deny(c, p, must_end);
}

void stream_rights_tick(struct core *c, struct core_time now)
{
    if (now.mono_us < c->gate.rights_due_us) {
        return;
    }
    c->gate.rights_due_us = now.mono_us + STREAM_RIGHTS_CHECK_MS * UINT64_C(1000);
    if (c->calls.streams == 0 && former_calls_count(c) == 0) {
        return;
    }
    c->gate.now = now;
    for (const struct peer *p = c->peers; p != NULL; p = p->hh.next) {
        if (p->who.role == ROLE_USER && p->calls > 0) {
            calls_check(c, now, p);
        }
    }
}
