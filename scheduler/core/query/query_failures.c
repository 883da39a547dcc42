/* The last failed calls and attempts (failures.h), newest first. q->object: of one invocation. */
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/cluster/quotes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/stats/activity.h"
#include "scheduler/state/values/attempt_records.h"
#include "scheduler/state/values/function_spec.h"

#include <stdlib.h>
#include <string.h>

enum { QUOTED_BYTES_MAX = 200 };

struct found_failure {
    const char *function;
    const struct failure *failure;
    size_t order; /* among failures of the same millisecond */
};

static int newest_first(const void *a, const void *b)
{
    const struct found_failure *x = a, *y = b;
    if (x->failure->time_ms != y->failure->time_ms) {
        return x->failure->time_ms > y->failure->time_ms ? -1 : 1;
    }
    return (x->order > y->order) - (x->order < y->order);
}

/* The result may lie in the arena. */
static const char *message_of(const struct core *c, const struct found_failure *f, struct arena *a)
{
    const struct catalog_function *known = catalog_function_find(&c->catalog, f->function);
    if (known == nullptr || spec_is_sensitive(&catalog_current(known)->spec)) {
        return "";
    }
    const struct job *j =
        f->failure->durable ? jobs_find(&c->catalog.jobs, f->failure->invocation) : nullptr;
    if (j == nullptr) {
        return f->failure->message;
    }
    struct state_job content;
    jobs_content(&c->catalog.jobs, j, a, &content);
    const struct attempt_record *r = attempt_record_find(&content, f->failure->attempt);
    return r == nullptr ? "" : r->message;
}

/* Only a call that ran has a revision. */
static const struct failure *last_of_revision(const struct activity *a, const struct digest *id)
{
    const struct failure_entry *e = a->failures.entries;
    for (uint32_t k = 0; k < a->failures.count; k++) {
        e = e->prev;
        if (e->failure.code != STATUS_CANCELED && digest_compare(&e->failure.revision, id) == 0) {
            return &e->failure;
        }
    }
    return nullptr;
}

const char *failure_quote(const struct core *c, struct table *t, const char *function)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, function);
    const struct activity *a = activity_find(c, ACTIVITY_FUNCTION, function);
    const struct failure *last =
        f == nullptr || a == nullptr ? nullptr : last_of_revision(a, &f->current);
    if (last == nullptr || quote_has_expired(c, t->now, last->time_ms) ||
        !gate_reads_words(c, function)) {
        return "";
    }
    struct arena scratch = {};
    const char *message = message_of(c, &(struct found_failure){function, last, 0}, &scratch);
    size_t size = strcspn(message, "\r\n");
    while (size > QUOTED_BYTES_MAX || (size > 0 && (message[size] & 0xc0) == 0x80)) {
        size--; /* The cut must not split a UTF-8 character. */
    }
    const char *line = arena_text(&t->arena, message, size);
    arena_close(&scratch);
    return line == nullptr ? "" : gate_error_shown(c, function, line);
}

/* Skep's own text stands in for a message that is gone, or that the asker may not read. */
static const char *message_shown(const struct core *c, const struct found_failure *found,
                                 bool reads, struct arena *a)
{
    const char *message =
        reads ? gate_error_shown(c, found->function, message_of(c, found, a)) : "";
    if (message[0] != '\0' || found->failure->code != STATUS_UNKNOWN) {
        return message;
    }
    return found->failure->durable
               ? "the attempt's node was lost, or its instance was stopped"
               : "the call's node was lost, or a connection broke; the call may have been done";
}

static void failure_row(const struct core *c, struct table *t, const struct found_failure *found)
{
    const struct failure *f = found->failure;
    const bool reads = gate_reads_words(c, found->function);
    struct arena a = {};
    row_begin(t);
    put_number(t, "time_ms", f->time_ms);
    put(t, "function", VALUE_TEXT, found->function);
    put_id_or_none(t, "invocation", f->invocation, INVOCATION_PREFIX);
    put_number(t, "attempt", f->attempt);
    put_bool(t, "durable", f->durable);
    put(t, "code", VALUE_TEXT, status_name(status_from_wire(f->code)));
    put_number(t, "http_status", f->http_status);
    put(t, "message", VALUE_TEXT, message_shown(c, found, reads, &a));
    put_digest_or_none(t, "revision", &f->revision);
    put_id_or_none(t, "instance", f->instance, INSTANCE_PREFIX);
    put(t, "node", VALUE_TEXT, f->node);
    put_number(t, "duration_us", f->duration_us);
    put_number(t, "count", f->count);
    put(t, "trace_id", VALUE_TEXT, reads ? f->trace_id : "");
    arena_close(&a);
}

struct failure_search {
    struct id128 invocation; /* zero: any */
    uint64_t floor_ms;       /* An older failure cannot be among the newest. */
    size_t limit, count, seen;
    struct found_failure *found; /* for twice the limit, and a function's more */
};

static void search_function(const struct core *c, struct core_time now, struct failure_search *s,
                            const struct activity *a)
{
    const struct failure_entry *e = a->failures.entries;
    for (uint32_t k = 0; k < a->failures.count; k++) {
        e = e->prev;
        if (e->failure.time_ms >= s->floor_ms &&
            (id_is_zero(s->invocation) || id_compare(s->invocation, e->failure.invocation) == 0) &&
            !quote_has_expired(c, now, e->failure.time_ms)) {
            s->found[s->count++] = (struct found_failure){a->key.name.text, &e->failure, s->seen++};
        }
    }
    if (s->count >= 2 * s->limit) {
        qsort(s->found, s->count, sizeof *s->found, newest_first);
        s->count = s->limit;
        s->floor_ms = s->found[s->limit - 1].failure->time_ms;
    }
}

struct status ask_failures(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    struct failure_search s = {.limit = query_limit(q), .floor_ms = q->since_ms};
    TRY(query_selection_check(c, q, msg));
    if (query_has(q->object)) {
        TRY(id_parse(q->object, INVOCATION_PREFIX, &s.invocation, msg));
    }
    s.found = arena_zalloc(&t->arena, 2 * s.limit + FAILURES_MAX, sizeof *s.found);
    if (s.found == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (const struct activity *a = c->activities->all; a != nullptr; a = a->hh.next) {
        if (a->failures.count > 0 && query_selects(c, q, a->key.name.text) &&
            activity_find(c, ACTIVITY_FUNCTION, a->key.name.text) == a) {
            search_function(c, t->now, &s, a);
        }
    }
    qsort(s.found, s.count, sizeof *s.found, newest_first);
    for (size_t k = 0; k < s.count && k < s.limit; k++) {
        failure_row(c, t, &s.found[k]);
    }
    return status_ok();
}
