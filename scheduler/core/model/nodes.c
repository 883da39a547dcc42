/* The table of nodes, and what placement learns from it. nodes/node_events.c fills it. */
#include "scheduler/core/model/nodes.h"

#include "proto/node_checks.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/state/node_labels.h"
#include "scheduler/state/pools.h"

#include <stdio.h>
#include <string.h>

enum { SOURCES_TRIED = 16 }; /* Some nodes have no address for others. */

struct node *node_find(const struct core *c, const char *name)
{
    struct node *n;
    HASH_FIND_STR(c->nodes, name, n);
    return n;
}

bool node_ready(const struct node *n)
{
    return n->peer != 0 && n->registered && !n->silent && !n->lost && !n->agent_stops;
}

bool node_silence_explain(struct core_time now, const struct node *n, char out[REASON_BYTES_MAX])
{
    const uint64_t left_us =
        n->lease.deadline_us > now.mono_us ? n->lease.deadline_us - now.mono_us : 0;
    return n->silent &&
           snprintf(out, REASON_BYTES_MAX,
                    "the leader does not hear %s, and gives it no new work; its open work ends in "
                    "%u s unless it returns",
                    n->name, (unsigned)((left_us + 500000) / 1000000)) > 0;
}

bool node_starts_cells(const struct node *n)
{
    return node_ready(n) && n->no_cells[0] == '\0' && !n->disk.full;
}

bool node_cells_fail(const struct node *n)
{
    return n->no_cells[0] != '\0' && strcmp(n->no_cells, NODE_CHECKS_CELL_PENDING) != 0;
}

bool node_probes_gvisor(const struct node *n)
{
    return strcmp(n->gvisor_why, NODE_CHECKS_GVISOR_PENDING) == 0;
}

size_t nodes_with(const struct core *c, enum fleet_stock kind, const struct digest *id,
                  uint64_t turn, struct pair *out, size_t max)
{
    struct fleet_node *found[SOURCES_TRIED];
    size_t all = fleet_stock_nodes(c->fleet, kind, id, turn, found, SOURCES_TRIED), count = 0;
    for (size_t k = 0; k < all && count < max; k++) {
        const struct node *n = fleet_node_owner(found[k]);
        if (n->address[0] != '\0') {
            out[count++] = (struct pair){.key = n->name, .value = n->address};
        }
    }
    return count;
}

struct fleet_facts node_facts(const struct core *c, const struct node *n)
{
    return (struct fleet_facts){.ready = node_starts_cells(n),
                                .mode = n->mode,
                                .cpu_millis = n->cpu_millis,
                                .memory_bytes = n->memory_bytes,
                                .reads = n->reads,
                                .gvisor = n->gvisor[0] != '\0',
                                .no_images = n->no_images[0] != '\0',
                                .writable_root = n->writable_root,
                                .egress = n->egress,
                                .no_phi = encryption_excludes(c, n),
                                .encrypted_only = encryption_guards_directories(c),
                                .reserved_for = n->reserved_for.text,
                                .labels = n->labels,
                                .labels_count = n->labels_count,
                                .gpus = n->gpu_said ? &n->gpu : nullptr};
}

void node_describe(struct core *c, struct node *n)
{
    c->nodes_reported -= n->counted;
    n->counted = n->admitted && n->registered;
    c->nodes_reported += n->counted;
    const struct fleet_facts facts = node_facts(c, n);
    fleet_node_describe(c->fleet, n->placed, &facts);
    c->fleet_changes++;
}

void node_look_at(struct core *c, struct node *n, uint64_t due_us)
{
    wheel_advance(&c->node_looks, &n->look, due_us);
}

void drain_changed(struct node *n)
{
    n->drain.clean = false;
}

bool node_has_label(const struct node *n, const struct pair *label)
{
    for (size_t k = 0; k < n->labels_count; k++) {
        if (strcmp(n->labels[k].key, label->key) == 0 &&
            strcmp(n->labels[k].value, label->value) == 0) {
            return true;
        }
    }
    return false;
}

void label_updates_follow(const struct core *c, struct node *n)
{
    n->reserved_for = reserved_nodes_owner(c->reservations, &c->catalog, n->name);
    struct arena *a = &n->labels_arena;
    arena_reset(a);
    size_t count;
    const struct node_label *all =
        node_labels_list(&c->catalog, n->name, n->claims, n->claims_count, a, &count);
    n->labels = mem_must(arena_zalloc(a, count + 1, sizeof n->labels[0]));
    n->labels_count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct node_label *l = &all[i];
        if (l->source != LABEL_IGNORED) {
            n->labels[n->labels_count++] =
                (struct pair){.key = mem_must(arena_text(a, l->key, strlen(l->key))),
                              .value = mem_must(arena_text(a, l->value, strlen(l->value)))};
        }
    }
    const struct pair own_name = {.key = "node", .value = n->name};
    if (!node_has_label(n, &own_name)) {
        n->labels[n->labels_count++] = own_name;
    }
}

void node_follow_catalog(struct core *c, struct node *n)
{
    const struct catalog_node *known = catalog_node_find(&c->catalog, n->name);
    c->nodes_admitted -= n->admitted;
    n->admitted = known != nullptr;
    c->nodes_admitted += n->admitted;
    n->mode = catalog_node_mode(&c->catalog, n->name);
    const struct name before = n->reserved_for;
    label_updates_follow(c, n);
    node_describe(c, n);
    if (strcmp(before.text, n->reserved_for.text) != 0) {
        node_snapshots_sweep(c, n);
    }
    node_look_at(c, n, 0);
}

void node_sync(struct core *c, const char *name)
{
    struct node *n = node_find(c, name);
    if (n != nullptr) {
        node_follow_catalog(c, n);
    }
}

void nodes_sync(struct core *c)
{
    reserved_nodes_free(c->reservations);
    c->reservations = reserved_nodes_index(&c->catalog, nullptr);
    for (struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        node_follow_catalog(c, n);
    }
}

bool node_encrypts(const struct node *n)
{
    return n->encryption.method[0] != '\0' && strcmp(n->encryption.method, "none") != 0;
}

struct node *node_of_peer(const struct core *c, uint64_t peer)
{
    const struct peer *p = peer_find(c, peer);
    struct node *n =
        p == nullptr || p->who.role != ROLE_AGENT ? nullptr : node_find(c, p->who.name.text);
    return n != nullptr && n->peer == peer ? n : nullptr;
}

void strays_note(struct node *n, const struct instance_report *r)
{
    struct stray *s;
    HASH_FIND(hh, n->strays, &r->instance, sizeof r->instance, s);
    if (s != nullptr && r->state == INSTANCE_ENDED) {
        HASH_DEL(n->strays, s);
        mem_free(s);
    } else if (s == nullptr && r->state != INSTANCE_ENDED &&
               HASH_COUNT(n->strays) < NODE_INSTANCES_MAX) {
        s = mem_must(mem_zalloc(1, sizeof *s));
        s->id = r->instance;
        (void)snprintf(s->function.text, sizeof s->function.text, "%s", r->function);
        HASH_ADD(hh, n->strays, id, sizeof s->id, s);
    }
}

void strays_clear(struct node *n)
{
    struct stray *s, *next;
    HASH_ITER(hh, n->strays, s, next) {
        HASH_DEL(n->strays, s);
        mem_free(s);
    }
}
