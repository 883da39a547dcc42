/* What people ask about durable invocations, and about the schedules and tenants that make them. */
#include "common/function/manifest_limits.h"
#include "common/trace_context.h"
#include "common/units.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/invocations/schedules.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/schedule_times.h"
#include "scheduler/core/query/job_search.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/demand.h"

#include <string.h>

enum { JOB_ROWS_MAX = 1000, PREFIX_ROWS_MAX = 10, PREFIX_TEXT = ID_STRING_BYTES };

const char *query_job_state(const struct job *j)
{
    static const char *const states[] = {"", "queued", "done", "dead", "canceled"};
    if (j->state != INVOCATION_QUEUED) {
        return states[j->state];
    }
    return j->running != nullptr     ? "running"
           : j->delayed || j->parked ? "delayed"
           : j->busy                 ? "ending"
                                     : "queued";
}

static void job_row(const struct core *c, struct table *t, const struct job *j)
{
    struct arena a = {};
    struct state_job s;
    jobs_content(&c->catalog.jobs, j, &a, &s);
    row_begin(t);
    put_id(t, "invocation", j->id, INVOCATION_PREFIX);
    put(t, "function", VALUE_TEXT, s.function);
    put(t, "tenant", VALUE_TEXT, s.tenant);
    put(t, "state", VALUE_TEXT, query_job_state(j));
    put_number(t, "priority", s.priority);
    put_number(t, "attempts", j->attempt > s.attempts ? j->attempt : s.attempts);
    put_number(t, "crashes", s.crashes);
    put(t, "code", VALUE_TEXT, status_name(status_from_wire(s.code)));
    bool reads = gate_reads_error(c, j);
    put(t, "message", VALUE_TEXT, reads ? gate_error_shown(c, j->function->name, s.message) : "");
    put(t, "key", VALUE_TEXT, reads ? s.key : "");
    put(t, "node", VALUE_TEXT, j->running != nullptr ? j->running->instance->node->name : s.node);
    put_number(t, "payload_bytes", s.payload_bytes);
    put_number(t, "output_bytes", s.output_bytes);
    put_number(t, "created_ms", s.created_ms);
    put_number(t, "not_before_ms", s.not_before_ms);
    put_number(t, "deadline_ms", s.deadline_at_ms);
    put_number(t, "ended_ms", s.ended_ms);
    put_number(t, "expires_ms", s.expires_ms);
    if (s.scheduled_ms != 0) {
        put(t, "schedule", VALUE_TEXT, s.schedule);
        put_number(t, "scheduled_ms", s.scheduled_ms);
    }
    char trace_id[TRACE_ID_STRING_BYTES];
    trace_context_id(s.trace, trace_id);
    put(t, "trace_id", VALUE_TEXT, reads ? trace_id : "");
    put(t, "sandbox", VALUE_TEXT, hold_kind_name(s.hold));
    put_hold_ending(c, t, hold_instance(j));
    arena_close(&a);
}

static struct job *job_step(const struct job *j, bool newest)
{
    return newest ? j->hh.prev : j->hh.next;
}

/* Where a list begins. Ids rise with their time, so one that has left still marks a place. */
static struct status job_first(const struct core *c, const struct query *q, const struct job **out,
                               struct errmsg *msg)
{
    const struct job *j = c->catalog.jobs.jobs;
    if (j != nullptr && q->newest) {
        j = ELMT_FROM_HH(j->hh.tbl, j->hh.tbl->tail);
    }
    if (q->after != nullptr && q->after[0] != '\0') {
        struct id128 id;
        TRY(status_prefix(msg, id_parse(q->after, INVOCATION_PREFIX, &id, msg), "after"));
        const struct job *known = jobs_find(&c->catalog.jobs, id);
        j = known != nullptr ? job_step(known, q->newest) : j;
        while (known == nullptr && j != nullptr && (id_compare(j->id, id) > 0) == q->newest) {
            j = job_step(j, q->newest);
        }
    }
    *out = j;
    return status_ok();
}

/* At most JOB_ROWS_MAX of them, and one more for who asks for it to see that a page is not the
 * last. state: "" for any. */
static struct status job_rows(const struct core *c, const struct query *q, const char *state,
                              struct table *t, struct errmsg *msg)
{
    const struct job *j = nullptr;
    TRY(query_selection_check(c, q, msg));
    TRY(job_first(c, q, &j, msg));
    const struct job_search wanted = {
        .function = q->name, .space = q->space, .state = state, .prefix = "", .newest = q->newest};
    const struct job *found[JOB_ROWS_MAX + 1];
    size_t max = q->limit == 0 || q->limit > JOB_ROWS_MAX + 1 ? JOB_ROWS_MAX : q->limit;
    size_t count = job_search(c, &wanted, j, found, max);
    for (size_t i = 0; i < count; i++) {
        job_row(c, t, found[i]);
        if (found[i]->state != INVOCATION_DEAD) {
            put_internal(c, t, found[i]->function->name);
        }
    }
    return status_ok();
}

struct status ask_invocations(const struct core *c, const struct query *q, struct table *t,
                              struct errmsg *msg)
{
    return job_rows(c, q, q->state == nullptr ? "" : q->state, t, msg);
}

struct status ask_dead(const struct core *c, const struct query *q, struct table *t,
                       struct errmsg *msg)
{
    return job_rows(c, q, "dead", t, msg);
}

static void job_shown(const struct core *c, struct table *t, const struct job *j)
{
    char held[REASON_BYTES_MAX] = "";
    if (durable_is_held(c, j)) {
        durable_hold_text(c, held);
    }
    job_row(c, t, j);
    put(t, "held", VALUE_TEXT, held);
    family_put(c, t, j);
}

/* q->name: an ID, or a short form, which matches only in q->space. */
static struct status jobs_named(const struct core *c, const struct query *q,
                                const struct job *found[PREFIX_ROWS_MAX], size_t *count,
                                struct errmsg *msg)
{
    const char *name = q->name;
    if (strlen(name) >= PREFIX_TEXT) {
        return status_fail(msg, STATUS_INVALID, "%.40s is not an invocation id", name);
    }
    struct id128 id;
    if (status_is_ok(id_parse(name, INVOCATION_PREFIX, &id, nullptr))) {
        found[0] = jobs_find(&c->catalog.jobs, id);
        *count = found[0] != nullptr && gate_sees(c, found[0]->function->name);
    } else {
        const struct job_search wanted = {
            .function = "", .state = "", .prefix = name, .space = q->space};
        *count = job_search(c, &wanted, c->catalog.jobs.jobs, found, PREFIX_ROWS_MAX);
    }
    return *count > 0
               ? status_ok()
               : status_fail(
                     msg, STATUS_NOT_FOUND,
                     "no durable invocation %.40s is known (results expire after their ttl)", name);
}

struct status find_job(const struct core *c, const char *name, const struct job **out,
                       struct errmsg *msg)
{
    const struct job *found[PREFIX_ROWS_MAX] = {nullptr};
    size_t count = 0;
    TRY(jobs_named(c, &(struct query){.name = name}, found, &count, msg));
    *out = found[0];
    return count == 1 ? status_ok()
                      : status_fail(msg, STATUS_INVALID,
                                    "several invocations match %.40s; give more of the ID", name);
}

/* All that fit a prefix, so that a prefix that is too short shows. */
struct status ask_invocation(const struct core *c, const struct query *q, struct table *t,
                             struct errmsg *msg)
{
    const struct job *found[PREFIX_ROWS_MAX];
    size_t count = 0;
    TRY(jobs_named(c, q, found, &count, msg));
    for (size_t i = 0; i < count; i++) {
        job_shown(c, t, found[i]);
    }
    return status_ok();
}

struct status ask_schedules(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    TRY(query_selection_check(c, q, msg));
    for (struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        const struct function_spec *s = &catalog_current(f)->spec;
        for (size_t i = 0; i < s->schedules_count; i++) {
            if (!query_selects(c, q, f->name)) {
                continue;
            }
            const struct schedule_spec *k = &s->schedules[i];
            uint64_t last = jobs_last_fired(&c->catalog.jobs, f->name, k->name);
            uint64_t from = durable_schedule_since(c, f, k);
            row_begin(t);
            put(t, "function", VALUE_TEXT, f->name);
            put(t, "schedule", VALUE_TEXT, k->name);
            put(t, "cron", VALUE_TEXT, k->cron);
            put_number(t, "last_ms", last);
            put_number(t, "next_ms", durable_schedule_next(k, from));
            put_number(t, "catch_up", k->catch_up);
            put(t, "timezone", VALUE_TEXT, k->timezone[0] == '\0' ? "UTC" : k->timezone);
            put(t, "overlap", VALUE_TEXT, k->overlap[0] == '\0' ? "queue" : k->overlap);
        }
    }
    return status_ok();
}

void put_rate(struct table *t, uint64_t rate_nano)
{
    char text[UNIT_STRING_BYTES] = "none";
    uint64_t milli = (rate_nano + MANIFEST_RATE_MILLI / 2) / MANIFEST_RATE_MILLI;
    put_number(t, "rate_milli", rate_nano > 0 && milli == 0 ? 1 : milli);
    if (rate_nano > 0) {
        unit_format(UNIT_RATE, rate_nano, text);
    }
    put(t, "rate", VALUE_TEXT, text);
}

struct status ask_tenants(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *)
{
    for (struct job_tenant *n = c->catalog.jobs.tenants; n != nullptr; n = n->hh.next) {
        if ((q->name[0] != '\0' && strcmp(q->name, n->name) != 0) ||
            strcmp(n->name, JOB_MARKER_NAME) == 0) {
            continue;
        }
        row_begin(t);
        put(t, "tenant", VALUE_TEXT, n->name);
        put_number(t, "queued", n->queued);
        put_number(t, "running", n->running);
        put_number(t, "held", n->jobs);
        put_number(t, "running_max", n->running_max);
        put_rate(t, n->rate_nano);
        put_number(t, "queued_max", n->queued_max);
        put_number(t, "weight", n->weight);
    }
    return status_ok();
}
