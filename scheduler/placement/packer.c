#include "scheduler/placement/packer.h"

#include "scheduler/placement/gpu_fgd.h"
#include "scheduler/placement/gpu_room.h"

#include <math.h>
#include <string.h>

enum {
    GRADED_A_TICK_MAX = 256,
    ARRIVALS_A_GRADING = 8, /* while no node has grades from before the last refit */
    FGD_STEP_MILLIS = 40,   /* FGD as published gives whole points, which are this far apart */
    /* Best fit adds up what is left, a device as 16 cores, in hundredths of a node with 8. */
    BEST_FIT_CPU_MILLIS = 16,
    BEST_FIT_STEP_MILLIS = 160,
};

struct packer_node {
    struct vacancy vacancy;
    struct gpu_listing *listing; /* NULL while the nodes are few */
    struct gpu_room_node room;   /* as it is counted in the supply */
    struct fleet_node *node;
    struct packer_node *prev, *next; /* the one that waits longest for its grades first */
};

struct packer {
    const struct policy *policy;
    struct tags *tags;
    struct gpu_mix mix;
    struct gpu_room room;
    bool weighed; /* the weights of the room are up to date */
    struct gpu_lists lists;
    struct packer_node *nodes;
    size_t nodes_count;
    size_t outdated; /* so many nodes have grades from before the last refit */
};

/* What a policy makes of a node as it is, once for all shapes that it tries there. */
union baseline {
    float copies[GPU_MIX_COLUMNS_MAX];
    float fragments;
};

struct packer_trial {
    const struct packer *packer;
    const struct packer_node *node;
    union baseline baseline;
};

struct policy {
    void (*begin)(struct packer_trial *t);
    struct device_move (*move)(const struct packer_trial *t, const struct shape *s,
                               uint64_t options);
    uint32_t (*rank)(float cost);
    /* Any number: the caller cuts it. */
    int (*grade)(const struct packer_trial *t, const struct shape *s, float cost);
};

static uint32_t float_bits(float value)
{
    uint32_t bits;
    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static void room_begin(struct packer_trial *t)
{
    gpu_room_copies(&t->packer->room, &t->node->room, t->baseline.copies);
}

static struct device_move room_move(const struct packer_trial *t, const struct shape *s,
                                    uint64_t options)
{
    return gpu_room_move(&t->packer->room, &t->node->vacancy, t->baseline.copies, s, options);
}

/* Rounds to 11 of the 23 bits behind the point. */
static uint32_t room_rank(float cost)
{
    return (float_bits(cost) + (1U << 11)) >> 12;
}

/* Four grades for each doubling, from 1/64 of a device on. Costs rise as the room shrinks; times
 * the worth that is left they do not, so that grades of different ages can be compared. */
static int room_grade(const struct packer_trial *t, const struct shape *, float cost)
{
    const float devices = cost * fabsf((float)t->packer->room.worth);
    return (int)(float_bits(devices) >> 21) - (int)(float_bits(1.0F / 64) >> 21);
}

static void fgd_begin(struct packer_trial *t)
{
    t->baseline.fragments = gpu_fgd_fragments(&t->packer->mix, &t->node->vacancy);
}

static struct device_move fgd_move(const struct packer_trial *t, const struct shape *s,
                                   uint64_t options)
{
    return gpu_fgd_move(&t->packer->mix, &t->node->vacancy, t->baseline.fragments, s, options);
}

static uint32_t fgd_rank(float cost)
{
    const float above_zero = cost + (GPUS_MAX + 1) * DEVICE_MILLIS + (FGD_STEP_MILLIS - 0.5F);
    return (uint32_t)(above_zero / FGD_STEP_MILLIS);
}

/* Without GPUs a place costs nothing until the node's CPU is nearly gone, and never less. The
 * grades below that of no cost sort such nodes by the devices that the CPU is taken from. */
static int fgd_grade(const struct packer_trial *t, const struct shape *s, float cost)
{
    const int half = GPU_LISTS_GRADES / 2, steps = (int)fgd_rank(cost) - (int)fgd_rank(0);
    if (s->gpus > 0 || steps > 0) {
        return half + steps;
    }
    const int at_stake = (int)(4 * t->node->room.worth);
    return at_stake < half ? at_stake : half;
}

static void best_fit_begin(struct packer_trial *)
{
}

/* A share goes to the fullest device. */
static struct device_move best_fit_move(const struct packer_trial *t, const struct shape *s,
                                        uint64_t options)
{
    const struct vacancy *v = &t->node->vacancy;
    struct device_move move = {.devices = options};
    uint32_t all = 0, fullest = UINT32_MAX;
    for (uint32_t i = 0; i < v->devices->count; i++) {
        const uint32_t rest = device_rest(&v->devices->all[i]);
        all += rest;
        if (shape_shares(s) && (options >> i & 1) != 0 && rest < fullest) {
            fullest = rest;
            move.devices = UINT64_C(1) << i;
        }
    }
    move.cost = (float)(all - s->gpus * s->gpu_millis) +
                fabsf(v->cpu_millis - (float)s->cpu_millis) / BEST_FIT_CPU_MILLIS;
    return move;
}

static uint32_t best_fit_rank(float cost)
{
    const float steps = cost / BEST_FIT_STEP_MILLIS;
    return steps < UINT16_MAX ? (uint32_t)steps : UINT16_MAX;
}

/* The upper half of the grades is four times as coarse. */
static int best_fit_grade(const struct packer_trial *, const struct shape *, float cost)
{
    const int steps = (int)best_fit_rank(cost), half = GPU_LISTS_GRADES / 2;
    return steps < half ? steps : half + (steps - half) / 4;
}

static const struct policy policies[] = {
    [FLEET_POLICY_ROOM] = {room_begin, room_move, room_rank, room_grade},
    [FLEET_POLICY_FGD] = {fgd_begin, fgd_move, fgd_rank, fgd_grade},
    [FLEET_POLICY_BEST_FIT] = {best_fit_begin, best_fit_move, best_fit_rank, best_fit_grade},
};

struct packer *packer_new(struct tags *tags, enum fleet_policy policy)
{
    struct packer *p = mem_must(mem_zalloc(1, sizeof *p));
    p->tags = tags;
    p->policy = &policies[policy];
    p->room.mix = &p->mix;
    return p;
}

void packer_free(struct packer *p)
{
    if (p != nullptr) {
        CHECK(p->nodes == nullptr);
        gpu_mix_close(&p->mix, p->tags);
        mem_free(p);
    }
}

bool packer_prepare(struct packer *p)
{
    if (!p->weighed) {
        gpu_room_reweigh(&p->room);
        p->weighed = true;
    }
    return p->mix.columns_count > 0;
}

static uint8_t grade_of(const struct packer_trial *t, const struct shape *s)
{
    const struct vacancy *v = &t->node->vacancy;
    if ((float)s->cpu_millis > v->cpu_millis || (float)s->memory_bytes > v->memory_bytes) {
        return GPU_LISTS_NO_GRADE;
    }
    const uint64_t options = devices_options(v->devices, nullptr, s);
    if (options == 0 && s->gpus > 0) {
        return GPU_LISTS_NO_GRADE;
    }
    const struct policy *policy = t->packer->policy;
    const int grade = policy->grade(t, s, policy->move(t, s, options).cost);
    return (uint8_t)(grade < 0 ? 0 : grade < GPU_LISTS_GRADES ? grade : GPU_LISTS_GRADES - 1);
}

static void grade(struct packer *p, struct packer_node *n)
{
    if ((n->listing == nullptr && p->nodes_count <= PACKER_UNLISTED_MAX) || !packer_prepare(p)) {
        return;
    }
    if (n->listing == nullptr) {
        n->listing = gpu_lists_add(&p->lists, n->node, n->vacancy.devices);
    }
    struct packer_trial t;
    t.packer = p;
    t.node = n;
    p->policy->begin(&t);
    for (size_t i = 0; i < p->mix.samples_count; i++) {
        gpu_lists_grade(n->listing, i, grade_of(&t, &p->mix.samples[i]));
    }
}

static void grade_in_turn(struct packer *p, size_t count)
{
    for (size_t i = 0; i < count && p->nodes != nullptr; i++) {
        struct packer_node *n = p->nodes;
        DL_DELETE(p->nodes, n);
        DL_APPEND(p->nodes, n);
        grade(p, n);
        p->outdated -= p->outdated > 0;
    }
}

void packer_tick(struct packer *p)
{
    grade_in_turn(p, p->outdated < GRADED_A_TICK_MAX ? p->outdated : GRADED_A_TICK_MAX);
}

void packer_policy_set(struct packer *p, enum fleet_policy policy)
{
    if (p->policy != &policies[policy]) {
        p->policy = &policies[policy];
        grade_in_turn(p, p->nodes_count);
    }
}

static void supply_add(struct packer *p, struct packer_node *n)
{
    gpu_room_node_init(&n->room, &p->room, &n->vacancy);
    gpu_room_count(&p->room, &n->room, true);
    p->weighed = false;
}

struct packer_node *packer_add(struct packer *p, struct fleet_node *node, const struct vacancy *v)
{
    struct packer_node *n = mem_must(mem_zalloc(1, sizeof *n));
    n->node = node;
    n->vacancy = *v;
    DL_APPEND(p->nodes, n);
    if (++p->nodes_count == PACKER_UNLISTED_MAX + 1) {
        p->outdated = p->nodes_count;
    }
    supply_add(p, n);
    grade(p, n);
    return n;
}

void packer_update(struct packer *p, struct packer_node *n, const struct vacancy *v)
{
    gpu_room_count(&p->room, &n->room, false);
    n->vacancy = *v;
    supply_add(p, n);
    grade(p, n);
}

void packer_remove(struct packer *p, struct packer_node *n)
{
    gpu_room_count(&p->room, &n->room, false);
    p->weighed = false;
    if (n->listing != nullptr) {
        gpu_lists_remove(&p->lists, n->listing);
    }
    DL_DELETE(p->nodes, n);
    p->nodes_count--;
    mem_free(n);
}

static void refit(struct packer *p)
{
    const bool first = p->mix.columns_count == 0;
    gpu_mix_refit(&p->mix, p->tags);
    gpu_room_adopt(&p->room, &p->mix);
    for (struct packer_node *n = p->nodes; n != nullptr; n = n->next) {
        supply_add(p, n);
    }
    p->weighed = false;
    p->outdated = p->nodes_count;
    if (first) {
        grade_in_turn(p, p->nodes_count);
    }
}

void packer_note_arrival(struct packer *p, const struct shape *s)
{
    if (gpu_mix_note(&p->mix, p->tags, s)) {
        refit(p);
    }
    grade_in_turn(p, p->outdated > 0 || p->mix.arrivals % ARRIVALS_A_GRADING == 0);
}

void packer_note_outcome(struct packer *p, const struct shape *s, bool placed)
{
    gpu_room_note_arrival(&p->room, s, placed);
    p->weighed &= placed;
}

void packer_note_departure(struct packer *p)
{
    gpu_room_note_departure(&p->room);
}

uint32_t packer_cost(const struct packer *p, const struct packer_node *n, const struct shape *s,
                     uint64_t options, uint64_t *devices)
{
    struct packer_trial t;
    t.packer = p;
    t.node = n;
    p->policy->begin(&t);
    const struct device_move move = p->policy->move(&t, s, options);
    *devices = move.devices;
    return p->policy->rank(move.cost);
}

void packer_walk(const struct packer *p, const struct shape *s, struct gpu_lists_walk walk)
{
    walk.sample = gpu_mix_sample_for(&p->mix, s);
    gpu_lists_walk(&p->lists, &walk);
}

static bool is_near(double kept, double found)
{
    return fabs(kept - found) <= 1e-3 * (1 + found);
}

size_t packer_check(const struct packer *p)
{
    struct gpu_room again = p->room;
    size_t count = 0, listed = 0;
    memset(again.supply, 0, sizeof again.supply);
    again.worth = 0;
    for (const struct packer_node *n = p->nodes; n != nullptr; n = n->next) {
        struct gpu_room_node room;
        gpu_room_node_init(&room, &again, &n->vacancy);
        gpu_room_count(&again, &room, true);
        count++;
        listed += n->listing != nullptr;
    }
    CHECK(is_near(p->room.worth, again.worth));
    for (size_t m = 0; m < p->mix.columns_count; m++) {
        CHECK(is_near(p->room.supply[m], again.supply[m]));
    }
    CHECK(count == p->nodes_count && listed == gpu_lists_check(&p->lists));
    return count;
}
