#include "scheduler/core/invocations/output_queue.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/state/jobs/jobs_uploads.h"

#include <stdio.h>
#include <string.h>

/* A runner repeats a refused part every second, while its handler is writing. */
enum { REFUSAL_VALID_US = 10000000 };

struct output_upload {
    struct namespace_state *space;
    const struct attempt *attempt;
    bool waited, waits, preempted;
    /* The first and the last refusal of a wait as the oldest upload; 0: there was none. */
    uint64_t stalled_us, refused_us;
    char why[REASON_BYTES_MAX];
    struct output_upload *prev, *next;
};

struct output_upload *output_queue_join(struct core *c, const struct job *j, uint32_t attempt,
                                        uint64_t attempt_term)
{
    struct attempt *a = j == nullptr ? nullptr : j->running;
    if (a == nullptr || a->attempt != attempt || a->attempt_term != attempt_term) {
        return nullptr;
    }
    if (a->output == nullptr) {
        a->output = mem_must(mem_zalloc(1, sizeof *a->output));
        a->output->space = namespace_state_hold(c, j->function->name);
        a->output->attempt = a;
        DL_APPEND(a->output->space->outputs, a->output);
    }
    return a->output;
}

void output_queue_leave(struct core *c, struct output_upload *u)
{
    if (u != nullptr) {
        DL_DELETE(u->space->outputs, u);
        namespace_state_release(c, u->space);
        mem_free(u);
    }
}

bool output_queue_is_first(const struct output_upload *u)
{
    return u != nullptr && u == u->space->outputs;
}

uint64_t output_queue_count(const struct output_upload *u)
{
    uint64_t count = 0;
    for (; u != nullptr; u = u->next) {
        count++;
    }
    return count;
}

static bool must_yield(const struct core *c, const struct output_upload *u)
{
    const struct output_upload *first = u->space->outputs;
    const uint64_t stall_us = first->stalled_us == 0 ? 0 : first->refused_us - first->stalled_us;
    if (u != first) {
        return stall_us >= OUTPUT_STALL_US && !first->preempted;
    }
    return stall_us >= OUTPUT_SHARED_STALL_US &&
           jobs_uploads_count(&c->catalog.jobs) > u->attempt->job->function->space->uploads;
}

struct status output_queue_check(const struct core *c, struct core_time now,
                                 struct output_upload *u, bool holds_parts, struct errmsg *msg)
{
    if (u == nullptr) {
        return status_ok();
    }
    const struct output_upload *first = u->space->outputs;
    const bool scarce =
        first->refused_us != 0 && now.mono_us - first->refused_us < REFUSAL_VALID_US;
    u->preempted = u->preempted || (scarce && holds_parts && must_yield(c, u));
    if (u->preempted) {
        return status_fail(msg, STATUS_FAILED,
                           "another output needs the space, so the invocation runs again");
    }
    return scarce && u != first ? status_fail(msg, STATUS_LIMIT, "%s", first->why) : status_ok();
}

void output_queue_refused(struct output_upload *u, struct core_time now, const char *why)
{
    if (u == nullptr) {
        return;
    }
    u->waited = u->waits = true;
    (void)snprintf(u->why, sizeof u->why, "%.*s", REASON_BYTES_MAX - 1, why);
    if (output_queue_is_first(u)) {
        u->stalled_us = u->stalled_us == 0 ? now.mono_us : u->stalled_us;
        u->refused_us = now.mono_us;
    }
}

void output_queue_stored(struct output_upload *u)
{
    if (u != nullptr) {
        u->waits = false;
        u->stalled_us = 0;
    }
}

enum status_code output_queue_verdict(const struct output_upload *u, enum status_code code)
{
    /* An output that never fits must end as a dead letter. */
    if (u == nullptr ||
        (u->attempt->attempt > OUTPUT_EXCUSED_MAX && (output_queue_is_first(u) || !u->preempted))) {
        return code;
    }
    /* The library in an older revision gives up after a minute of refusals. */
    const bool excused = code == STATUS_TIMEOUT
                             ? u->waited || u->preempted
                             : code == STATUS_FAILED && (u->waits || u->preempted);
    return excused ? STATUS_UNKNOWN : code;
}

void output_queue_explain(const struct output_upload *u, char *text, size_t size)
{
    if (u != nullptr && u->waits) {
        const size_t used = strlen(text);
        (void)snprintf(text + used, size - used, "; its output waits for space: %s", u->why);
    }
}
