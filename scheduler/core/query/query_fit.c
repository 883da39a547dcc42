/* Whether a function that is not deployed yet would fit a node or a pool, for `skep deploy
 * --plan`. */
#include "common/function/manifest_limits.h"
#include "common/hex.h"
#include "proto/codec.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/pool_fit.h"

#include <string.h>

enum { SPEC_BYTES_MAX = 32 << 10 };

static struct status spec_read(const char *text, struct arena *a, struct function_spec *out,
                               struct errmsg *msg)
{
    const size_t size = text == NULL ? 0 : strlen(text) / 2;
    uint8_t *bytes = size == 0 || size > SPEC_BYTES_MAX ? NULL : arena_alloc(a, size);
    struct command cmd;
    if (bytes == NULL || !hex_parse(text, bytes, size, NULL) ||
        !status_is_ok(command_decode(bytes_of(bytes, size), a, &cmd, NULL)) ||
        cmd.type != COMMAND_DEPLOY || cmd.command_deploy.spec == NULL) {
        return status_fail(msg, STATUS_INVALID, "after: not an encoded deploy of at most %d bytes",
                           SPEC_BYTES_MAX);
    }
    if (cmd.command_deploy.spec->require_count > MANIFEST_REQUIRE_MAX) {
        return status_fail(msg, STATUS_INVALID, "placement.require: more than %d labels",
                           MANIFEST_REQUIRE_MAX);
    }
    *out = *cmd.command_deploy.spec;
    return status_ok();
}

static void fit_put(const struct core *c, const struct function_state *f, struct table *t)
{
    const struct node *n = c->nodes;
    while (n != NULL && obstacles_lasting(n, f) != 0) {
        n = n->hh.next;
    }
    const struct pool_prospect pools = pool_prospect_of(c, f);
    row_begin(t);
    put(t, "fits", VALUE_TEXT,
        n != NULL                        ? "node"
        : pools.fits                     ? "pool"
        : c->nodes != NULL || pools.some ? "never"
                                         : "unknown");
    put(t, "pools", VALUE_TEXT, pools.text);
}

/* after: a command_deploy in hexadecimal. Free capacity, anti-affinity and quotas do not count. */
struct status ask_function_fit(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg)
{
    struct catalog_revision revision = {.index = 0};
    TRY(spec_read(q->after, &t->arena, &revision.spec, msg));
    revision.spec.anti_affinity_count = 0;
    struct revision_state side = {.revision = &revision};
    const struct function_state f = {
        .current = &revision, .next = &side, .group = fleet_group_new(c->fleet, q->name)};
    fleet_group_ask(c->fleet, f.group, &revision.spec, &revision.id, NULL);
    fit_put(c, &f, t);
    fleet_group_free(c->fleet, f.group);
    return status_ok();
}
