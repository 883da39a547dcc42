#include "scheduler/core/nodes/node_volumes.h"

#include "proto/volumes.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/nodes/snapshot_orders.h"
#include "scheduler/core/scaling/instance_states.h"

#include <stdio.h>
#include <string.h>

static struct message deletion_of(const struct cache_report *cache)
{
    return (struct message){
        .type = MESSAGE_CACHE_DELETE,
        .cache_delete = {.name = cache->name, .namespace_ms = cache->namespace_ms}};
}

void node_volumes_sweep(struct core *c, struct node *n)
{
    struct volume_inventory *v = &n->volumes;
    size_t count = 0;
    for (size_t k = 0; k < v->caches_count; k++) {
        if (v->caches[k].namespace_ms == namespace_created_ms(c, v->caches[k].name)) {
            v->caches[count++] = v->caches[k];
        } else if (c->leader && n->peer != 0) {
            /* No order has this number, so the reply is dropped. If the order is lost, the agent
             * reports the cache again when it registers. */
            struct message m = deletion_of(&v->caches[k]);
            m.request = CORE_SNAPSHOT_REQUEST;
            m.term = c->term;
            c->env.send(c->env.data, n->peer, &m);
        }
    }
    v->caches_count = count;
    fleet_node_volumes(c->fleet, n->placed, v);
    c->fleet_changes++;
}

void node_volumes_keep(struct core *c, struct node *n, const struct volume_inventory *volumes)
{
    if (volumes == nullptr && n->volumes.why == nullptr) {
        return;
    }
    arena_reset(&n->volumes_arena);
    n->volumes = (struct volume_inventory){};
    if (volumes != nullptr) {
        const struct status s = volume_inventory_copy(&n->volumes_arena, volumes, &n->volumes);
        (void)mem_must(status_is_ok(s) ? n : nullptr);
    }
    node_volumes_sweep(c, n);
}

/* ---- skep cache delete ---- */

static bool mounts(const struct core *c, const struct instance *i, const char *cache)
{
    const struct catalog_function *f = catalog_function_find(&c->catalog, i->function->name);
    const struct catalog_revision *r =
        f == nullptr ? nullptr : catalog_revision_find(f, &i->side->id);
    return r != nullptr && spec_mounts_cache(&r->spec, cache);
}

/* The agent removes the files when these instances have ended. Their successors get a new cache. */
static void users_retire(struct core *c, struct core_time now, struct node *n, const char *cache)
{
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        if (mounts(c, i, cache)) {
            instance_finish(c, now, i, "a cache that it mounts was deleted");
        }
    }
}

static void delete_on(struct core *c, struct core_time now, struct node *n, const char *name,
                      struct snapshot_round *round)
{
    for (size_t k = 0; k < n->volumes.caches_count; k++) {
        const struct cache_report *cache = &n->volumes.caches[k];
        if (strcmp(cache->name, name) == 0 &&
            order_round_send(c, now, round, n, deletion_of(cache))) {
            users_retire(c, now, n, name);
        }
    }
}

void node_volumes_delete(struct core *c, struct core_time now, uint64_t peer,
                         const struct message *m)
{
    const char *name = m->admin.name, *node = arg_find(&m->admin, "node");
    char text[REASON_BYTES_MAX];
    struct snapshot_round *round = order_round_open(c, peer, m, "cache");
    if (round == nullptr) {
        return;
    }
    for (struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        if (node[0] == '\0' || strcmp(node, n->name) == 0) {
            delete_on(c, now, n, name, round);
        }
    }
    (void)snprintf(text, sizeof text, "no node%s%.80s has a cache named %.80s; see skep cache list",
                   node[0] == '\0' ? "" : " ", node, name);
    order_round_close(c, round, text);
}
