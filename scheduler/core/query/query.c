/* Runs a query's handler and sends its table as records, which the CLI prints as a table or JSON.
 * Also has the queries that are too small for a file of their own. */
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/pools/pool_orders.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/pool_joins.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct status query_selection_check(const struct core *c, const struct query *q, struct errmsg *msg)
{
    struct name space;
    struct access_scope scope;
    TRY(function_name_check(c, q->name, msg));
    if (!query_has(q->space)) {
        return status_ok();
    }
    TRY(name_parse("namespace", q->space, strlen(q->space), &space, msg));
    TRY(access_scope_parse(space.text, &scope, msg));
    return access_has_namespace(&c->catalog.access, space.text) || !gate_may(c, RIGHTS_ALL, &scope)
               ? status_ok()
               : status_fail(msg, STATUS_NOT_FOUND,
                             "no namespace is named %s; see skep namespace list", space.text);
}

bool query_space_has(const struct query *q, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    return !query_has(q->space) || (function[0] != '\0' && strcmp(space.text, q->space) == 0);
}

bool query_selects(const struct core *c, const struct query *q, const char *function)
{
    return query_space_has(q, function) &&
           (q->name[0] == '\0' ? gate_sees(c, function) : strcmp(q->name, function) == 0);
}

void put_id_or_none(struct table *t, const char *key, struct id128 id, char prefix)
{
    if (id_is_zero(id)) {
        put(t, key, VALUE_TEXT, "");
    } else {
        put_id(t, key, id, prefix);
    }
}

void put_digest_or_none(struct table *t, const char *key, const struct digest *d)
{
    if (digest_is_zero(d)) {
        put(t, key, VALUE_TEXT, "");
    } else {
        put_digest(t, key, d);
    }
}

/* The notice of a hold's end comes first. */
static void put_gpu_notice(const struct core *c, struct table *t, const struct instance *i)
{
    const enum leave_reason reason = leaving_reason(i);
    const bool leaves_gpu = reason == LEAVE_GPU_FAILED || reason == LEAVE_GPU_DEGRADED;
    if (leaves_gpu && hold_ending_of(c, i).reason[0] == '\0') {
        put(t, "notice", VALUE_TEXT, leaving_reason_text(c, i));
    }
}

struct status ask_instances(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *msg)
{
    static const char *const states[] = {"", "starting", "ready", "stopping", "ended"};
    TRY(query_selection_check(c, q, msg));
    for (struct instance *i = c->instances; i != nullptr; i = i->hh.next) {
        if ((query_has(q->node) && strcmp(q->node, i->node->name) != 0) ||
            !query_selects(c, q, i->function->name)) {
            continue;
        }
        row_begin(t);
        put_id(t, "instance", i->id, INSTANCE_PREFIX);
        put(t, "function", VALUE_TEXT, i->function->name);
        put(t, "node", VALUE_TEXT, i->node->name);
        put(t, "state", VALUE_TEXT, states[i->state]);
        put_number(t, "running", instance_slots_used(i));
        put_number(t, "concurrency", i->concurrency);
        if (i->function->hold != HOLD_NONE) {
            put(t, "sandbox", VALUE_TEXT, hold_kind_name(i->function->hold));
            put_hold_ending(c, t, i);
        } else if (i->connections_max > 0) {
            put_number(t, "connections", i->connections);
        }
        put_gpu_notice(c, t, i);
        put_number(t, "startup_us", i->startup_us);
        put_number(t, "memory_bytes", i->usage.memory_bytes);
        put_number(t, "memory_peak_bytes", i->usage.memory_peak_bytes);
        put_number(t, "cpu_us", i->usage.cpu_us);
        put_digest(t, "revision", &i->side->id);
        if (i->side == i->function->canary) {
            put_bool(t, "canary", true);
        }
        put_number(t, "gpus", i->gpus);
        put(t, "origin", VALUE_TEXT, i->start.origin);
        char why[sizeof i->start.why];
        memcpy(why, i->start.why, sizeof why);
        gate_cut_words(c, i->function->name, why);
        put(t, "origin_why", VALUE_TEXT, why);
    }
    return status_ok();
}

struct status ask_tokens(const struct core *c, const struct query *, struct table *t,
                         struct errmsg *)
{
    for (struct catalog_token *k = c->catalog.tokens; k != nullptr; k = k->hh.next) {
        row_begin(t);
        put(t, "token", VALUE_TEXT, k->id);
        put(t, "role", VALUE_TEXT, k->role);
        put(t, "name", VALUE_TEXT, k->name);
        put_number(t, "expires_ms", k->expires_ms);
        put(t, "used_by", VALUE_TEXT, k->used_by);
        const bool used = token_is_reusable(k) ? k->uses >= k->uses_max : k->used_by[0] != '\0';
        const bool expired = k->expires_ms < core_rights_ms(c, t->now);
        const char *ended = used                             ? nullptr
                            : expired && k->ended[0] == '\0' ? nullptr
                                                             : access_join_ended(&c->catalog, k);
        put(t, "by", VALUE_TEXT, k->by);
        put(t, "grant", VALUE_TEXT, k->grant);
        put(t, "state", VALUE_TEXT,
            used               ? "used"
            : ended != nullptr ? "revoked"
            : expired          ? "expired"
                               : "open");
        put(t, "why", VALUE_TEXT, ended == nullptr ? "" : ended);
        put(t, "pool", VALUE_TEXT, k->pool);
        if (token_is_reusable(k)) {
            put_number(t, "uses", k->uses);
            put_number(t, "uses_max", k->uses_max);
        }
    }
    return status_ok();
}

struct status ask_revoked(const struct core *c, const struct query *, struct table *t,
                          struct errmsg *)
{
    for (struct catalog_revoked *r = c->catalog.revoked; r != nullptr; r = r->hh.next) {
        row_begin(t);
        put(t, "revoked", VALUE_TEXT, r->what);
        put(t, "reason", VALUE_TEXT, r->reason);
        put_number(t, "time_ms", r->time_ms);
        put(t, "except_family", VALUE_TEXT, r->kept);
    }
    return status_ok();
}

/* Sends the table or the error, and frees the table. */
static void answer(struct core *c, uint64_t peer, const struct message *m, struct table *t,
                   struct status s, struct errmsg *msg)
{
    if (status_is_ok(s) && t->full) {
        s = status_fail(
            msg, STATUS_LIMIT,
            "the response exceeds the message size limit; query a single object by name");
    }
    const struct message records = {.type = MESSAGE_RECORDS,
                                    .request = m->request,
                                    .records = {.code = s.code,
                                                .message = status_is_ok(s) ? "" : msg->text,
                                                .rows = status_is_ok(s) ? t->rows : nullptr,
                                                .rows_count = status_is_ok(s) ? t->count : 0,
                                                .pages = table_pages(t)}};
    c->env.send(c->env.data, peer, &records);
    arena_close(&t->arena);
}

void query_run(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
               query_handler *ask)
{
    struct table t = {.now = now, .page = m->query.page, .pages = m->query.pages};
    struct errmsg msg = {.text = ""};
    struct status s = ask(c, &m->query, &t, &msg);
    if (s.code == STATUS_DENIED && c->gate.asker != nullptr) {
        audit_count(c, c->gate.asker->by, m->query.what, m->query.name, s.code);
    }
    answer(c, peer, m, &t, s, &msg);
}

/* An order that is given out is noted, which a QUERY handler cannot do. */
void pool_orders_query(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    struct table t = {.now = now};
    struct errmsg msg = {.text = ""};
    answer(c, peer, m, &t, pool_orders_fill(c, &m->query, &t, &msg), &msg);
}
