/* Finds the best node without looking at all.
 *
 * A tag that matters to the group is in the trees' summaries as a mark, or else its nodes are
 * looked at one by one first; the trees then answer for the nodes without it. The search of a tree
 * is exact, with one exception: a summary does not bound the packer's cost, so of the nodes with
 * GPUs in the best tier only a few are weighed, taken from the packer's lists where these have
 * any. */
#include "scheduler/placement/fleet_rank.h"

enum {
    WEIGHED_MAX = 12,
    VISITS_MAX = 4 * WEIGHED_MAX, /* to nodes of a list, which may not fit */
    SPREAD_VALUES_MAX = 16,       /* of a label, for which each value gets a bound */
};

/* More than the doubles of a summary can be off by, in millionths. */
static const double ROUNDING = 1e-6;

struct fleet_search {
    struct fleet *fleet;
    struct contest *contest;
    const struct group_ask *ask;
    uint64_t floor;  /* no node that fits has a lower tier */
    uint64_t needed; /* marks */
    uint64_t kinds;  /* of devices that suit; 0 without GPUs */
    uint64_t snapshot, image;
    uint64_t caches[VOLUMES_MAX]; /* their marks, or 0 */
    size_t caches_count;
    uint64_t untaken; /* the mark of the nodes without an instance, where it spreads over them */
    double cpu_millis, memory_bytes;
    bool by_values; /* the crowds are known by these marks: */
    size_t values_count;
    struct {
        uint64_t mark;
        uint32_t crowd;
    } values[SPREAD_VALUES_MAX];
    bool weighs;        /* the tree is that with GPUs, and places there have costs */
    size_t weighed_max; /* in the best tier */
    size_t visits;
};

static void enter_carriers(struct fleet_search *s, const struct tag *tag)
{
    for (size_t i = 0; i < tag->carriers_count; i++) {
        contest_enter(s->contest, fleet_carrier(tag, i));
    }
}

/* The mark of a tag that makes a node better; 0 when all its nodes have been entered instead. */
static uint64_t mark_or_enter(struct fleet_search *s, struct tag *tag)
{
    if (tag == nullptr || fleet_index_mark(s->fleet, tag)) {
        return tag == nullptr ? 0 : tag->mark;
    }
    enter_carriers(s, tag);
    return 0;
}

static void require_tag(struct fleet_search *s, struct tag *tag, const struct tag **rarest)
{
    if (fleet_index_mark(s->fleet, tag)) {
        s->needed |= tag->mark;
    } else if (*rarest == nullptr || tag->carriers_count < (*rarest)->carriers_count) {
        *rarest = tag;
    }
}

/* Returns the rarest required label or directory that has no mark; NULL when all have one. */
static const struct tag *require(struct fleet_search *s)
{
    const struct tag *rarest = nullptr;
    for (size_t i = 0; i < s->ask->require.count; i++) {
        require_tag(s, s->ask->require.all[i], &rarest);
    }
    for (size_t i = 0; s->ask->volumes != nullptr && i < s->ask->volumes->count; i++) {
        if (s->ask->volumes->all[i].bytes == 0) {
            require_tag(s, s->ask->volumes->all[i].tag, &rarest);
        }
    }
    return rarest;
}

static void wishes_prepare(struct fleet_search *s)
{
    const struct group_ask *a = s->ask;
    for (size_t i = 0; i < a->prefer.count; i++) {
        (void)mark_or_enter(s, a->prefer.all[i]);
    }
    s->by_values = a->spread_key != nullptr && a->spread_key->values_count <= SPREAD_VALUES_MAX;
    for (struct tag *v = s->by_values ? a->spread_key->values : nullptr; v != nullptr;
         v = v->next) {
        s->values[s->values_count].mark = mark_or_enter(s, v);
        s->values[s->values_count++].crowd = fleet_group_crowd_of(s->contest->group, v->id);
    }
    if (a->spread_nodes && fleet_index_mark(s->fleet, s->contest->group->taken)) {
        s->untaken = s->contest->group->taken->mark;
    }
    for (size_t i = 0; a->volumes != nullptr && i < a->volumes->count; i++) {
        if (a->volumes->all[i].bytes > 0) {
            s->caches[s->caches_count++] = mark_or_enter(s, a->volumes->all[i].tag);
        }
    }
    s->snapshot = mark_or_enter(s, a->snapshot);
    s->image = mark_or_enter(s, a->image);
}

static bool may_fit(const struct fleet_search *s, const struct node_offer *o)
{
    const struct shape *shape = &s->ask->shape;
    if (o->cpu_millis < shape->cpu_millis || o->memory_bytes < shape->memory_bytes ||
        (s->needed & ~o->marks) != 0 || o->reads < s->ask->version) {
        return false;
    }
    return shape->gpus == 0 || ((o->kinds & s->kinds) != 0 && o->gap_millis >= shape->gpu_millis &&
                                (shape_shares(shape) || o->idle >= shape->gpus));
}

static uint64_t tier_bound(const struct fleet_search *s, uint64_t marks)
{
    size_t missed = 0;
    uint32_t crowd = s->by_values ? UINT32_MAX : (s->untaken & ~marks) != 0;
    for (size_t i = 0; i < s->ask->prefer.count; i++) {
        missed += (marks & s->ask->prefer.all[i]->mark) == 0;
    }
    for (size_t i = 0; i < s->values_count; i++) {
        if ((marks & s->values[i].mark) != 0 && s->values[i].crowd < crowd) {
            crowd = s->values[i].crowd;
        }
    }
    uint32_t caches_missed = 0;
    for (size_t i = 0; i < s->caches_count; i++) {
        caches_missed += (marks & s->caches[i]) == 0;
    }
    const uint64_t tier = tier_of(missed, crowd, caches_missed);
    return tier > s->floor ? tier : s->floor;
}

static uint64_t whole_part(double share)
{
    return share < 0 ? 0 : (uint64_t)(int64_t)(share + ROUNDING);
}

/* A node's two shares are rounded down each. The bound on their sum is the tighter one for unlike
 * nodes, the sum of their bounds is exact for like ones. */
static uint64_t free_shares_bound(const struct fleet_search *s, const struct node_offer *o)
{
    const double cpu = s->cpu_millis * o->cpu_unit, memory = s->memory_bytes * o->memory_unit;
    const uint64_t apart = whole_part(o->cpu_share - cpu) + whole_part(o->memory_share - memory);
    const uint64_t together = whole_part(o->both_shares - cpu - memory);
    return apart < together ? apart : together;
}

/* No node of the offer that is yet to be entered has a better rank. False: none of them fits. */
static bool bound(const struct fleet_search *s, const struct node_offer *o, struct fleet_rank *out)
{
    if (!may_fit(s, o)) {
        return false;
    }
    *out = (struct fleet_rank){.tier = tier_bound(s, o->marks), .name = &o->name};
    if (s->weighs) {
        out->packing = packing_of(COST_WITH_GPUS, 0, true);
        return true;
    }
    out->packing =
        packing_of(o->devices > 0 ? COST_WITH_GPUS : 0, o->devices, (o->marks & s->snapshot) != 0);
    out->load = load_of(free_shares_bound(s, o), (o->marks & s->image) != 0);
    return true;
}

static bool may_win(const struct fleet_search *s, const struct fleet_rank *rank)
{
    const struct contest *c = s->contest;
    if (c->winner == nullptr) {
        return true;
    }
    if (s->weighs && c->weighed >= s->weighed_max && c->rank.avoided_until_us == 0) {
        return rank->tier < c->rank.tier;
    }
    return rank_beats(rank, &c->rank);
}

/* Whether a later part of the branch is searched before an earlier one. Where places have costs the
 * bounds say little, and the tree's order leads to the nodes with the fewest idle devices. Where
 * the branch begins with equal nodes, their order is that of the names, and a smaller name further
 * on is most likely that of a fuller node. */
static bool overtakes(const struct fleet_search *s, const struct node_branch *b,
                      const struct fleet_rank *later, const struct fleet_rank *earlier)
{
    if (s->weighs) {
        return later->tier < earlier->tier;
    }
    struct fleet_rank rank = *later;
    if (b->own.both_shares == b->all.both_shares) {
        rank.name = earlier->name;
    }
    return rank_beats(&rank, earlier);
}

/* Takes the two sides and the branch's own node, the most promising first. */
static void descend(struct fleet_search *s, struct node_branch *b)
{
    struct node_branch *parts[] = {b->sides[0], b, b->sides[1]};
    struct fleet_rank ranks[3];
    size_t order[3], count = 0;
    node_branch_prefetch(b);
    s->contest->looks++;
    for (size_t i = 0; i < 3; i++) {
        if (parts[i] == nullptr || !bound(s, i == 1 ? &b->own : &parts[i]->all, &ranks[i])) {
            continue;
        }
        size_t at = count++;
        for (; at > 0 && overtakes(s, b, &ranks[i], &ranks[order[at - 1]]); at--) {
            order[at] = order[at - 1];
        }
        order[at] = i;
    }
    for (size_t k = 0; k < count; k++) {
        if (!may_win(s, &ranks[order[k]])) {
            continue;
        }
        if (order[k] == 1) {
            contest_enter(s->contest, fleet_node_of(b));
        } else {
            descend(s, parts[order[k]]);
        }
    }
}

static bool is_promising(const struct fleet_search *s, const struct node_tree *t)
{
    struct fleet_rank rank;
    return t->root != nullptr && bound(s, &t->root->all, &rank) && may_win(s, &rank);
}

/* Searches the tree with the best bound, then the best of the others, as long as one may win. */
static void plain_search(struct fleet_search *s)
{
    struct node_branch *roots[FLEET_PLAIN_TREES];
    struct fleet_rank ranks[FLEET_PLAIN_TREES];
    size_t count = 0;
    for (size_t i = 0; i < FLEET_PLAIN_TREES; i++) {
        roots[count] = s->fleet->plain[i].root;
        count += roots[count] != nullptr && bound(s, &roots[count]->all, &ranks[count]);
    }
    while (count > 0) {
        size_t best = 0;
        for (size_t i = 1; i < count; i++) {
            best = rank_beats(&ranks[i], &ranks[best]) ? i : best;
        }
        if (!may_win(s, &ranks[best])) {
            return;
        }
        descend(s, roots[best]);
        roots[best] = roots[--count];
        ranks[best] = ranks[count];
    }
}

static bool visit(void *context, struct fleet_node *n)
{
    struct fleet_search *s = context;
    contest_enter(s->contest, n);
    return ++s->visits < VISITS_MAX && s->contest->weighed < WEIGHED_MAX;
}

static void visits_begin(struct fleet_search *s)
{
    s->visits = 0;
    s->contest->weighed = 0;
}

/* Begins at another of the tag's nodes each time. */
static void visit_carriers(struct fleet_search *s, const struct tag *tag)
{
    const size_t count = tag == nullptr ? 0 : tag->carriers_count;
    bool more = true;
    visits_begin(s);
    for (size_t i = 0; i < count && more; i++) {
        more = visit(s, fleet_carrier(tag, (s->fleet->decisions * WEIGHED_MAX + i) % count));
    }
}

/* Enters the likely nodes. Once one of them is in the best tier, the tree need not add any.
 * FGD is the exception: it finds many places equal, and does better with the fullest nodes too. */
static void visit_candidates(struct fleet_search *s)
{
    const struct fleet_group *g = s->contest->group;
    const struct shape demand = fleet_group_demand(g);
    if (fleet_group_shares_equally(g)) {
        visit_carriers(s, g->opened);
    }
    if (s->snapshot != 0) {
        visit_carriers(s, s->ask->snapshot);
    }
    visits_begin(s);
    packer_walk(s->contest->packer, &demand,
                (struct gpu_lists_walk){.kinds = s->kinds,
                                        .shared = shape_shares(&s->ask->shape),
                                        .visit = visit,
                                        .context = s});
    const bool enough = s->contest->weighed > 0 && s->fleet->policy != FLEET_POLICY_FGD;
    s->contest->weighed = enough ? WEIGHED_MAX : 0;
    s->weighed_max = WEIGHED_MAX;
}

void fleet_search(struct fleet *f, struct fleet_group *g, struct contest *c)
{
    const struct shape *shape = &g->ask.shape;
    struct fleet_search s = {.fleet = f,
                             .contest = c,
                             .ask = &g->ask,
                             .floor = g->floor,
                             .needed = g->ask.able | (shape_shares(shape) ? ABLE_SHARES : 0),
                             .kinds = shape->gpus > 0 ? device_kinds_suiting(&f->kinds, shape) : 0,
                             .cpu_millis = shape->cpu_millis,
                             .memory_bytes = (double)shape->memory_bytes,
                             .weighed_max = SIZE_MAX};
    f->decisions++;
    const struct tag *rare = require(&s);
    if (rare != nullptr) {
        enter_carriers(&s, rare);
        return;
    }
    wishes_prepare(&s);
    plain_search(&s);
    s.weighs = c->packer != nullptr || shape->gpus > 0;
    if (c->packer == nullptr && s.weighs) { /* The tree's order stands in for the packer's lists. */
        visit_carriers(&s, g->opened);
        s.weighed_max = WEIGHED_MAX;
    } else if (s.weighs && f->with_gpus.count > PACKER_UNLISTED_MAX &&
               is_promising(&s, &f->with_gpus)) {
        visit_candidates(&s);
    }
    if (is_promising(&s, &f->with_gpus)) {
        descend(&s, f->with_gpus.root);
    }
}
