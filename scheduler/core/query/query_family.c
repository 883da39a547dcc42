/* The parents and children of calls between functions. An invocation of a function that the asker
 * may not see is counted, but not named. */
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/jobs/jobs_family.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { NAMED_MAX = 10, MEMBER_BYTES = ID_STRING_BYTES + NAME_BYTES_MAX + 32 };

/* Some invocations, of which the first are named. */
struct family_members {
    uint32_t count, named;
    char text[NAMED_MAX * MEMBER_BYTES];
};

/* A request without a parent belongs to its instance. */
static void member_format(struct id128 invocation, char out[ID_STRING_BYTES])
{
    if (id_is_zero(invocation)) {
        (void)snprintf(out, ID_STRING_BYTES, "an instance");
    } else {
        id_format(invocation, INVOCATION_PREFIX, out);
    }
}

static void member_add(const struct core *c, struct family_members *m, struct id128 invocation,
                       const char *function, const char *state)
{
    m->count++;
    if (m->named < NAMED_MAX && gate_sees(c, function)) {
        char id[ID_STRING_BYTES];
        const size_t used = strlen(m->text);
        member_format(invocation, id);
        (void)snprintf(m->text + used, sizeof m->text - used, "%s%s (%s%s%s)",
                       m->named++ > 0 ? ", " : "", id, function, state[0] != '\0' ? ", " : "",
                       state);
    }
}

static const char *members_text(struct family_members *m)
{
    const size_t used = strlen(m->text);
    if (m->count > m->named) {
        (void)snprintf(m->text + used, sizeof m->text - used, m->named > 0 ? " and %u more" : "%u",
                       m->count - m->named);
    }
    return m->text;
}

static void spawned_add(const struct core *c, const struct job_family *f, struct family_members *m)
{
    const struct job_child *const lists[] = {f->attached, f->others};
    const uint32_t before = m->count;
    for (size_t i = 0; i < countof(lists); i++) {
        for (const struct job_child *k = lists[i]; k != nullptr && m->named < NAMED_MAX;
             k = k->next) {
            member_add(c, m, k->job->id, k->job->function->name, query_job_state(k->job));
        }
    }
    m->count = before + f->count;
}

/* calls_only: the spawned children are listed otherwise. */
static void awaited_add(const struct core *c, const struct nested_parent *p, bool calls_only,
                        struct family_members *m)
{
    for (const struct nested_wait *w = p == nullptr ? nullptr : p->waits; w != nullptr;
         w = w->next) {
        if (w->call != nullptr) {
            member_add(c, m, w->call->id, w->call->function->name,
                       w->call->state == ATTEMPT_QUEUED ? "queued" : "running");
        } else if (w->waiter == nullptr) {
            m->count++;
        } else if (!calls_only) {
            const struct job *j = w->waiter->job;
            member_add(c, m, j->id, j->function->name, query_job_state(j));
        }
    }
}

static const struct nested_parent *parent_of(const struct core *c, const struct attempt *a)
{
    return a == nullptr || a->instance == nullptr ? nullptr
                                                  : nested_parent_find(c, a->id, a->instance->id);
}

void family_put(const struct core *c, struct table *t, const struct job *j)
{
    const struct job_family *up = j->child == nullptr ? nullptr : j->child->family;
    const struct job_family *own = job_family_find(&c->catalog.jobs, j->id);
    const bool shows = up != nullptr && gate_sees(c, up->function.text);
    char parent[ID_STRING_BYTES] = "";
    struct family_members children = {};
    if (shows) {
        id_format(up->parent, INVOCATION_PREFIX, parent);
    }
    awaited_add(c, parent_of(c, j->running), true, &children);
    if (own != nullptr) {
        spawned_add(c, own, &children);
    }
    put(t, "parent", VALUE_TEXT, parent);
    put(t, "parent_function", VALUE_TEXT, shows ? up->function.text : "");
    put_number(t, "children_count", children.count);
    put(t, "children", VALUE_TEXT, children.named > 0 ? members_text(&children) : "");
}

static void row_put(struct table *t, const char *name, const char *lead, const char *members)
{
    char text[REASON_BYTES_MAX + NAMED_MAX * MEMBER_BYTES];
    (void)snprintf(text, sizeof text, "%s: %s", lead, members);
    row_begin(t);
    put_number(t, "time_ms", t->now.unix_ms);
    put(t, "subject", VALUE_TEXT, name);
    put(t, "decision", VALUE_TEXT, text);
}

static void why_parent(const struct core *c, const char *name, struct id128 id, struct table *t)
{
    const struct job *j = jobs_find(&c->catalog.jobs, id);
    const struct attempt *a = attempt_find(c, id);
    struct family_members m = {};
    if (j != nullptr && j->child != nullptr) {
        member_add(c, &m, j->child->family->parent, j->child->family->function.text, "");
    } else if (a != nullptr && a->wait != nullptr && gate_sees(c, a->function->name)) {
        member_add(c, &m, a->wait->parent->key.invocation, a->wait->parent->function.text, "");
    }
    if (m.count > 0) {
        row_put(t, name, j != nullptr && j->child->detached ? "parent (detached)" : "parent",
                m.named > 0 ? m.text : "a function that you may not see");
    }
}

static void why_waits(const struct core *c, const char *name, const struct nested_parent *p,
                      struct table *t)
{
    const struct instance *i = p == nullptr ? nullptr : nested_parent_instance(c, p);
    if (i == nullptr || !gate_sees(c, p->function.text)) {
        return;
    }
    char id[ID_STRING_BYTES], lead[REASON_BYTES_MAX];
    struct family_members m = {};
    awaited_add(c, p, false, &m);
    member_format(p->key.invocation, id);
    (void)snprintf(lead, sizeof lead, "%s %swaits for children", id,
                   i->cpu_released ? "lends its CPU and " : "");
    row_put(t, name, lead, members_text(&m));
}

static void why_function(const struct core *c, const struct function_state *f, struct table *t)
{
    struct family_members callers = {};
    uint32_t rows = 0;
    for (const struct nested_parent *p = c->nested->parents; p != nullptr; p = p->hh.next) {
        if (strcmp(p->function.text, f->name) == 0 && rows++ < NAMED_MAX) {
            why_waits(c, f->name, p, t);
        }
        const struct nested_wait *w = p->waits;
        while (w != nullptr && (w->call == nullptr || w->call->function != f) &&
               (w->waiter == nullptr || w->waiter->job->function != f->jobs)) {
            w = w->next;
        }
        if (w != nullptr) {
            member_add(c, &callers, p->key.invocation, p->function.text, "");
        }
    }
    if (callers.count > 0) {
        row_put(t, f->name, "parents that wait for it", members_text(&callers));
    }
}

void why_family(const struct core *c, const char *name, struct table *t)
{
    struct id128 id;
    if (!status_is_ok(id_parse(name, INVOCATION_PREFIX, &id, nullptr))) {
        const struct function_state *f = function_state_find(c, name);
        if (f != nullptr && c->nested != nullptr) {
            why_function(c, f, t);
        }
        return;
    }
    why_parent(c, name, id, t);
    why_waits(c, name, parent_of(c, attempt_find(c, id)), t);
    const struct job_family *f = job_family_find(&c->catalog.jobs, id);
    if (f != nullptr && gate_sees(c, f->function.text)) {
        char lead[REASON_BYTES_MAX];
        struct family_members m = {};
        spawned_add(c, f, &m);
        (void)snprintf(lead, sizeof lead, "spawned children, %u of %u unfinished", f->queued,
                       f->count);
        row_put(t, name, lead, members_text(&m));
    }
}
