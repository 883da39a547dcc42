/* Whether a function that is not deployed yet would fit a node or a pool, for `skep deploy
 * --plan`. */
#include "common/function/layer_kind.h"
#include "common/function/manifest_limits.h"
#include "common/hex.h"
#include "proto/codec.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/builder_sizes.h"
#include "scheduler/core/scaling/pool_fit.h"
#include "scheduler/state/image_quota.h"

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

/* Names a node and its reason, if all nodes that fit lack a writable root. */
static void read_only_root_put(const struct core *c, const struct function_state *f,
                               struct table *t)
{
    const struct node *found = NULL;
    for (const struct node *n = c->nodes; n != NULL; n = n->hh.next) {
        if (n->registered && obstacles_lasting(n, f) == 0) {
            if (n->writable_root) {
                return;
            }
            found = n;
        }
    }
    if (found != NULL) {
        struct line l = {.text = ""};
        line_say(&l, "%s: %s", found->name, found->writable_root_why);
        put(t, "writable_root_why", VALUE_TEXT, l.text);
    }
}

/* A builder holds the files and their layers, beside the directory and its archive. */
static bool builder_can_pack(const struct core *c, const char *function, uint64_t bytes)
{
    const struct function_spec builder = {.name = function};
    const uint64_t disk = builder_sizes_choose(c, (struct core_time){0}, &builder).disk_bytes;
    const struct node *n = c->nodes;
    while (n != NULL &&
           (n->volumes.disk_bytes < disk || !reserved_nodes_admit(&c->catalog, n, function))) {
        n = n->hh.next;
    }
    return n != NULL && disk / 3 >= bytes;
}

/* Why the function cannot get new layers of that size; empty if it can. */
static const char *layers_obstacle(const struct core *c, const char *function, uint64_t bytes,
                                   bool by_builder)
{
    struct name space;
    qname_namespace(function, &space);
    const struct image_spec layer = {.name = LAYER_NAME_PREFIX "files",
                                     .space = space.text,
                                     .workdir = "",
                                     .bytes = bytes,
                                     .built = by_builder};
    if (catalog_cluster_version(&c->catalog) < LAYER_STACKS_VERSION) {
        return "the cluster's upgrade is not finalized";
    }
    if (images_must_be_built(&c->catalog) && !by_builder) {
        return IMAGE_NOT_BUILT_TEXT;
    }
    if (image_quota_check(&c->catalog, &layer, NULL).code == STATUS_LIMIT) {
        return "the namespace's quota for images does not allow their layers";
    }
    return by_builder && !builder_can_pack(c, function, bytes)
               ? "a builder lacks the disk space for their layers (setting builder.disk)"
               : "";
}

/* after: a command_deploy in hexadecimal. Free capacity, anti-affinity and quotas do not count.
 * With package_bytes, it also asks about layers of that size, which a builder makes if `builder`
 * is set. */
struct status ask_function_fit(const struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg)
{
    struct catalog_revision revision = {.index = 0};
    TRY(spec_read(q->after, &t->arena, &revision.spec, msg));
    const bool by_builder = revision.spec.builder != 0;
    revision.spec.builder = 0;
    revision.spec.anti_affinity_count = 0;
    struct revision_state side = {.revision = &revision};
    const struct function_state f = {
        .current = &revision, .next = &side, .group = fleet_group_new(c->fleet, q->name)};
    fleet_group_reach(f.group, reserved_nodes_reach(&c->catalog, q->name));
    fleet_group_ask(c->fleet, f.group, &revision.spec, &revision.id, NULL);
    fit_put(c, &f, t);
    read_only_root_put(c, &f, t);
    if (revision.spec.package_bytes > 0) {
        put(t, "layers_obstacle", VALUE_TEXT,
            layers_obstacle(c, q->name, revision.spec.package_bytes, by_builder));
    }
    fleet_group_free(c->fleet, f.group);
    return status_ok();
}
