/* The rows of `skep why` that name the limits which hold a function's work back now. */
#include "common/units.h"
#include "scheduler/core/invocations/tenants.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/state/values/function_spec.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { TENANTS_NAMED_MAX = 16 };

struct limit_rows {
    const struct core *core;
    struct table *table;
    const char *subject;
};

__attribute__((format(printf, 2, 3))) static void say(const struct limit_rows *r,
                                                      const char *format, ...)
{
    char text[2 * REASON_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    row_begin(r->table);
    put_number(r->table, "time_ms", r->table->now.unix_ms);
    put(r->table, "subject", VALUE_TEXT, r->subject);
    put(r->table, "decision", VALUE_TEXT, text);
}

/* The bucket is a copy, so that asking takes no token. */
static bool rate_holds(struct job_bucket bucket, uint64_t rate_nano, uint32_t burst,
                       struct core_time now)
{
    return !bucket_take(&bucket, rate_nano, burst, now.mono_us);
}

/* False: no limit of the tenant holds its work back. */
static bool say_tenant(const struct limit_rows *r, const struct job_tenant *n)
{
    char key[CATALOG_TEXT_BYTES_MAX];
    bool full = n->running_max > 0 && n->running >= n->running_max;
    if (!full && !rate_holds(n->bucket, n->rate_nano, 1, r->table->now)) {
        return false;
    }
    const char *value = tenant_setting_find(r->core, n->name, full ? "running" : "rate", key);
    say(r, "%s (%s) holds back the invocations of tenant %s, which has %u running", key, value,
        n->name, n->running);
    return true;
}

static bool is_among(const struct job_tenant *const *tenants, size_t count,
                     const struct job_tenant *n)
{
    while (count > 0 && tenants[count - 1] != n) {
        count--;
    }
    return count > 0;
}

static void say_tenants(const struct limit_rows *r, const struct job_function *jobs)
{
    const struct job_tenant *named[TENANTS_NAMED_MAX];
    size_t count = 0;
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        const struct job_lane *l = jobs->lanes[priority];
        for (; l != nullptr && count < TENANTS_NAMED_MAX; l = l->next) {
            const struct job_tenant *n = l->jobs->tenant;
            if (!is_among(named, count, n) && say_tenant(r, n)) {
                named[count++] = n;
            }
        }
    }
}

static void say_turn(const struct limit_rows *r, const struct function_state *f,
                     const struct job_turn *turn, const char *kind, const char *name)
{
    if (r->table->now.mono_us < turn->until_us && strcmp(turn->function, f->name) != 0) {
        say(r, "%s is next under the limit of %s %s", decisions_other(f->name, turn->function),
            kind, name);
    }
}

static void say_durable(const struct limit_rows *r, const struct function_state *f)
{
    const struct function_spec *spec = &f->current->spec;
    const struct job_namespace *n = f->jobs->space;
    if (spec->running_max > 0 && f->jobs->running >= spec->running_max) {
        say(r, "limits.running (%u) holds back the invocations of %s", spec->running_max, f->name);
    } else if (jobs_running_allowance(f->jobs->running, durable_running_max(f)) == 0) {
        say(r, "%s runs only %u at a time, since attempts timed out while their calls were queued",
            f->name, f->parents_max);
    }
    if (n->running_max > 0 && n->running >= n->running_max) {
        say(r, "namespace.%s.running (%u) holds back the invocations of namespace %s", n->name.text,
            n->running_max, n->name.text);
    } else if (f->jobs->waiting > 0 && durable_parent_allowance(r->core, f) == 0) {
        say(r,
            "namespace.%s.running (%u) holds back %s: the rest is left for children, or for a "
            "parent that has waited longer",
            n->name.text, n->running_max, f->name);
    }
    say_turn(r, f, &n->turn, "namespace", n->name.text);
    if (rate_holds(f->jobs->bucket, spec_rate_nano(spec), spec->rate_burst, r->table->now)) {
        char rate[UNIT_STRING_BYTES];
        unit_format(UNIT_RATE, spec_rate_nano(spec), rate);
        say(r, "limits.rate (%s) holds back the invocations of %s", rate, f->name);
    }
}

static void say_schedules(const struct limit_rows *r, const struct function_state *f)
{
    char tenant[JOB_TENANT_NAME_BYTES];
    struct errmsg msg;
    jobs_tenant_name(f->name, JOB_SCHEDULES_TENANT, tenant);
    if (!status_is_ok(tenant_has_room(r->core, tenant, &msg)) ||
        !status_is_ok(jobs_queue_check(&r->core->catalog.jobs, f->name, &f->current->spec, &msg))) {
        say(r, "its schedules do not fire: %s", msg.text);
    }
}

void why_limits(const struct core *c, const struct function_state *f, const char *subject,
                struct table *t)
{
    if (f == nullptr || f->current == nullptr) {
        return;
    }
    const struct limit_rows r = {c, t, subject};
    const struct function_spec *spec = &f->current->spec;
    if (t->now.mono_us < f->next->evicted_until_us) {
        say(&r, "an instance was evicted while it started, so the next start waits up to 1 s");
    }
    struct id128 id;
    const struct job *j = status_is_ok(id_parse(subject, INVOCATION_PREFIX, &id, nullptr))
                              ? jobs_find(&c->catalog.jobs, id)
                              : nullptr;
    why_scale_overrides(c, f->name, subject, t);
    if (f->queued + f->named + f->pinned + f->jobs->waiting > 0 &&
        f->slots >= (uint64_t)f->bounds.max * spec->concurrency + f->silent_slots) {
        say(&r, "scaling.max (%u) holds back the work of %s: all %u slots are busy", f->bounds.max,
            f->name, f->slots);
    }
    if (f->jobs->waiting > 0) {
        say_durable(&r, f);
    }
    if (j != nullptr) {
        (void)say_tenant(&r, j->tenant);
        say_turn(&r, f, &j->tenant->turn, "tenant", j->tenant->name);
    } else {
        say_tenants(&r, f->jobs);
    }
    if (j == nullptr && spec->schedules_count > 0) {
        say_schedules(&r, f);
    }
    struct errmsg msg;
    if (j == nullptr && !status_is_ok(work_bounds_reached(c, t->now, f, &msg))) {
        say(&r, "%s", msg.text);
    }
}
