#include "scheduler/core/invocations/open_work.h"

#include "scheduler/core/access/gate.h"
#include "scheduler/core/access/hold_rights.h"
#include "scheduler/core/access/nested_rights.h"
#include "scheduler/core/access/permits.h"
#include "scheduler/core/access/sandbox_links.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/former_calls.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/submit.h"

#include <stdio.h>

/* ---- Streams ---- */

static struct status right_check(struct core *c, struct call_maker maker, const char *function,
                                 const struct stream_state *s, struct errmsg *why)
{
    if (maker.peer->who.role != ROLE_USER) {
        return nested_rights_call(c, maker.function, maker.revision, function, why);
    }
    return s->link_until_ms != 0 ? sandbox_links_check_time(c, s->link_until_ms, why)
                                 : gate_check_stream(c, maker.peer, function, why);
}

/* Returns whether the stream must end now, and then says why. */
static bool must_end(struct core *c, struct call_maker maker, const char *function,
                     struct stream_state *s, struct errmsg *why)
{
    const uint64_t now_us = c->gate.now.mono_us;
    if (!stream_counts(s) || status_is_ok(right_check(c, maker, function, s, why))) {
        s->denied_us = 0;
        return false;
    }
    s->denied_us = s->denied_us != 0 ? s->denied_us : now_us;
    if (!c->gate.secret_is_new && now_us - s->denied_us < OPEN_WORK_GRACE_MS * UINT64_C(1000)) {
        return false;
    }
    char by[PERMIT_USER_BYTES];
    (void)snprintf(by, sizeof by, "function/%s", maker.function);
    audit_count(c, maker.peer->who.role == ROLE_USER ? maker.peer->by : by,
                s->link_until_ms != 0 ? "sandbox.visit" : "call", function, STATUS_DENIED);
    status_ignore(status_prefix(why, status_of(STATUS_DENIED), "the stream was ended"));
    return true;
}

static void calls_check(struct core *c, struct core_time now, struct peer *p)
{
    static const struct nested_parent none;
    struct errmsg why;
    for (struct attempt *a = p->called, *next; a != nullptr; a = next) {
        const struct nested_parent *parent = a->wait != nullptr ? a->wait->parent : &none;
        const struct call_maker maker = {p, parent->function.text, &parent->revision};
        next = a->peer_next;
        if (!must_end(c, maker, a->function->name, &a->stream, &why)) {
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

static void streams_check(struct core *c, struct core_time now)
{
    if (c->calls.streams == 0 && former_calls_count(c) == 0) {
        return;
    }
    for (struct peer *p = c->peers; p != nullptr; p = p->hh.next) {
        if (p->calls > 0) {
            calls_check(c, now, p);
        }
    }
}

/* ---- Holds ---- */

struct canceling {
    struct core *core;
    struct id128 hold;
};

static void end_record(struct core *c, const struct job *j)
{
    char who[sizeof "user/" + JOB_TENANT_NAME_BYTES];
    const struct access_scope scope = access_scope_of(j->function->name);
    (void)snprintf(who, sizeof who, "user/%s", j->tenant->name);
    audit_count_in(c, &scope,
                   &(struct audit_entry){.who = who,
                                         .action = "sandbox.end",
                                         .object = j->function->name,
                                         .code = STATUS_DENIED});
    decisions_of(
        c, c->applying, ABOUT(.function = j->function->name),
        "a sandbox of %s was ended, because its owner's access has ended or a limit forbids it",
        j->tenant->name);
}

/* The next check repeats a cancel that was not committed. */
static void cancel_done(void *data, struct status s, const char *, uint64_t)
{
    struct canceling *k = data;
    struct core *c = k->core;
    const struct job *j = status_is_ok(s) ? jobs_find(&c->catalog.jobs, k->hold) : nullptr;
    if (j != nullptr) {
        end_record(c, j);
    }
    if (--c->gate.cancels_pending == 0 && status_is_ok(s)) {
        c->gate.rights_due_us = 0; /* The last check may have stopped at its limit. */
    }
    mem_free(k);
}

/* A cancel cannot be undone, so only cluster time counts, and no unconfirmed jump of the clock. */
static bool right_has_ended(struct core *c, struct core_time now, const struct job *j,
                            struct errmsg *why)
{
    const uint64_t wall_ms = core_wall_ms(c, now);
    c->gate.now.unix_ms = wall_ms < now.unix_ms ? wall_ms : now.unix_ms;
    c->clock.ignored = true;
    const bool has_ended = !status_is_ok(hold_rights_check(c, j, why));
    c->clock.ignored = false;
    c->gate.now = now;
    return has_ended;
}

static void hold_check(struct core *c, struct core_time now, const struct job *j)
{
    struct errmsg why;
    if (!right_has_ended(c, now, j, &why)) {
        return;
    }
    const struct command cmd = {
        .type = COMMAND_INVOCATION_CANCEL,
        .by = "",
        .command_invocation_cancel = {.invocation = j->id, .reason = why.text}};
    const struct canceling k = {c, j->id};
    c->gate.cancels_pending++;
    core_submit_end(c, now, &cmd, cancel_done, mem_must(mem_dup(&k, sizeof k)));
}

/* Requests get half of the limit, so that they cannot block the periodic check. */
void open_work_check_hold(struct core *c, struct core_time now, const struct job *j)
{
    if (j != nullptr && j->function->hold != HOLD_NONE &&
        c->gate.cancels_pending < OPEN_WORK_CANCELS_MAX / 2) {
        hold_check(c, now, j);
    }
}

static void holds_check(struct core *c, struct core_time now)
{
    const struct job_function *f = c->catalog.jobs.functions;
    for (; f != nullptr; f = jobs_function_next(f)) {
        const struct job *j = f->hold != HOLD_NONE ? f->lists[JOB_LIST_QUEUED] : nullptr;
        for (; j != nullptr && c->gate.cancels_pending < OPEN_WORK_CANCELS_MAX; j = j->list_next) {
            hold_check(c, now, j);
        }
    }
}

void open_work_tick(struct core *c, struct core_time now)
{
    const bool is_due = now.mono_us >= c->gate.rights_due_us;
    c->gate.now = now;
    if (is_due || c->gate.secret_is_new) {
        streams_check(c, now);
        c->gate.secret_is_new = false;
    }
    if (is_due) {
        c->gate.rights_due_us = now.mono_us + OPEN_WORK_CHECK_MS * UINT64_C(1000);
    }
    if (is_due && c->leader) {
        holds_check(c, now);
    }
}
