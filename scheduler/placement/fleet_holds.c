/* What instances hold of their nodes. A hold names its GPUs by uuid, since a node's inventory may
 * change below it. */
#include "scheduler/placement/fleet_internal.h"

#include <string.h>

bool fleet_hold_has_gpu(const struct fleet_hold *h, const char *uuid)
{
    const char *own = h->uuids;
    for (size_t i = 0; i < h->uuids_count; i++, own += strlen(own) + 1) {
        if (strcmp(own, uuid) == 0) {
            return true;
        }
    }
    return false;
}

bool fleet_hold_is_gone(const struct fleet_hold *h, const struct gone *gone)
{
    for (size_t i = 0; gone != nullptr && i < gone->count; i++) {
        if (gone->holds[i] == h) {
            return true;
        }
    }
    return gone != nullptr && gone->all;
}

static void use_add(struct device_use *use, const struct fleet_hold *h)
{
    const bool alone = use->millis == 0 || use->sharer == h->group;
    use->sharer = alone && h->gpu_millis < DEVICE_MILLIS ? h->group : nullptr;
    use->millis += h->gpu_millis;
}

struct device_use fleet_holds_on(const struct fleet_node *n, uint32_t device,
                                 const struct gone *gone)
{
    struct device_use use = {};
    const struct fleet_hold *h;
    DL_FOREACH(n->holds, h) {
        if ((h->devices >> device & 1) != 0 && !fleet_hold_is_gone(h, gone)) {
            use_add(&use, h);
        }
    }
    return use;
}

static uint64_t devices_of(const struct fleet_hold *h)
{
    const struct placement_devices *d = &h->node->devices;
    uint64_t bits = 0;
    for (uint32_t i = 0; h->uuids_count > 0 && i < d->count; i++) {
        bits |= (uint64_t)fleet_hold_has_gpu(h, d->all[i].uuid) << i;
    }
    return bits;
}

static void devices_take(struct fleet_hold *h)
{
    h->devices = devices_of(h);
    for (uint64_t bits = h->devices; bits != 0; bits &= bits - 1) {
        use_add(&h->node->devices.all[__builtin_ctzll(bits)].use, h);
    }
}

/* The node lists the hold no longer. */
static void devices_give(const struct fleet_hold *h)
{
    for (uint64_t bits = h->devices; bits != 0; bits &= bits - 1) {
        const uint32_t i = (uint32_t)__builtin_ctzll(bits);
        struct device_use *use = &h->node->devices.all[i].use;
        use->millis -= h->gpu_millis;
        if (use->millis == 0) {
            use->sharer = nullptr;
        } else if (use->sharer == nullptr) {
            *use = fleet_holds_on(h->node, i, nullptr);
        }
    }
}

static struct fleet_hold *hold_new(const struct fleet_claim *claim)
{
    size_t bytes = 0;
    for (size_t i = 0; i < claim->gpus_count; i++) {
        bytes += strlen(claim->gpus[i].text) + 1;
    }
    const uint32_t share = claim->gpu_share_millis;
    struct fleet_hold *h = mem_must(mem_alloc(sizeof *h + bytes));
    *h = (struct fleet_hold){.revision = *claim->revision,
                             .cpu_millis = claim->cpu_millis,
                             .memory_bytes = claim->memory_bytes,
                             .gpu_millis =
                                 share > 0 && share < DEVICE_MILLIS ? share : DEVICE_MILLIS,
                             .owner = claim->owner,
                             .uuids_count = claim->gpus_count};
    char *to = h->uuids;
    for (size_t i = 0; i < claim->gpus_count; i++) {
        const size_t size = strlen(claim->gpus[i].text) + 1;
        memcpy(to, claim->gpus[i].text, size);
        to += size;
    }
    return h;
}

/* Notes on the node whether another such share has room on a device of the group. */
static void opened_update(struct fleet *f, const struct fleet_hold *h)
{
    struct fleet_group *g = h->group;
    struct fleet_node *n = h->node;
    bool room = false;
    for (uint32_t i = 0; i < n->devices.count; i++) {
        const struct device_use use = n->devices.all[i].use;
        room |= use.sharer == g && use.millis + h->gpu_millis <= DEVICE_MILLIS;
    }
    if (g->opened == nullptr) {
        g->opened = tags_hold_new(&f->tags, TAG_OPENED);
    }
    (void)(room ? tag_set_add(&n->tags, g->opened) : tag_set_remove(&n->tags, &f->tags, g->opened));
}

void fleet_holds_attach(struct fleet *f, struct fleet_node *n)
{
    struct fleet_hold *h;
    DL_FOREACH(n->holds, h) {
        devices_take(h);
    }
    DL_FOREACH(n->holds, h) {
        if (h->gpu_millis < DEVICE_MILLIS) {
            opened_update(f, h);
        }
    }
}

static void share_take(struct fleet *f, struct fleet_hold *h)
{
    struct fleet_group *g = h->group;
    if (g->run_millis != h->gpu_millis) {
        g->run++;
        g->run_millis = h->gpu_millis;
        g->run_count = 0;
    }
    h->run = g->run;
    g->run_count++;
    g->shares_count++;
    opened_update(f, h);
}

static void share_give(struct fleet *f, const struct fleet_hold *h)
{
    h->group->run_count -= h->run == h->group->run;
    h->group->shares_count--;
    opened_update(f, h);
}

struct fleet_hold *fleet_take(struct fleet *f, struct fleet_group *g, struct fleet_node *n,
                              const struct fleet_claim *claim)
{
    struct fleet_hold *h = hold_new(claim);
    h->group = g;
    h->node = n;
    h->volumes = volume_needs_new(&f->tags, tag_text(g->name), claim->spec);
    DL_APPEND(n->holds, h);
    DL_APPEND2(g->holds, h, group_prev, group_next);
    n->use.cpu_millis += h->cpu_millis;
    n->use.memory_bytes += h->memory_bytes;
    devices_take(h);
    if (h->gpu_millis < DEVICE_MILLIS) {
        share_take(f, h);
    }
    g->arrived = false;
    fleet_group_count(f, h, true);
    fleet_index_put(f, n);
    return h;
}

void fleet_hold_cpu(struct fleet *f, struct fleet_hold *h, uint32_t cpu_millis)
{
    struct fleet_node *n = h->node;
    const bool gains = cpu_millis < h->cpu_millis;
    n->use.cpu_millis = n->use.cpu_millis - h->cpu_millis + cpu_millis;
    h->cpu_millis = cpu_millis;
    fleet_index_put(f, n);
    if (gains) {
        fleet_gain(f, n);
    }
}

void fleet_hold_memory(struct fleet *f, struct fleet_hold *h, uint64_t memory_bytes)
{
    struct fleet_node *n = h->node;
    const bool gains = memory_bytes < h->memory_bytes;
    n->use.memory_bytes = n->use.memory_bytes - h->memory_bytes + memory_bytes;
    h->memory_bytes = memory_bytes;
    fleet_index_put(f, n);
    if (gains) {
        fleet_gain(f, n);
    }
}

void fleet_give(struct fleet *f, struct fleet_hold *h)
{
    struct fleet_node *n = h->node;
    fleet_group_count(f, h, false);
    DL_DELETE(n->holds, h);
    DL_DELETE2(h->group->holds, h, group_prev, group_next);
    n->use.cpu_millis -= h->cpu_millis;
    n->use.memory_bytes -= h->memory_bytes;
    devices_give(h);
    if (h->gpu_millis < DEVICE_MILLIS) {
        share_give(f, h);
    }
    if (n->packed != nullptr) {
        packer_note_departure(f->packer);
    }
    fleet_index_put(f, n);
    fleet_gain(f, n);
    volume_needs_free(&f->tags, h->volumes);
    mem_free(h);
}

size_t fleet_gpu_holders(const struct fleet_node *n, const char *uuid, void **owners, size_t max,
                         uint32_t *millis)
{
    size_t count = 0;
    uint32_t held = 0;
    const struct fleet_hold *h;
    DL_FOREACH(n->holds, h) {
        if (!fleet_hold_has_gpu(h, uuid)) {
            continue;
        }
        if (count < max) {
            owners[count] = h->owner;
        }
        count++;
        held += h->gpu_millis;
    }
    if (millis != nullptr) {
        *millis = held;
    }
    return count;
}
