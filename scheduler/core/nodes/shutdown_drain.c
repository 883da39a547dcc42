#include "scheduler/core/nodes/shutdown_drain.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/drain.h"

#include <stdio.h>
#include <string.h>

#define REASON "host shutdown"
#define REASON_CORDONED REASON ", cordoned: "

/* The reason of the cordon that the drain has replaced, or NULL. */
static const char *cordon_reason(const struct catalog_node *k)
{
    const size_t size = strlen(REASON_CORDONED);
    return strncmp(k->reason, REASON_CORDONED, size) == 0 ? k->reason + size : nullptr;
}

bool shutdown_drain_is_on(const struct catalog_node *k)
{
    return k->mode == NODE_MODE_DRAINING &&
           (strcmp(k->reason, REASON) == 0 || cordon_reason(k) != nullptr);
}

struct status shutdown_drain_node(const struct core *c, const char *name,
                                  const struct catalog_node **out, struct errmsg *msg)
{
    *out = catalog_node_find(&c->catalog, name);
    if (*out == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s", name);
    }
    return c->changes_pending == 0
               ? status_ok()
               : status_fail(msg, STATUS_UNAVAILABLE, "other changes are in flight; try again");
}

struct status shutdown_drain_begin(struct core *c, struct core_time now, const struct admin *a,
                                   struct shutdown_change *out, struct errmsg *msg)
{
    const struct catalog_node *k;
    TRY(shutdown_drain_node(c, a->name, &k, msg));
    struct node *n = node_find(c, a->name);
    const uint64_t before_us = n != nullptr && n->drain.on ? n->drain.deadline_us : 0;
    TRY(drain_ask(c, now, a, msg));
    /* A host cannot postpone a deadline, which may be an operator's. */
    if (before_us != 0 && before_us < n->drain.deadline_us) {
        n->drain.deadline_us = before_us;
    }
    *out = (struct shutdown_change){.needed = k->mode != NODE_MODE_DRAINING || k->until_ms != 0,
                                    .mode = NODE_MODE_DRAINING,
                                    .reason = REASON};
    if (k->mode == NODE_MODE_CORDONED) {
        (void)snprintf(out->reason, sizeof out->reason, REASON_CORDONED "%.*s",
                       (int)(sizeof out->reason - sizeof REASON_CORDONED), k->reason);
    }
    return status_ok();
}

struct status shutdown_drain_end(const struct core *c, const struct admin *a,
                                 struct shutdown_change *out, struct errmsg *msg)
{
    const struct catalog_node *k;
    TRY(shutdown_drain_node(c, a->name, &k, msg));
    const char *cordon = cordon_reason(k);
    *out =
        (struct shutdown_change){.needed = shutdown_drain_is_on(k),
                                 .mode = cordon != nullptr ? NODE_MODE_CORDONED : NODE_MODE_NORMAL};
    (void)snprintf(out->reason, sizeof out->reason, "%s", cordon != nullptr ? cordon : "");
    return status_ok();
}

const char *shutdown_drain_state(const struct core *c, const char *node)
{
    const struct catalog_node *k = catalog_node_find(&c->catalog, node);
    const struct node *n = node_find(c, node);
    if (k == nullptr) {
        return "unknown";
    }
    if (n == nullptr || !node_ready(n)) {
        return "absent";
    }
    if (k->mode == NODE_MODE_DRAINING) {
        return drain_is_over(n) ? "drained" : "draining";
    }
    return k->mode == NODE_MODE_CORDONED             ? "cordoned"
           : node_ready(n) && n->no_cells[0] == '\0' ? "ready"
                                                     : "joining";
}
