/* Questions about applications (model/applications.h), as far as the asker sees their functions. */
#include "scheduler/core/access/gate.h"
#include "scheduler/core/cluster/deploy_leases.h"
#include "scheduler/core/model/applications.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/function_changes.h"

#include <stdlib.h>
#include <string.h>

struct application_member {
    struct application_id application;
    const struct catalog_function *function;
};

/* Functions, ordered by application and then by name. */
struct members {
    struct application_member *items;
    size_t count;
};

/* ---- What the asker sees ---- */

/* The key `application` of a private namespace's function is for its members only. */
static struct application_id application_shown(const struct core *c,
                                               const struct catalog_function *f)
{
    const struct application_id id = application_of(f);
    const struct access_scope scope = access_scope_of(f->name);
    if (id.kind == APPLICATION_DEPLOYED && !gate_reads_code(c, &scope)) {
        return application_of_lone(f);
    }
    return id;
}

static int member_compare(const void *a, const void *b)
{
    const struct application_member *x = a, *y = b;
    const int order = application_id_compare(&x->application, &y->application);
    return order != 0 ? order : strcmp(x->function->name, y->function->name);
}

/* name: only the applications of that name; NULL: all. The list is in the table's arena. */
static struct members members_list(const struct core *c, const struct query *q, const char *name,
                                   struct table *t)
{
    const size_t most = HASH_COUNT(c->catalog.functions) + 1;
    struct members all = {.items = mem_must(arena_alloc(&t->arena, most * sizeof *all.items))};
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        if (!query_space_has(q, f->name) || !gate_sees(c, f->name)) {
            continue;
        }
        const struct application_id id = application_shown(c, f);
        if (name == nullptr || strcmp(id.name.text, name) == 0) {
            all.items[all.count++] = (struct application_member){id, f};
        }
    }
    qsort(all.items, all.count, sizeof *all.items, member_compare);
    return all;
}

/* Removes the first application's functions from the list, and returns them. */
static struct members first_application_take(struct members *all)
{
    struct members first = {.items = all->items};
    while (first.count < all->count && application_id_compare(&all->items[first.count].application,
                                                              &all->items[0].application) == 0) {
        first.count++;
    }
    all->items += first.count;
    all->count -= first.count;
    return first;
}

static struct status application_named(const struct core *c, const struct query *q, struct table *t,
                                       struct members *out, struct errmsg *msg)
{
    struct members named = members_list(c, q, qname_strip_default(q->name), t);
    *out = first_application_take(&named);
    return out->count > 0 ? status_ok() : application_unknown(q->name, msg);
}

/* ---- Rows ---- */

struct last_deployer {
    uint64_t time_ms;
    const char *by;
};

/* A revision has only its first deploy, and a function from before version 10 has no changes. */
static struct last_deployer last_deployer(const struct catalog_function *f)
{
    for (size_t k = f->changes != nullptr ? f->changes->count : 0; k > 0; k--) {
        const struct function_change *change = &f->changes->items[k - 1];
        if (change->kind == CHANGE_DEPLOY) {
            return (struct last_deployer){change->time_ms, change->by};
        }
    }
    return (struct last_deployer){catalog_current(f)->time_ms, catalog_current(f)->by};
}

static void put_deployer(struct table *t, struct last_deployer last)
{
    const char *user = function_changes_author(last.by);
    put(t, "owner", VALUE_TEXT, user[0] != '\0' ? user : last.by);
    put_number(t, "deployed_ms", last.time_ms);
}

static void put_function_url(const struct core *c, struct table *t,
                             const struct catalog_function *f)
{
    const struct access_scope scope = access_scope_of(f->name);
    if (gate_may(c, MAY(FUNCTION_READ), &scope)) {
        put_url(c, t, &catalog_current(f)->spec, gate_reads_code(c, &scope));
    }
}

struct totals {
    uint64_t instances, queued, web_functions;
    const struct catalog_function *first_web;
    struct function_health worst;
    struct last_deployer last;
    bool is_internal;
};

static struct totals totals_of(const struct core *c, struct core_time now, struct members members)
{
    struct totals sum = {.is_internal = true};
    for (size_t k = 0; k < members.count; k++) {
        const struct catalog_function *f = members.items[k].function;
        const struct function_state *soft = function_state_find(c, f->name);
        if (soft != nullptr) {
            sum.instances += soft->instances_count;
            sum.queued += soft->queued + soft->named + soft->jobs->waiting;
        }
        if (catalog_current(f)->spec.web && sum.web_functions++ == 0) {
            sum.first_web = f;
        }
        const struct function_health health = function_health(c, now, soft);
        if (k == 0 || health.rank < sum.worst.rank) {
            sum.worst = health;
        }
        const struct last_deployer deployer = last_deployer(f);
        if (k == 0 || deployer.time_ms > sum.last.time_ms) {
            sum.last = deployer;
        }
        sum.is_internal = sum.is_internal && function_is_internal(f);
    }
    return sum;
}

static void application_row(const struct core *c, struct table *t, struct members members)
{
    const struct application_member *first = &members.items[0];
    row_begin(t);
    put(t, "name", VALUE_TEXT, first->application.name.text);
    if (t->row_elsewhere) {
        return;
    }
    const struct totals sum = totals_of(c, t->now, members);
    put(t, "kind", VALUE_TEXT, application_kind_name(first->application.kind));
    put(t, "health", VALUE_TEXT, sum.worst.name);
    put_number(t, "functions", members.count);
    put_number(t, "web_functions", sum.web_functions);
    put_number(t, "instances", sum.instances);
    put_number(t, "queued", sum.queued);
    put_deployer(t, sum.last);
    if (first->application.kind == APPLICATION_RUN) {
        put_number(t, "ends_in_ms", deploy_leases_left_ms(c, t->now, first->function));
    }
    if (sum.first_web != nullptr) {
        put_function_url(c, t, sum.first_web);
    }
    if (sum.is_internal) {
        put_bool(t, "internal", true);
    }
}

/* ---- Queries ---- */

struct status ask_applications(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *)
{
    for (struct members rest = members_list(c, q, nullptr, t); rest.count > 0;) {
        application_row(c, t, first_application_take(&rest));
    }
    return status_ok();
}

struct status ask_application(const struct core *c, const struct query *q, struct table *t,
                              struct errmsg *msg)
{
    struct members members;
    TRY(application_named(c, q, t, &members, msg));
    application_row(c, t, members);
    return status_ok();
}

struct status ask_application_functions(const struct core *c, const struct query *q,
                                        struct table *t, struct errmsg *msg)
{
    struct members members;
    TRY(application_named(c, q, t, &members, msg));
    for (size_t k = 0; k < members.count; k++) {
        const struct catalog_function *f = members.items[k].function;
        function_row_begin(c, t, f);
        put_deployer(t, last_deployer(f));
        put_function_url(c, t, f);
    }
    return status_ok();
}

/* By function, and of each the oldest first. */
struct status ask_application_revisions(const struct core *c, const struct query *q,
                                        struct table *t, struct errmsg *msg)
{
    struct members members;
    TRY(application_named(c, q, t, &members, msg));
    for (size_t k = 0; k < members.count; k++) {
        const struct catalog_function *f = members.items[k].function;
        const struct access_scope scope = access_scope_of(f->name);
        if (!gate_may(c, MAY(FUNCTION_READ), &scope)) {
            continue;
        }
        for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
            row_begin(t);
            put(t, "function", VALUE_TEXT, f->name);
            put_revision(c, t, f, r);
        }
    }
    return status_ok();
}
