/* The fleet's nodes: their facts, their labels and what they have in stock. A node keeps copies of
 * all that placement looks at, so that it can tell what a description changes. */
#include "scheduler/placement/fleet_internal.h"

#include <string.h>

struct fleet_node *fleet_node_add(struct fleet *f, const char *name, void *owner)
{
    struct fleet_node *n = mem_must(mem_zalloc(1, sizeof *n));
    n->id = ++f->ids;
    n->name = node_name_of(name);
    n->owner = owner;
    n->normal = true;
    n->reads = UINT32_MAX;
    n->able = ABLE_IMAGES;
    n->volumes.shared = f->disks_shared;
    DL_APPEND(f->nodes, n);
    return n;
}

void *fleet_node_owner(const struct fleet_node *n)
{
    return n->owner;
}

struct fleet_use fleet_node_use(const struct fleet_node *n)
{
    return n->use;
}

uint32_t fleet_node_gpus(const struct fleet_node *n)
{
    return n->devices.count;
}

const struct tag *fleet_node_label(const struct fleet_node *n, const struct tag *key)
{
    for (size_t i = 0; i < n->labels_count; i++) {
        if (n->labels[i]->key == key) {
            return n->labels[i];
        }
    }
    return nullptr;
}

static bool labels_match(const struct fleet_node *n, const struct fleet_facts *facts)
{
    if (n->labels_count != facts->labels_count) {
        return false;
    }
    for (size_t i = 0; i < n->labels_count; i++) {
        if (strcmp(tag_text(n->labels[i]->key), facts->labels[i].key) != 0 ||
            strcmp(tag_text(n->labels[i]), facts->labels[i].value) != 0) {
            return false;
        }
    }
    return true;
}

static void holds_count(struct fleet *f, const struct fleet_node *n, bool come)
{
    const struct fleet_hold *h;
    DL_FOREACH(n->holds, h) {
        fleet_group_count(f, h, come);
    }
}

static void labels_put(struct fleet *f, struct fleet_node *n, const struct fleet_facts *facts)
{
    const size_t count = facts->labels_count;
    struct tag **labels = count == 0 ? nullptr : mem_must(mem_zalloc(count, sizeof *labels));
    for (size_t i = 0; i < count; i++) {
        labels[i] = tags_hold_label(&f->tags, facts->labels[i].key, facts->labels[i].value);
    }
    holds_count(f, n, false);
    for (size_t i = 0; i < n->labels_count; i++) {
        (void)tag_set_remove(&n->tags, &f->tags, n->labels[i]);
        tags_release(&f->tags, n->labels[i]);
    }
    mem_free(n->labels);
    n->labels = labels;
    n->labels_count = count;
    for (size_t i = 0; i < count; i++) {
        (void)tag_set_add(&n->tags, labels[i]);
    }
    holds_count(f, n, true);
}

static const char *reservation_of(const struct fleet_node *n)
{
    return n->reserved_for == nullptr ? "" : tag_text(n->reserved_for);
}

static void reservation_put(struct fleet *f, struct fleet_node *n, const char *space)
{
    if (n->reserved_for != nullptr) {
        (void)tag_set_remove(&n->tags, &f->tags, n->reserved_for);
        n->reserved_for = nullptr;
    }
    if (space[0] != '\0') {
        n->reserved_for = tags_hold_text(&f->tags, TAG_NAMESPACE, space);
        (void)tag_set_add(&n->tags, n->reserved_for);
        tags_release(&f->tags, n->reserved_for);
    }
}

static void offer_put(struct fleet *f, struct fleet_node *n, enum tag_sort kind, bool offered)
{
    struct tag *tag = tags_hold_text(&f->tags, kind, "");
    (void)(offered ? tag_set_add(&n->tags, tag) : tag_set_remove(&n->tags, &f->tags, tag));
    tags_release(&f->tags, tag);
}

static void devices_put(struct fleet *f, struct fleet_node *n, const struct gpu_inventory *gpus)
{
    struct placement_devices old = n->devices;
    fleet_index_drop(f, n);
    devices_init(&n->devices, &f->kinds, gpus);
    fleet_holds_attach(f, n);
    devices_close(&old, &f->kinds);
}

static void totals_count(struct fleet_totals *t, const struct fleet_node *n, bool comes)
{
    const uint64_t sign = !n->ready ? 0 : comes ? 1 : UINT64_MAX;
    t->nodes += sign;
    t->cpu_millis += sign * n->cpu_millis;
    t->memory_bytes += sign * n->memory_bytes;
    t->gpus += sign * n->devices.count;
}

void fleet_node_describe(struct fleet *f, struct fleet_node *n, const struct fleet_facts *facts)
{
    const char *space = facts->reserved_for == nullptr ? "" : facts->reserved_for;
    const uint64_t able = (facts->egress ? ABLE_EGRESS : 0) | (facts->gvisor ? ABLE_GVISOR : 0) |
                          (facts->no_images ? 0 : ABLE_IMAGES) | (facts->no_phi ? 0 : ABLE_PHI) |
                          (space[0] == '\0' ? ABLE_COMMON : 0);
    const uint32_t reads = facts->reads == 0 ? UINT32_MAX : facts->reads;
    const bool normal = facts->mode == NODE_MODE_NORMAL;
    const bool same_labels = labels_match(n, facts);
    const bool same_devices = devices_match(&n->devices, facts->gpus);
    const bool same_space = strcmp(reservation_of(n), space) == 0;
    const bool same_root = n->writable_root == facts->writable_root;
    if (same_labels && same_devices && same_space && same_root && n->ready == facts->ready &&
        n->normal == normal && n->able == able && n->encrypted_only == facts->encrypted_only &&
        n->reads == reads && n->cpu_millis == facts->cpu_millis &&
        n->memory_bytes == facts->memory_bytes) {
        return;
    }
    totals_count(&f->totals, n, false);
    if (!same_labels) {
        labels_put(f, n, facts);
    }
    if (!same_space) {
        reservation_put(f, n, space);
    }
    if (!same_root) {
        offer_put(f, n, TAG_WRITABLE_ROOT, facts->writable_root);
    }
    if (((n->able ^ able) & ABLE_EGRESS) != 0) {
        offer_put(f, n, TAG_EGRESS, facts->egress);
    }
    if (!same_devices) {
        devices_put(f, n, facts->gpus);
    }
    n->ready = facts->ready;
    n->normal = normal;
    n->able = able;
    n->writable_root = facts->writable_root;
    n->encrypted_only = facts->encrypted_only;
    n->reads = reads;
    n->cpu_millis = facts->cpu_millis;
    n->memory_bytes = facts->memory_bytes;
    totals_count(&f->totals, n, true);
    fleet_index_put(f, n);
    fleet_gain(f, n);
}

static void volumes_copy(struct fleet *f, struct fleet_node *n, const struct node_volumes *from,
                         bool repaired, struct arena *a)
{
    struct directory_report directories[DIRECTORIES_MAX];
    struct volume_inventory v = {.disk_bytes = from->disk_bytes, .directories = directories};
    for (size_t i = 0; i < from->count && v.directories_count < DIRECTORIES_MAX; i++) {
        if (from->all[i].directory != nullptr) {
            struct directory_report *d = &directories[v.directories_count++];
            *d = *from->all[i].directory;
            d->problem = repaired ? "" : d->problem;
        }
    }
    struct volume_inventory kept;
    (void)mem_must(status_is_ok(volume_inventory_copy(a, &v, &kept)) ? n : nullptr);
    fleet_node_volumes(f, n, &kept);
}

void fleet_node_copy(struct fleet *f, struct fleet_node *n, const struct fleet_node *from,
                     bool repaired, struct arena *a)
{
    struct pair *labels = mem_must(arena_zalloc(a, from->labels_count, sizeof *labels));
    for (size_t i = 0; i < from->labels_count; i++) {
        labels[i] = (struct pair){.key = tag_text(from->labels[i]->key),
                                  .value = tag_text(from->labels[i])};
    }
    struct gpu_report gpus[GPUS_MAX];
    struct gpu_inventory inventory = {
        .state = GPU_STATE_OK, .gpus = gpus, .shared = from->devices.shared};
    for (; inventory.gpus_count < from->devices.count; inventory.gpus_count++) {
        const struct device *d = &from->devices.all[inventory.gpus_count];
        struct gpu_report *g = &gpus[inventory.gpus_count];
        *g = d->kind->report;
        g->health = GPU_HEALTH_OK;
        g->uuid = d->uuid;
        g->dirty = d->dirty && !repaired ? "dirty" : "";
    }
    fleet_node_describe(f, n,
                        &(struct fleet_facts){.ready = true,
                                              .mode = NODE_MODE_CORDONED,
                                              .cpu_millis = from->cpu_millis,
                                              .memory_bytes = from->memory_bytes,
                                              .reads = from->reads,
                                              .writable_root = from->writable_root,
                                              .reserved_for = reservation_of(from),
                                              .labels = labels,
                                              .labels_count = from->labels_count,
                                              .gpus = &inventory});
    n->able = from->able;
    n->encrypted_only = from->encrypted_only;
    volumes_copy(f, n, &from->volumes, repaired, a);
}

void fleet_node_open(struct fleet *f, struct fleet_node *n, bool open)
{
    n->normal = open;
    fleet_index_put(f, n);
    if (open) {
        fleet_gain(f, n);
    }
}

void fleet_node_remove(struct fleet *f, struct fleet_node *n)
{
    CHECK(n->holds == nullptr);
    fleet_node_describe(f, n, &(struct fleet_facts){});
    mem_free(n->volumes.all);
    tag_set_close(&n->tags, &f->tags);
    DL_DELETE(f->nodes, n);
    mem_free(n);
}

static enum tag_sort sort_of(enum fleet_stock kind)
{
    return kind == FLEET_STOCK_SNAPSHOT ? TAG_SNAPSHOT : TAG_IMAGE;
}

void fleet_node_stock(struct fleet *f, struct fleet_node *n, enum fleet_stock kind,
                      const struct digest *id, bool has)
{
    struct tag *tag = tags_hold(&f->tags, sort_of(kind), id, sizeof *id);
    const bool changed = has ? tag_set_add(&n->tags, tag) : tag_set_remove(&n->tags, &f->tags, tag);
    if (changed && tag->mark != 0) {
        fleet_index_put(f, n);
    }
    tags_release(&f->tags, tag);
}

size_t fleet_stock_nodes(const struct fleet *f, enum fleet_stock kind, const struct digest *id,
                         uint64_t turn, struct fleet_node **out, size_t max)
{
    const struct tag *tag = tags_find(&f->tags, sort_of(kind), id, sizeof *id);
    const size_t all = tag == nullptr ? 0 : tag->carriers_count;
    size_t count = 0;
    for (size_t i = 0; i < all && count < max; i++) {
        struct fleet_node *n = fleet_carrier(tag, (turn % all + i) % all);
        if (n->ready) {
            out[count++] = n;
        }
    }
    return count;
}
