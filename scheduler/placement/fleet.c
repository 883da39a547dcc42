/* The fleet as a whole: its gains, its totals, and the check of all that is counted. */
#include "scheduler/placement/fleet_internal.h"

struct fleet *fleet_new(void)
{
    return mem_must(mem_zalloc(1, sizeof(struct fleet)));
}

void fleet_free(struct fleet *f)
{
    if (f == nullptr) {
        return;
    }
    CHECK(f->nodes == nullptr && f->groups_count == 0);
    packer_free(f->packer);
    CHECK(f->tags.all == nullptr && f->kinds.all == nullptr);
    mem_free(f);
}

void fleet_policy_set(struct fleet *f, enum fleet_policy policy)
{
    f->policy = policy;
    if (f->packer != nullptr) {
        packer_policy_set(f->packer, policy);
    }
}

void fleet_tick(struct fleet *f)
{
    if (f->packer != nullptr) {
        packer_tick(f->packer);
    }
}

struct fleet_totals fleet_totals(const struct fleet *f)
{
    return f->totals;
}

uint64_t fleet_gains(const struct fleet *f)
{
    return f->gains;
}

uint64_t fleet_looks(const struct fleet *f)
{
    return f->looks;
}

void fleet_gain(struct fleet *f, struct fleet_node *n)
{
    n->gained = ++f->gains;
    DL_DELETE(f->nodes, n);
    DL_PREPEND(f->nodes, n);
}

static void check_node(const struct fleet_node *n)
{
    struct fleet_use use = {};
    const struct fleet_hold *h;
    DL_FOREACH(n->holds, h) {
        CHECK(h->node == n);
        use.cpu_millis += h->cpu_millis;
        use.memory_bytes += h->memory_bytes;
    }
    CHECK(use.cpu_millis == n->use.cpu_millis && use.memory_bytes == n->use.memory_bytes);
    for (uint32_t i = 0; i < n->devices.count; i++) {
        const struct device_use kept = n->devices.all[i].use, found = fleet_holds_on(n, i, nullptr);
        CHECK(kept.millis == found.millis && kept.sharer == found.sharer);
    }
    uint64_t marks = 0;
    for (size_t i = 0; i < n->tags.count; i++) {
        const struct tag_entry *e = &n->tags.entries[i];
        CHECK(e->at < e->tag->carriers_count && fleet_carrier(e->tag, e->at) == n);
        marks |= e->tag->mark;
    }
    CHECK(marks == n->tags.marks);
}

void fleet_check(const struct fleet *f)
{
    struct fleet_totals sum = {};
    const struct fleet_node *n;
    DL_FOREACH(f->nodes, n) {
        check_node(n);
        CHECK(n->next == nullptr || n->next->gained <= n->gained);
        if (n->ready) {
            sum.nodes++;
            sum.cpu_millis += n->cpu_millis;
            sum.memory_bytes += n->memory_bytes;
            sum.gpus += n->devices.count;
        }
    }
    CHECK(sum.nodes == f->totals.nodes && sum.cpu_millis == f->totals.cpu_millis);
    CHECK(sum.memory_bytes == f->totals.memory_bytes && sum.gpus == f->totals.gpus);
    fleet_index_check(f);
}
