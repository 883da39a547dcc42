#include "scheduler/core/namespace_usage.h"

#include "scheduler/core/access_rows.h"
#include "scheduler/core/answer_table.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/uploads.h"

#include <inttypes.h>
#include <string.h>

static void usage_row(struct table *t, const char *resource, uint64_t used, uint64_t limit)
{
    row_begin(t);
    put(t, "resource", VALUE_TEXT, resource);
    put_number(t, "used", used);
    put_number(t, "limit", limit);
}

static void metrics_row(const struct core *c, struct table *t, const char *space)
{
    const struct usage_share *share;
    HASH_FIND_STR(c->usages.shares, space, share);
    const struct share_use use = {.own = share == NULL ? 0 : share->named,
                                  .total = c->usages.named};
    usage_row(t, "function_metrics", use.own, share_bound(use, USAGE_NAMED_MAX));
}

struct status ask_namespace_usage(const struct core *c, const struct query *q, struct table *t,
                                  struct errmsg *msg)
{
    const char *space = q->name;
    struct access_scope scope;
    if (!access_has_namespace(&c->catalog.access, space) ||
        !status_is_ok(access_scope_parse(space, &scope, NULL)) ||
        !gate_may(c, RIGHTS_ALL, &scope)) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "no namespace is named %.80s; see skep namespace list", space);
    }
    for (enum stored kind = 0; kind < STORED_KINDS; kind++) {
        const struct stored_use use = namespace_use(&c->catalog, kind, space);
        usage_row(t, use.name, use.used, use.bound);
    }
    const struct stored_use code = uploads_use(c, t->now, space);
    usage_row(t, code.name, code.used, code.bound);
    metrics_row(c, t, space);
    return status_ok();
}

struct pass {
    struct core *core;
    struct core_time now;
};

static void raise_full(void *data, const char *space, const struct stored_use *use)
{
    const struct pass *p = data;
    const struct alert_found full = {.kind = ALERT_NAMESPACE_FULL,
                                     .object = space,
                                     .command = "skep namespace usage",
                                     .options = ""};
    alert_raise(p->core, p->now, &full, "it has %" PRIu64 " %s, and its limit is %" PRIu64,
                use->used, use->noun, use->bound);
}

void namespace_usage_alert(struct core *c, struct core_time now)
{
    struct pass p = {c, now};
    for (enum stored kind = 0; kind < STORED_KINDS; kind++) {
        namespaces_full(&c->catalog, kind, raise_full, &p);
    }
    uploads_full(c, now, raise_full, &p);
}
