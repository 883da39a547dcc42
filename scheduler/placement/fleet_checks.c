/* Whether a group's next instance fits a node, and if not, all reasons. */
#include "scheduler/placement/fleet_internal.h"

static uint32_t bit_if(bool fails, enum fleet_check check)
{
    return (uint32_t)fails << check;
}

static bool exceeds(uint64_t used, uint64_t more, uint64_t total)
{
    return used > total || more > total - used;
}

static uint32_t failing_size(const struct shape *s, const struct fleet_node *n,
                             struct fleet_use use)
{
    return bit_if(exceeds(use.cpu_millis, s->cpu_millis, n->cpu_millis), FLEET_CHECK_CPU) |
           bit_if(exceeds(use.memory_bytes, s->memory_bytes, n->memory_bytes), FLEET_CHECK_MEMORY);
}

static uint32_t failing_tags(const struct group_ask *a, const struct fleet_node *n)
{
    uint32_t bits =
        bit_if(n->reserved_for != nullptr && n->reserved_for != a->own, FLEET_CHECK_RESERVED);
    for (size_t i = 0; i < a->require.count; i++) {
        const struct tag *tag = a->require.all[i];
        bits |= tag == a->own             ? bit_if(n->reserved_for == nullptr, FLEET_CHECK_CONFINED)
                : tag == a->writable_root ? bit_if(!n->writable_root, FLEET_CHECK_WRITABLE_ROOT)
                                          : bit_if(!tag_set_has(&n->tags, tag), FLEET_CHECK_LABELS);
    }
    return bits;
}

/* An agent that is too old would leave out what it does not know. */
static uint32_t failing_facts(const struct group_ask *a, const struct fleet_node *n)
{
    const uint64_t unable = a->able & ~n->able;
    return bit_if(!n->ready, FLEET_CHECK_READY) | bit_if(!n->normal, FLEET_CHECK_MODE) |
           bit_if(a->version > n->reads, FLEET_CHECK_VERSION) | failing_tags(a, n) |
           bit_if((unable & ABLE_EGRESS) != 0, FLEET_CHECK_NETWORK) |
           bit_if((unable & ABLE_GVISOR) != 0, FLEET_CHECK_GVISOR) |
           bit_if((unable & ABLE_PHI) != 0, FLEET_CHECK_ENCRYPTION) |
           bit_if((unable & ABLE_IMAGES) != 0, FLEET_CHECK_IMAGES);
}

static uint32_t failing_gpus(const struct fleet_group *g, const struct fleet_node *n,
                             const struct gone *gone)
{
    const struct shape *s = &g->ask.shape;
    const struct placement_devices *d = &n->devices;
    uint32_t clean = 0, dirty = 0;
    for (uint32_t i = 0; i < d->count && clean < s->gpus; i++) {
        const struct device_use use = gone == nullptr ? d->all[i].use : fleet_holds_on(n, i, gone);
        if (device_use_admits(use, g, s) && device_kind_suits(d->all[i].kind, s)) {
            const bool is_dirty = d->all[i].dirty && (gone == nullptr || !gone->all);
            dirty += is_dirty;
            clean += !is_dirty;
        }
    }
    return bit_if(clean + dirty < s->gpus, FLEET_CHECK_GPU) |
           bit_if(clean < s->gpus && clean + dirty >= s->gpus, FLEET_CHECK_GPU_DIRTY) |
           bit_if(shape_shares(s) && d->count > 0 && !d->shared, FLEET_CHECK_GPU_SHARED);
}

static bool shuns(const struct fleet_group *g, const struct fleet_group *other)
{
    for (size_t i = 0; i < g->shuns.count; i++) {
        if (g->shuns.all[i] == other->name) {
            return true;
        }
    }
    return false;
}

bool fleet_group_is_exclusive(const struct fleet_group *g)
{
    return g->shuns.count > 0 || g->name->shunned > 0;
}

bool fleet_groups_clash(const struct fleet_group *a, const struct fleet_group *b)
{
    return shuns(a, b) || shuns(b, a);
}

/* A function that names itself lets another revision be, so that a deploy can start beside it. */
static bool clashes(const struct fleet_group *g, const struct fleet_hold *h)
{
    if (h->group->name == g->name) {
        return shuns(g, g) && digest_compare(&h->revision, &g->ask.revision) == 0;
    }
    return fleet_groups_clash(g, h->group);
}

static uint32_t failing_company(const struct fleet_group *g, const struct fleet_node *n,
                                const struct gone *gone)
{
    if (!fleet_group_is_exclusive(g)) {
        return 0;
    }
    const struct fleet_hold *h;
    DL_FOREACH(n->holds, h) {
        if (clashes(g, h) && !fleet_hold_is_gone(h, gone)) {
            return bit_if(true, FLEET_CHECK_ANTI_AFFINITY);
        }
    }
    return 0;
}

static uint32_t failing(const struct fleet_group *g, const struct fleet_node *n,
                        struct fleet_use use, const struct gone *gone)
{
    return failing_size(&g->ask.shape, n, use) | failing_facts(&g->ask, n) |
           failing_gpus(g, n, gone) | failing_company(g, n, gone) |
           fleet_volumes_failing(g->ask.volumes, n, gone);
}

uint32_t fleet_failing(const struct fleet_group *g, const struct fleet_node *n,
                       struct fleet_hold *const *gone, size_t gone_count)
{
    struct fleet_use use = n->use;
    for (size_t i = 0; i < gone_count; i++) {
        CHECK(gone[i]->node == n);
        use.cpu_millis -= gone[i]->cpu_millis;
        use.memory_bytes -= gone[i]->memory_bytes;
    }
    const struct gone some = {.holds = gone, .count = gone_count};
    return failing(g, n, use, gone_count == 0 ? nullptr : &some);
}

uint32_t fleet_failing_empty(const struct fleet_group *g, const struct fleet_node *n)
{
    return failing(g, n, (struct fleet_use){}, &(struct gone){.all = true});
}

bool fleet_fits(const struct fleet_group *g, const struct fleet_node *n)
{
    return failing_size(&g->ask.shape, n, n->use) == 0 && failing_facts(&g->ask, n) == 0 &&
           failing_gpus(g, n, nullptr) == 0 && failing_company(g, n, nullptr) == 0 &&
           fleet_volumes_failing(g->ask.volumes, n, nullptr) == 0;
}
