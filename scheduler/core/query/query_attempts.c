/* The attempts of a durable invocation: those that are recorded (state/attempt_records.h), the one
 * that runs, and the numbers of those whose end was never committed. */
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/values/attempt_records.h"

static void attempt_row(struct table *t, const char *state, const char *code,
                        const struct attempt_record *r)
{
    row_begin(t);
    put_number(t, "attempt", r->attempt);
    put(t, "state", VALUE_TEXT, state);
    put(t, "code", VALUE_TEXT, code);
    put(t, "message", VALUE_TEXT, r->message == nullptr ? "" : r->message);
    put(t, "node", VALUE_TEXT, r->node == nullptr ? "" : r->node);
    put_id_or_none(t, "instance", r->instance, INSTANCE_PREFIX);
    put_digest_or_none(t, "revision", &r->revision);
    put_number(t, "started_ms", r->started_ms);
    put_number(t, "ended_ms", r->ended_ms);
}

static void recorded_row(struct table *t, struct attempt_record r, const char *message)
{
    const enum status_code code = status_from_wire(r.code);
    r.message = message;
    attempt_row(t,
                code == STATUS_OK        ? "done"
                : code == STATUS_UNKNOWN ? "lost"
                                         : "failed",
                status_name(code), &r);
}

static void running_row(const struct core *c, struct table *t, const struct attempt *a)
{
    const uint64_t ran_ms = (t->now.mono_us - a->sent_us) / 1000;
    attempt_row(t, "running", "",
                &(struct attempt_record){.attempt = a->attempt,
                                         .node = a->instance->node->name,
                                         .instance = a->instance->id,
                                         .revision = a->instance->side->id,
                                         .started_ms = durable_wall_ms(c, t->now) - ran_ms});
}

struct status ask_attempts(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    const struct job *j;
    struct state_job s;
    TRY(find_job(c, q->name, &j, msg));
    jobs_content(&c->catalog.jobs, j, &t->arena, &s);
    const uint32_t last = j->attempt > s.attempts ? j->attempt : s.attempts;
    for (uint32_t left = last < ATTEMPT_RECORDS_MAX ? last : ATTEMPT_RECORDS_MAX; left > 0;
         left--) {
        const uint32_t number = last - left + 1;
        const struct attempt_record *r = attempt_record_find(&s, number);
        /* A cancel, the deadline or an earlier attempt has ended the invocation while it ran. */
        const bool cut = number > s.attempts && j->state != INVOCATION_QUEUED;
        if (r != nullptr) {
            recorded_row(t, *r,
                         gate_reads_error(c, j) ? gate_error_shown(c, j->function->name, r->message)
                                                : "");
        } else if (j->running != nullptr && j->running->attempt == number) {
            running_row(c, t, j->running);
        } else {
            attempt_row(t, cut ? "canceled" : "unknown", "",
                        &(struct attempt_record){.attempt = number,
                                                 .node = number == s.attempts ? s.node : "",
                                                 .ended_ms = cut ? s.ended_ms : 0});
        }
    }
    return status_ok();
}
