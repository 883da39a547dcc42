#include "scheduler/placement/fleet_rank.h"

/* Of a share that takes an idle device from all other functions. It is above every policy's
 * cost. */
constexpr uint64_t COST_OPENS_DEVICE = UINT64_C(1) << 32;

uint64_t fleet_rank_tier(const struct fleet_group *g, const struct fleet_node *n)
{
    size_t missed = 0;
    for (size_t i = 0; i < g->ask.prefer.count; i++) {
        missed += !tag_set_has(&n->tags, g->ask.prefer.all[i]);
    }
    return tier_of(missed, fleet_group_crowd(g, n), fleet_volumes_missed(g->ask.volumes, n));
}

static uint64_t free_share(uint64_t total, uint64_t used)
{
    if (total == 0) {
        return 0;
    }
    if (total <= UINT64_MAX / SHARE_ONE) {
        return (total - used) * SHARE_ONE / total;
    }
    return (uint64_t)((unsigned __int128)(total - used) * SHARE_ONE / total);
}

static uint64_t load_on(const struct group_ask *a, const struct fleet_node *n)
{
    return load_of(free_share(n->cpu_millis, n->use.cpu_millis + a->shape.cpu_millis) +
                       free_share(n->memory_bytes, n->use.memory_bytes + a->shape.memory_bytes),
                   a->image != nullptr && tag_set_has(&n->tags, a->image));
}

/* The idle devices of the kind; for a function that wants none, all that the node has. */
static uint32_t gpus_left(const struct shape *s, const struct placement_devices *d)
{
    uint32_t left = 0;
    for (uint32_t i = 0; i < d->count; i++) {
        left += s->gpus == 0 ||
                (device_rest(&d->all[i]) == DEVICE_MILLIS && device_kind_suits(d->all[i].kind, s));
    }
    return left;
}

static uint64_t held_among(const struct placement_devices *d, uint64_t devices)
{
    uint64_t held = 0;
    for (uint32_t i = 0; i < d->count; i++) {
        held |= (uint64_t)(d->all[i].use.millis > 0) << i;
    }
    return held & devices;
}

/* What a function with equal shares leaves of a device is of use to nobody else: it fills those
 * that it has, and pays for the next as for a whole one. */
static uint64_t cost_on(const struct contest *c, const struct fleet_node *n, uint64_t *devices)
{
    const struct fleet_group *g = c->group;
    const struct shape *s = &g->ask.shape;
    const uint64_t options = devices_options(&n->devices, g, s);
    const uint64_t own = held_among(&n->devices, options);
    if (c->packer == nullptr) {
        const uint64_t best = own != 0 ? own : options;
        *devices = shape_shares(s) ? best & -best : options;
        return shape_shares(s) && own == 0 ? COST_OPENS_DEVICE : 0;
    }
    if (!fleet_group_shares_equally(g)) {
        return packer_cost(c->packer, n->packed, s, options, devices);
    }
    if (own != 0) {
        return packer_cost(c->packer, n->packed, s, own, devices);
    }
    const struct shape whole = fleet_group_demand(g);
    return COST_OPENS_DEVICE + packer_cost(c->packer, n->packed, &whole, options, devices);
}

void contest_enter(struct contest *c, struct fleet_node *n)
{
    const struct fleet_group *g = c->group;
    c->looks++;
    if (!fleet_fits(g, n)) {
        return;
    }
    struct fleet_rank rank = {.avoided_until_us = fleet_group_avoids(g, n, c->now_us),
                              .tier = fleet_rank_tier(g, n),
                              .name = &n->name};
    uint64_t cost = n->devices.count > 0 ? COST_WITH_GPUS : 0, devices = 0;
    rank.packing = packing_of(cost, 0, true);
    if (c->winner != nullptr && !rank_beats(&rank, &c->rank)) {
        return;
    }
    if (c->winner != nullptr &&
        (rank.avoided_until_us != c->rank.avoided_until_us || rank.tier != c->rank.tier)) {
        c->weighed = 0;
    }
    if (n->devices.count > 0) {
        cost += cost_on(c, n, &devices);
        c->weighed++;
    }
    rank.packing = packing_of(cost, gpus_left(&g->ask.shape, &n->devices),
                              tag_set_has(&n->tags, g->ask.snapshot));
    rank.load = load_on(&g->ask, n);
    if (c->winner == nullptr || rank_beats(&rank, &c->rank)) {
        c->winner = n;
        c->rank = rank;
        c->devices = devices;
    }
}
