/* A decision: what the group remembers of the last one, what the packer learns, and the answer.
 *
 * A group remembers a floor: at the fleet's gains of then, no node that fitted had a lower tier.
 * That stays true of each node that has gained nothing since. FLEET_FLOOR_FULL is above all
 * tiers. */
#include "scheduler/placement/fleet_rank.h"

/* So many nodes that have gained are looked at one by one. With more, the floor is forgotten. */
enum { GAINED_MAX = 32 };

static bool has_gained(const struct fleet_node *n, const struct fleet_group *g)
{
    return n != nullptr && n->gained > g->floor_since;
}

static bool few_have_gained(const struct fleet *f, const struct fleet_group *g)
{
    if (f->gains - g->floor_since <= GAINED_MAX) {
        return true;
    }
    const struct fleet_node *n = f->nodes;
    for (size_t i = 0; i < GAINED_MAX && has_gained(n, g); i++) {
        n = n->next;
    }
    return !has_gained(n, g);
}

static void floor_lower(const struct fleet *f, struct fleet_group *g)
{
    for (const struct fleet_node *n = f->nodes; g->floor > 0 && has_gained(n, g); n = n->next) {
        const uint64_t tier = fleet_fits(g, n) ? fleet_rank_tier(g, n) : FLEET_FLOOR_FULL;
        g->floor = tier < g->floor ? tier : g->floor;
    }
}

static void contest_run(struct fleet *f, struct fleet_group *g, struct contest *c)
{
    if (g->floor > 0 && !few_have_gained(f, g)) {
        g->floor = 0;
    }
    if (g->floor == FLEET_FLOOR_FULL) {
        for (struct fleet_node *n = f->nodes; has_gained(n, g); n = n->next) {
            contest_enter(c, n);
        }
        g->floor_since = c->winner == nullptr ? f->gains : g->floor_since;
        return;
    }
    floor_lower(f, g);
    fleet_search(f, g, c);
    g->floor_since = f->gains;
    if (c->winner == nullptr) {
        g->floor = FLEET_FLOOR_FULL;
    } else if (g->avoids == nullptr) { /* An avoided node may have a lower tier than the winner. */
        g->floor = c->rank.tier;
    }
}

/* An instance arrives once, however often it is asked about. A share that joins a device of its
 * function is part of the arrival that opened it, unless that was before this leader's time. */
static bool is_arrival(const struct fleet *f, const struct fleet_group *g)
{
    if (f->with_gpus.count == 0 || f->is_copy || g->arrived) {
        return false;
    }
    return !fleet_group_shares_equally(g) || g->opened == nullptr ||
           g->opened->carriers_count == 0 || !packer_prepare(f->packer);
}

static void choice_write(const struct contest *c, struct fleet_choice *out)
{
    size_t count = 0;
    out->node = c->winner;
    out->avoided = c->rank.avoided_until_us != 0;
    out->snapshot = tag_set_has(&c->winner->tags, c->group->ask.snapshot);
    for (uint64_t bits = c->devices; bits != 0; bits &= bits - 1) {
        out->gpus[count++] = c->winner->devices.all[__builtin_ctzll(bits)].index;
    }
    CHECK(count == c->group->ask.shape.gpus);
}

bool fleet_choose(struct fleet *f, struct fleet_group *g, uint64_t now_us, struct fleet_choice *out)
{
    if (!g->asks || (g->floor == FLEET_FLOOR_FULL && g->floor_since == f->gains)) {
        return false;
    }
    const struct shape demand = fleet_group_demand(g);
    const bool arrives = is_arrival(f, g);
    struct contest c = {.group = g, .now_us = now_us};
    if (arrives && demand.gpus > 0) {
        packer_note_arrival(f->packer, &demand);
    }
    if (f->with_gpus.count > 0 && !f->is_copy && packer_prepare(f->packer)) {
        c.packer = f->packer;
    }
    fleet_group_forgive(g, now_us);
    contest_run(f, g, &c);
    f->looks += c.looks;
    /* One without GPUs concerns the packer only where it comes to a node that has some. */
    if (arrives && (demand.gpus > 0 || (c.winner != nullptr && c.winner->devices.count > 0))) {
        if (demand.gpus == 0) {
            packer_note_arrival(f->packer, &demand);
        }
        packer_note_outcome(f->packer, &demand, c.winner != nullptr);
        g->arrived = true;
    }
    if (c.winner == nullptr) {
        return false;
    }
    choice_write(&c, out);
    return true;
}

struct fleet_node *fleet_elsewhere(struct fleet *f, struct fleet_group *g, struct fleet_node *n,
                                   uint64_t now_us)
{
    struct contest c = {.group = g, .now_us = now_us};
    const uint64_t until_us = fleet_group_avoids(g, n, now_us);
    if (g->asks) {
        fleet_group_avoid(f, g, n, UINT64_MAX);
        contest_run(f, g, &c);
        fleet_group_avoid(f, g, n, until_us);
    }
    return c.rank.avoided_until_us == 0 ? c.winner : nullptr;
}
