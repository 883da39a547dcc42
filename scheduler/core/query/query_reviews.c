/* The access review: the bindings and API tokens of the scopes where the asker has access.read. */
#include "scheduler/core/access/gate.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/access_reviews.h"

#include <inttypes.h>
#include <stdio.h>

struct review_listing {
    const struct core *core;
    struct access_scope scope;
    struct table *table;
};

static void review_row(void *data, const struct review_item *item)
{
    const struct review_listing *l = data;
    const struct access_binding *b = item->binding;
    const struct access_token *k = item->token;
    const char *reviewer = item->review->by;
    struct table *t = l->table;
    char id[24];
    if (!access_scope_holds(&l->scope, item->scope) ||
        !gate_may(l->core, MAY(ACCESS_READ), item->scope)) {
        return;
    }
    (void)snprintf(id, sizeof id, "%" PRIu64, b != nullptr ? b->id : 0);
    row_begin(t);
    put(t, "id", VALUE_TEXT, b != nullptr ? id : k->user);
    put(t, "kind", VALUE_TEXT, b != nullptr ? "binding" : "token");
    put(t, "user", VALUE_TEXT, b != nullptr ? b->user->name : k->user);
    put(t, "role", VALUE_TEXT, b != nullptr ? b->role->name : k->role->name);
    put(t, "scope", VALUE_TEXT, item->scope->text);
    put(t, "by", VALUE_TEXT, b != nullptr ? b->by : k->by);
    put(t, "reason", VALUE_TEXT, b != nullptr ? b->reason : "");
    put_number(t, "created_ms", b != nullptr ? b->time_ms : k->time_ms);
    put_number(t, "until_ms", b != nullptr ? b->until_ms : k->until_ms);
    put_number(t, "used_ms", b != nullptr ? b->used_ms : k->used_ms);
    put_number(t, "reviewed_ms", reviewer[0] != '\0' ? item->review->time_ms : 0);
    put(t, "reviewed_by", VALUE_TEXT, reviewer);
    put_bool(t, "self_reviewed",
             reviewer[0] != '\0' && access_review_is_own(&l->core->catalog.access, item, reviewer));
    put_number(t, "due_ms", item->due_ms);
    put_bool(t, "overdue", item->overdue);
}

struct status ask_access_review(const struct core *c, const struct query *q, struct table *t,
                                struct errmsg *msg)
{
    struct review_listing l = {.core = c, .scope = access_cluster, .table = t};
    TRY(q->name[0] == '\0' ? status_ok() : access_scope_parse(q->name, &l.scope, msg));
    const struct access_scope space = access_scope_namespace(&l.scope);
    if (!access_scope_is_cluster(&space) && !access_has_namespace(&c->catalog.access, space.text)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %s; see skep namespace list", space.text);
    }
    access_reviews_each(&c->catalog, core_wall_ms(c, t->now), review_row, &l);
    return status_ok();
}
