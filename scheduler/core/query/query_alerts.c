/* The alerts as rows of `skep alerts` and `skep why`, and a function's health. */
#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/crash_loops.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/nodes/volume_alerts.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/allocation.h"

#include <stdio.h>
#include <string.h>

enum { ALERT_ID_BYTES = 2 * (NAME_BYTES_MAX + 1) };

static void alert_row(const struct core *c, struct table *t, enum alert_kind kind,
                      const struct alert *a)
{
    char id[ALERT_ID_BYTES] = "", text[2 * ALERT_TEXT_BYTES];
    /* The alert keeps no quote, which would need its own retention and permission. */
    const char *error = kind == ALERT_CALLS_FAIL ? failure_quote(c, t, a->object) : "";
    (void)snprintf(text, sizeof text, "%s%s%s", a->text, error[0] != '\0' ? "; last error: " : "",
                   error);
    if (kind == ALERT_VOLUMES_FULL) {
        const struct volume_alert_name volume = volume_alerts_largest(c);
        if (volume.text[0] != '\0') {
            (void)snprintf(text, sizeof text, "%s: %s", a->text, volume.text);
        }
    }
    if (kind == ALERT_START_FAILS) {
        gate_cut_words(c, a->object, text);
    }
    if (a->object[0] != '\0') {
        (void)snprintf(id, sizeof id, "%s/%s", alert_kind_name(kind), a->object);
    }
    row_begin(t);
    put(t, "alert", VALUE_TEXT, id);
    put(t, "kind", VALUE_TEXT, alert_kind_name(kind));
    put(t, "object", VALUE_TEXT, a->object);
    put_number(t, "since_ms", a->since_ms);
    put_number(t, "count", a->count);
    put(t, "text", VALUE_TEXT, text);
    put(t, "command", VALUE_TEXT, a->command);
    put(t, "taken_by", VALUE_TEXT, a->taken_by);
    put_number(t, "taken_ms", a->taken_ms);
}

struct status alerts_list(const struct core *c, const struct query *, struct table *t,
                          struct errmsg *)
{
    const struct alerts *s = &c->alerts;
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        for (const struct alert *a = s->of_kind[kind]; a != nullptr; a = a->hh.next) {
            if (alert_has_lasted(kind, a->since_us, t->now)) {
                alert_row(c, t, kind, a);
            }
        }
        if (s->more[kind] > 0 && alerts_firing(c, kind, t->now) > 0) {
            struct alert rest = {.count = s->more[kind]};
            (void)snprintf(rest.text, sizeof rest.text,
                           "%llu more alerts of kind %s are not listed",
                           (unsigned long long)rest.count, alert_kind_name(kind));
            alert_row(c, t, kind, &rest);
        }
    }
    return status_ok();
}

/* For those who may not read all alerts. The last pass is at most seconds old. */
struct status ask_function_alerts(const struct core *c, const struct query *q, struct table *t,
                                  struct errmsg *msg)
{
    TRY(query_selection_check(c, q, msg));
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        for (const struct alert *a = c->alerts.of_kind[kind]; a != nullptr; a = a->hh.next) {
            if (a->of_function && alert_has_lasted(kind, a->since_us, t->now) &&
                query_selects(c, q, a->object)) {
                alert_row(c, t, kind, a);
            }
        }
    }
    return status_ok();
}

/* The ranks of struct function_health. */
enum {
    HEALTH_START_FAILS,
    HEALTH_CALLS_FAIL,
    HEALTH_CRASH_LOOP,
    HEALTH_WAITING,
    HEALTH_AT_LIMIT,
    HEALTH_DEAD_LETTERS,
    HEALTH_STARTING,
    HEALTH_HEALTHY,
    HEALTH_IDLE,
};

/* It asks the rules of the alerts, and not their table, which is bounded. */
static struct function_health health_of(const struct core *c, struct core_time now,
                                        const struct function_state *f)
{
    char ignored[REASON_BYTES_MAX];
    if (trial_fails(c, now, f)) {
        return (struct function_health){alert_kind_name(ALERT_START_FAILS), HEALTH_START_FAILS};
    }
    if (failing_calls_found(now, f)) {
        return (struct function_health){alert_kind_name(ALERT_CALLS_FAIL), HEALTH_CALLS_FAIL};
    }
    if (crash_loop_explain(now, f, ignored)) {
        return (struct function_health){alert_kind_name(ALERT_CRASH_LOOP), HEALTH_CRASH_LOOP};
    }
    if (allocation_is_short(f) || (f->pending_us != 0 && f->obstacles.never)) {
        return (struct function_health){"waiting", HEALTH_WAITING};
    }
    if (f->queued + f->named + f->jobs->waiting > 0 && function_serving(f) >= f->bounds.max) {
        return (struct function_health){"at_limit", HEALTH_AT_LIMIT};
    }
    if (f->jobs->dead > f->jobs->dead_once) {
        return (struct function_health){alert_kind_name(ALERT_DEAD_LETTERS), HEALTH_DEAD_LETTERS};
    }
    if (f->side->starting > 0 && function_serving(f) == 0) {
        return (struct function_health){"starting", HEALTH_STARTING};
    }
    if (f->instances_count > 0) {
        return (struct function_health){"healthy", HEALTH_HEALTHY};
    }
    return (struct function_health){"idle", HEALTH_IDLE};
}

struct function_health function_health(const struct core *c, struct core_time now,
                                       const struct function_state *f)
{
    if (f == nullptr || f->current == nullptr) {
        return (struct function_health){"idle", HEALTH_IDLE};
    }
    return health_of(c, now, f);
}

void put_health(const struct core *c, struct table *t, const struct function_state *f)
{
    put(t, "health", VALUE_TEXT, function_health(c, t->now, f).name);
}

void alerts_explain(const struct core *c, const char *object, struct table *t)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        const struct alert *a = alert_find(&c->alerts, kind, object);
        /* start_fails quotes a function, and the decisions have the same text. */
        if (a != nullptr && kind != ALERT_START_FAILS &&
            alert_has_lasted(kind, a->since_us, t->now)) {
            char text[ALERT_ID_BYTES + ALERT_TEXT_BYTES];
            (void)snprintf(text, sizeof text, "alert %s: %s", alert_kind_name(kind), a->text);
            row_begin(t);
            put_number(t, "time_ms", a->since_ms);
            put(t, "subject", VALUE_TEXT, object);
            put(t, "decision", VALUE_TEXT, text);
        }
    }
}
