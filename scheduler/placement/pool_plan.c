#include "scheduler/placement/pool_plan.h"

#include "scheduler/placement/fleet_internal.h"
#include "scheduler/placement/min_max.h"

#include <stdcountof.h>
#include <string.h>

enum {
    FAILURES_MAX = 32, /* machines whose instances fit nowhere else; fuller ones are not tried */
    LOOKS_A_STEP = 32,
};

enum stage { STAGE_SORT, STAGE_LACKING, STAGE_SPARE, STAGE_IDLE, STAGE_SHRINK, STAGE_FREE };

/* An instance. It is the owner of its hold. */
struct plan_item {
    struct plan_need *need;
    enum plan_use use;
    struct fleet_hold *hold;
    struct plan_node *home; /* and its GPUs there, while it is not placed or tries to move */
    uint64_t devices;
    uint32_t crowd_max;
    bool charged; /* to `vacant` of the node that it tries to move to */
    struct plan_item *next, *next_resting;
};

/* ---- Placements ---- */

/* Future instances do not count for spread, unless they exclude each other. */
static void take(struct pool_plan *p, struct plan_item *i, struct plan_node *to, uint64_t devices)
{
    struct fleet_group *g = i->need->group;
    const struct placement_devices *all = &to->placed->devices;
    const bool counts = i->use != PLAN_FUTURE || fleet_groups_clash(g, g);
    const bool weighs = i->use != PLAN_SURPLUS;
    /* The replacement of a waiting parent lends nothing yet. */
    const bool works =
        i->use == PLAN_WORKS || i->use == PLAN_FUTURE || (i->use == PLAN_WAITS && to != i->home);
    struct text uuids[GPUS_MAX];
    struct fleet_claim claim = {.revision = counts ? &g->ask.revision : &(struct digest){},
                                .cpu_millis = works ? g->ask.shape.cpu_millis : 0,
                                .memory_bytes = weighs ? g->ask.shape.memory_bytes : 0,
                                .gpus = uuids,
                                .gpu_share_millis = g->ask.shape.gpu_millis,
                                .spec = weighs ? i->need->volumes : nullptr,
                                .owner = i};
    for (uint32_t k = 0; weighs && k < all->count; k++) {
        if ((devices >> k & 1) != 0) {
            uuids[claim.gpus_count++].text = all->all[k].uuid;
        }
    }
    i->hold = fleet_take(p->fleet, g, to->placed, &claim);
    p->steps++;
}

static struct plan_item *item_new(struct pool_plan *p, struct plan_item item)
{
    struct plan_item *i = mem_must(arena_alloc(&p->arena, sizeof *i));
    *i = item;
    return i;
}

/* Returns the node that placement chooses; NULL: none fits. */
static struct plan_node *choose(struct pool_plan *p, const struct plan_need *n, uint64_t *devices)
{
    struct fleet_choice choice;
    const uint64_t looks = fleet_looks(p->fleet);
    const bool found = fleet_choose(p->fleet, n->group, 0, &choice);
    p->steps += 1 + (fleet_looks(p->fleet) - looks) / LOOKS_A_STEP;
    if (!found) {
        return nullptr;
    }
    *devices = 0;
    for (uint32_t k = 0; k < choice.node->devices.count; k++) {
        for (uint32_t g = 0; g < n->group->ask.shape.gpus; g++) {
            *devices |= (uint64_t)(choice.node->devices.all[k].index == choice.gpus[g]) << k;
        }
    }
    return fleet_node_owner(choice.node);
}

/* ---- Growing ---- */

enum source { SOURCE_BOOTING, SOURCE_NEW, SOURCE_BLOCKED };

/* Work that fails the template's checks is here only because the template is a guess. One machine
 * finds out, for all such work. */
static bool pool_gives(struct pool_plan *p, uint32_t k, const struct plan_need *n, enum source from)
{
    struct plan_pool *pool = &p->pools[k];
    const bool guess =
        (fleet_failing_empty(n->group, pool->template->placed) & ~(1u << FLEET_CHECK_MODE)) != 0;
    const bool has = from == SOURCE_BOOTING ? pool->booting > 0
                                            : pool->blocked == (from == SOURCE_BLOCKED) &&
                                                  pool->machines + pool->booting < pool->max;
    if (has && !(guess && pool->grows)) {
        pool->booting -= from == SOURCE_BOOTING;
        pool->coming++;
        plan_node_offer(p, plan_node_add(p, nullptr, pool->template->placed, true), k);
    } else if (!guess || !(pool->grows || pool->sampled)) {
        return false;
    }
    pool->grows = true;
    return true;
}

/* Adds a machine for the need. Returns its pool, or PLAN_NO_POOL. */
static uint32_t grow(struct pool_plan *p, const struct plan_need *n, enum source last)
{
    for (enum source from = SOURCE_BOOTING; from <= last; from++) {
        for (uint32_t k = 0; k < p->pools_count; k++) {
            if ((n->pools >> k & 1) != 0 && pool_gives(p, k, n, from)) {
                p->pools[k].lasting = p->pools[k].lasting || p->stage == STAGE_SHRINK;
                return k;
            }
        }
    }
    return PLAN_NO_POOL;
}

static int64_t spare_take(struct pool_plan *p, const struct plan_need *n)
{
    if (n->pools == 0 || n->each <= 0 || n->working == 0) {
        return 0;
    }
    struct plan_pool *pool = &p->pools[__builtin_ctzll(n->pools)];
    pool->spare_due += n->working * n->each * pool->spare_share;
    const int64_t count = (int64_t)(pool->spare_due / n->each);
    pool->spare_due -= (double)count * n->each;
    return smaller(count, (int64_t)n->max - n->working) - n->reserved;
}

/* A resting instance serves as a spare instance if its node has the CPU: it holds its memory
 * already. Returns how many of count are left. */
static int64_t resting_wake(struct pool_plan *p, const struct plan_need *n, int64_t count)
{
    const uint32_t cpu_millis = n->group->ask.shape.cpu_millis;
    for (struct plan_item *i = n->resting; i != nullptr && count > 0; i = i->next_resting) {
        const struct fleet_node *node = i->hold->node;
        if (i->home->pool != PLAN_NO_POOL &&
            node->use.cpu_millis + cpu_millis <= node->cpu_millis) {
            i->use = PLAN_WORKS;
            fleet_hold_cpu(p->fleet, i->hold, cpu_millis);
            p->pools[i->home->pool].spare++;
            count--;
        }
    }
    return count > 0 ? count : 0;
}

/* Places the need's next instance. Returns how many of its instances that has settled. */
static int64_t instance_place(struct pool_plan *p, struct plan_need *n, bool spare)
{
    uint64_t devices;
    struct plan_node *to = choose(p, n, &devices);
    const uint32_t grown = to == nullptr ? grow(p, n, SOURCE_BLOCKED) : PLAN_NO_POOL;
    to = grown == PLAN_NO_POOL ? to : choose(p, n, &devices);
    const uint32_t pool = to != nullptr ? to->pool : grown;
    const uint32_t count = to != nullptr ? 1 : (uint32_t)p->left;
    if (to != nullptr) {
        take(p, item_new(p, (struct plan_item){.need = n, .use = PLAN_FUTURE}), to, devices);
    }
    const bool refused = to == nullptr && grown == PLAN_NO_POOL;
    if (n->quota != nullptr && !refused) {
        *n->quota = resources_add(*n->quota, n->size, -(int64_t)count);
    }
    for (uint32_t k = 0; k < p->pools_count; k++) {
        struct plan_pool *each = &p->pools[k];
        if (refused ? !spare && (n->pools >> k & 1) != 0 : k == pool) {
            *(refused ? &each->refused : spare ? &each->spare : &each->lacking) += count;
            const bool waits = !spare && (to == nullptr || to->name == nullptr);
            each->cause = each->cause == nullptr && waits ? n->function : each->cause;
            each->lasting = each->lasting || (waits && !n->brief);
        }
    }
    return count;
}

static void need_step(struct pool_plan *p, bool spare)
{
    struct plan_need *n = p->need;
    if (p->left < 0) {
        p->left = spare ? resting_wake(p, n, spare_take(p, n)) : n->lacking;
        p->left =
            n->quota == nullptr ? p->left : smaller(p->left, resources_times(*n->quota, n->size));
    }
    p->left -= p->left > 0 ? instance_place(p, n, spare) : 0;
    if (p->left == 0) {
        p->need = n->next;
        p->left = -1;
    }
}

/* ---- Shrinking ---- */

/* Takes all instances off the node. Returns them in the order in which they need to be placed, so
 * that no instance gets more of its kind beside it than it had. */
static struct plan_item *items_lift(struct pool_plan *p, struct plan_node *from)
{
    struct plan_item *all = nullptr;
    fleet_node_open(p->fleet, from->placed, false);
    while (from->placed->holds != nullptr) {
        struct plan_item *i = from->placed->holds->owner;
        const struct fleet_group *g = i->need->group;
        i->home = from;
        i->devices = i->hold->devices;
        fleet_give(p->fleet, i->hold);
        i->hold = nullptr;
        i->crowd_max = i->use == PLAN_FUTURE ? UINT32_MAX : fleet_group_crowd(g, from->placed);
        LL_PREPEND(all, i);
    }
    return all;
}

/* Work that would not start a GPU machine does not hold one either: it may stay without a place. */
static bool item_move(struct pool_plan *p, struct plan_item *i, bool gpus_idle, enum plan_stay *why)
{
    const struct plan_need *n = i->need;
    const struct fleet_group *g = n->group;
    const bool misplaced = gpus_idle && n->pools != 0 && (n->pools >> i->home->pool & 1) == 0;
    const bool spreads = g->ask.spread_key != nullptr ||
                         (g->ask.spread_nodes && HASH_COUNT(g->crowds) < n->spread_nodes);
    *why = STAY_SPREAD;
    if (spreads && n->has_surplus && n->has_others && i->crowd_max == 0) {
        return false; /* An idle instance elsewhere would take over, and none would start. */
    }
    if (i->use == PLAN_SURPLUS) {
        return true;
    }
    uint64_t devices;
    struct plan_node *to = choose(p, n, &devices);
    if (to == nullptr) {
        *why = i->use == PLAN_WARM ? STAY_IDLE : STAY_CAPACITY;
        return misplaced;
    }
    /* Placement takes a worse spread before it evicts an idle instance. */
    const bool allowed = !spreads || i->use == PLAN_FUTURE ||
                         (fleet_group_crowd(g, to->placed) <= i->crowd_max &&
                          resources_times(to->vacant, n->size) > 0);
    i->charged = spreads && i->use != PLAN_FUTURE;
    to->vacant = resources_add(to->vacant, n->size, -i->charged);
    take(p, i, to, devices);
    return allowed;
}

/* Returns the need that keeps the node; NULL: all its instances have moved. */
static const struct plan_need *node_empty(struct pool_plan *p, struct plan_node *node,
                                          enum plan_stay *why)
{
    bool gpus_idle = node->placed->devices.count > 0;
    for (uint32_t k = 0; k < node->placed->devices.count; k++) {
        gpus_idle = gpus_idle && node->placed->devices.all[k].use.millis == 0;
    }
    struct plan_item *all = items_lift(p, node), *stays = all;
    while (stays != nullptr && item_move(p, stays, gpus_idle, why)) {
        stays = stays->next;
    }
    /* Such work brings its own machines only now that the node is sure to leave. */
    for (struct plan_item *i = all; stays == nullptr && i != nullptr; i = i->next) {
        if (i->hold == nullptr && i->use != PLAN_WARM && i->use != PLAN_SURPLUS &&
            (choose(p, i->need, &i->devices) != nullptr ||
             grow(p, i->need, SOURCE_NEW) != PLAN_NO_POOL)) {
            (void)item_move(p, i, true, why);
        }
    }
    if (stays == nullptr) {
        return nullptr;
    }
    for (struct plan_item *i = all; i != nullptr; i = i->next) {
        if (i->hold != nullptr) {
            struct plan_node *to = fleet_node_owner(i->hold->node);
            to->vacant = resources_add(to->vacant, i->need->size, i->charged);
            fleet_give(p->fleet, i->hold);
        }
        take(p, i, node, i->devices);
    }
    fleet_node_open(p->fleet, node->placed, true);
    return stays->need;
}

static void node_give_up(struct pool_plan *p, struct plan_node *node)
{
    struct plan_pool *pool = &p->pools[node->pool];
    const bool tried = pool->machines > pool->min && !pool->grows && pool->refused == 0 &&
                       pool->failures < FAILURES_MAX;
    enum plan_stay why = STAY_CAPACITY;
    const struct plan_need *stays = tried ? node_empty(p, node, &why) : nullptr;
    if (tried && stays == nullptr) {
        pool->machines--;
        if (pool->leavers_count < PLAN_LEAVERS_MAX) {
            pool->leavers[pool->leavers_count++] = node->name;
        }
        return;
    }
    pool->failures += tried && why == STAY_CAPACITY;
    if (pool->emptiest == nullptr) {
        pool->emptiest = node->name;
        pool->held_by = stays != nullptr ? stays->function : nullptr;
        pool->held_for = why;
    }
}

/* ---- The stages ---- */

static int first_difference(const int64_t *differences, size_t count)
{
    size_t k = 0;
    while (k + 1 < count && differences[k] == 0) {
        k++;
    }
    return (differences[k] > 0) - (differences[k] < 0);
}

/* What no pool can take comes first, then the largest. */
static int need_compare(const struct plan_need *a, const struct plan_need *b)
{
    const int64_t differences[] = {
        (a->pools != 0) - (b->pools != 0), b->size.gpu_millis - a->size.gpu_millis,
        b->size.cpu_millis - a->size.cpu_millis, b->size.memory_bytes - a->size.memory_bytes};
    return first_difference(differences, countof(differences));
}

/* The order in which machines are given up. Among equals, the newest comes first. */
static int node_compare(const struct plan_node *a, const struct plan_node *b)
{
    const int64_t differences[] = {(int64_t)b->pool - (int64_t)a->pool, a->used - b->used,
                                   a->caches - b->caches, (int64_t)a->load - (int64_t)b->load};
    return first_difference(differences, countof(differences));
}

/* False: nothing is left. */
static bool free_step(struct pool_plan *p)
{
    if (p->nodes != nullptr) {
        struct fleet_node *n = p->nodes->placed;
        fleet_node_open(p->fleet, n, false);
        for (; n->holds != nullptr; p->steps++) {
            fleet_give(p->fleet, n->holds);
        }
        fleet_node_remove(p->fleet, n);
        p->nodes = p->nodes->next;
    } else if (p->needs != nullptr) {
        fleet_group_free(p->fleet, p->needs->group);
        p->needs = p->needs->next;
    }
    return p->nodes != nullptr || p->needs != nullptr;
}

static void stage_next(struct pool_plan *p)
{
    if (p->stage == STAGE_SORT) {
        DL_SORT(p->needs, need_compare);
        LL_SORT(p->nodes, node_compare);
        p->node = p->nodes;
    }
    p->stage++;
    p->need = p->stage <= STAGE_SPARE ? p->needs : nullptr;
    p->left = -1;
    for (uint32_t k = 0; p->stage == STAGE_FREE && k < p->pools_count; k++) {
        struct plan_pool *pool = &p->pools[k];
        const int64_t least = smaller(pool->min, pool->machines + pool->booting);
        pool->machines = least > pool->machines ? (uint32_t)least : pool->machines;
    }
}

bool plan_run(struct pool_plan *p, uint64_t steps)
{
    for (p->steps = 0; p->steps < steps; p->steps++) {
        if (p->need != nullptr) {
            need_step(p, p->stage == STAGE_SPARE);
        } else if (p->stage == STAGE_IDLE && p->idle != nullptr) {
            take(p, p->idle, p->idle->home, p->idle->devices);
            p->idle = p->idle->next;
        } else if (p->stage == STAGE_SHRINK && p->node != nullptr) {
            if (p->node->pool != PLAN_NO_POOL) {
                node_give_up(p, p->node);
            }
            p->node = p->node->next;
        } else if (p->stage != STAGE_FREE) {
            stage_next(p);
        } else if (!free_step(p)) {
            return true;
        }
    }
    return false;
}

/* ---- The copy ---- */

void plan_open(struct pool_plan *p, const struct fleet *real)
{
    *p = (struct pool_plan){.fleet = fleet_new(), .arena.bytes_max = SIZE_MAX};
    p->fleet->is_copy = true;
    p->fleet->disks_shared = real->disks_shared;
}

static const char *text_keep(struct arena *a, const char *text)
{
    return text == nullptr ? "" : mem_must(arena_text(a, text, strlen(text)));
}

static const struct function_spec *volumes_keep(struct arena *a, const struct function_spec *spec)
{
    struct function_spec *kept = mem_must(arena_zalloc(a, 1, sizeof *kept));
    kept->disk_bytes = spec->disk_bytes;
    kept->volumes = mem_must(arena_zalloc(a, spec->volumes_count, sizeof *kept->volumes));
    for (size_t k = 0; k < spec->volumes_count; k++) {
        const struct volume_use *v = &spec->volumes[k];
        kept->volumes[kept->volumes_count++] =
            (struct volume_use){.cache = text_keep(a, v->cache),
                                .directory = text_keep(a, volume_directory(v)),
                                .bytes = v->bytes,
                                .write = v->write};
    }
    return kept;
}

struct plan_need *plan_need_add(struct pool_plan *p, const struct plan_need *need,
                                const struct fleet_group *real, const struct function_spec *spec,
                                const struct digest *revision)
{
    struct plan_need *n = mem_must(arena_alloc(&p->arena, sizeof *n));
    *n = *need;
    n->group = fleet_group_new(p->fleet, n->function);
    n->volumes = spec_has_volumes(spec) ? volumes_keep(&p->arena, spec) : nullptr;
    fleet_group_reach(n->group, real->reach);
    fleet_group_ask(p->fleet, n->group, spec, revision, nullptr);
    DL_APPEND(p->needs, n);
    return n;
}

struct plan_node *plan_node_add(struct pool_plan *p, const char *name,
                                const struct fleet_node *real, bool repaired)
{
    struct plan_node *node = mem_must(arena_alloc(&p->arena, sizeof *node));
    *node = (struct plan_node){.name = name, .pool = PLAN_NO_POOL};
    node->placed = fleet_node_add(p->fleet, name != nullptr ? name : "", node);
    fleet_node_copy(p->fleet, node->placed, real, repaired, &p->arena);
    node->vacant.cpu_millis = (int64_t)real->cpu_millis - (int64_t)real->use.cpu_millis;
    node->vacant.memory_bytes =
        resources_bytes(real->memory_bytes) - resources_bytes(real->use.memory_bytes);
    for (uint32_t k = 0; k < real->devices.count; k++) {
        node->vacant.gpu_millis += device_rest(&real->devices.all[k]);
    }
    for (size_t k = 0; k < real->volumes.count; k++) {
        node->caches = node->caches || real->volumes.all[k].directory == nullptr;
    }
    LL_PREPEND(p->nodes, node);
    return node;
}

bool plan_hold(struct pool_plan *p, struct plan_node *node, struct plan_need *n,
               const struct fleet_hold *real, enum plan_use use)
{
    /* Other work may have taken the CPU of an idle GPU instance. That work must move instead. */
    const struct shape *s = &n->group->ask.shape;
    if (use == PLAN_WORKS && s->gpus == 0 &&
        node->placed->use.cpu_millis + s->cpu_millis > node->placed->cpu_millis) {
        return false;
    }
    struct plan_item *i = item_new(
        p, (struct plan_item){.need = n, .use = use, .home = node, .devices = real->devices});
    node->used = node->used || use != PLAN_SURPLUS;
    n->has_surplus = n->has_surplus || use == PLAN_SURPLUS;
    n->has_others = n->has_others || use != PLAN_SURPLUS;
    if (use == PLAN_WARM || use == PLAN_SURPLUS) {
        LL_PREPEND(p->idle, i);
    } else {
        take(p, i, node, i->devices);
    }
    if (use == PLAN_RESTS) {
        LL_PREPEND2(n->resting, i, next_resting);
    }
    return true;
}

static uint64_t larger_milli(uint64_t milli, uint64_t part, uint64_t all)
{
    const uint64_t other = all == 0 ? 0 : (uint64_t)((double)part * 1000 / (double)all);
    return other > milli ? other : milli;
}

void plan_node_offer(struct pool_plan *p, struct plan_node *node, uint32_t pool)
{
    struct fleet_node *n = node->placed;
    uint64_t gpu_millis = 0;
    for (uint32_t k = 0; k < n->devices.count; k++) {
        gpu_millis += n->devices.all[k].use.millis;
    }
    node->load = larger_milli(0, gpu_millis, (uint64_t)n->devices.count * DEVICE_MILLIS);
    node->load = larger_milli(node->load, n->use.cpu_millis, n->cpu_millis);
    node->load = larger_milli(node->load, n->use.memory_bytes, n->memory_bytes);
    node->pool = pool;
    fleet_node_open(p->fleet, n, true);
    if (pool != PLAN_NO_POOL) {
        p->pools[pool].machines++;
    }
}

void plan_close(struct pool_plan *p)
{
    while (free_step(p)) {
    }
    fleet_free(p->fleet);
    arena_close(&p->arena);
    *p = (struct pool_plan){.pools_count = 0};
}
