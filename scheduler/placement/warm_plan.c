#include "scheduler/placement/warm_plan.h"

#include <stddef.h>
#include <string.h>

constexpr double CPU_SECOND_COST = 9.0;
constexpr double MEMORY_BYTES_MIN = 1048576.0;
/* The prior, which weighs as much as one gap: a gap that has lasted for t ends before 4t with even
 * odds. That is a chance of 1 - 2^(-1/8) for each bin. */
constexpr double PRIOR_CHANCE = 0.082996;
constexpr double PRIOR_CHANCE_FIRST_BIN = 0.3;

struct costs {
    double hold;   /* of each second */
    double miss;   /* of an invocation that finds no tier */
    double remake; /* of making the tier while nobody waits */
};

static double waiting_cost(const char *warm)
{
    if (warm != nullptr && strcmp(warm, "low") == 0) {
        return 50;
    }
    return warm != nullptr && strcmp(warm, "high") == 0 ? 1000 : 200;
}

/* A start is assumed to keep one CPU busy. A follower waits for half of the start on average. */
static struct costs costs_of(const struct warm_tier *t)
{
    const double start_s = (double)t->start_us / 1e6, bytes = (double)t->memory_bytes;
    const double gib = (bytes > MEMORY_BYTES_MIN ? bytes : MEMORY_BYTES_MIN) / (1 << 30);
    const double waiting = waiting_cost(t->warm) * (1 + t->followers / 2.0);
    return (struct costs){.hold = gib,
                          .miss = (waiting + CPU_SECOND_COST) * start_s,
                          .remake = (CPU_SECOND_COST + gib) * start_s};
}

static double lesser(double a, double b)
{
    return a < b ? a : b;
}

static uint64_t microseconds(double seconds)
{
    return (uint64_t)lesser(seconds * 1e6, (double)idle_gaps_edge_us(IDLE_GAPS_BINS));
}

uint64_t warm_tier_worth_us(const struct warm_tier *t)
{
    const struct costs cost = costs_of(t);
    return microseconds(cost.miss / cost.hold);
}

uint64_t warm_tier_break_even_us(const struct warm_tier *t)
{
    const struct costs cost = costs_of(t);
    return microseconds(cost.remake / cost.hold);
}

uint64_t warm_tier_keep_us(const struct warm_tier *t, const struct idle_gaps *g)
{
    struct warm_plan p;
    warm_plan_make(&p, t, g);
    return warm_plan_drop_us(&p, 0);
}

/* Goes from the last bin to the first. `with` and `without` are the expected costs of the rest of a
 * gap that reaches the bin, if the tier is and is not held during the bin. */
void warm_plan_make(struct warm_plan *p, const struct warm_tier *t, const struct idle_gaps *g)
{
    const struct costs cost = costs_of(t);
    double with = 0, without = 0, reached = g->weights[IDLE_GAPS_BINS];
    for (uint32_t bin = IDLE_GAPS_BINS; bin-- > 0;) {
        const double width_s = (double)(idle_gaps_edge_us(bin + 1) - idle_gaps_edge_us(bin)) / 1e6;
        const double prior = bin == 0 ? PRIOR_CHANCE_FIRST_BIN : PRIOR_CHANCE;
        reached += g->weights[bin];
        const double ends =
            (g->weights[bin] + IDLE_GAPS_WEIGHT * prior) / (reached + IDLE_GAPS_WEIGHT);
        const double later_with = lesser(with, without);
        const double later_without = t->prewarms ? lesser(without, cost.remake + with) : without;
        with = cost.hold * width_s * (1 - ends / 2) + (1 - ends) * later_with;
        without = ends * cost.miss + (1 - ends) * later_without;
        p->keep[bin] = with < without;
        p->prewarm[bin] = t->prewarms && cost.remake + with < without;
    }
}

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

uint64_t warm_plan_drop_us(const struct warm_plan *p, uint64_t age_us)
{
    uint32_t bin = idle_gaps_bin(age_us);
    while (bin < IDLE_GAPS_BINS && p->keep[bin]) {
        bin++;
    }
    return later(age_us, idle_gaps_edge_us(bin));
}

uint64_t warm_plan_prewarm_us(const struct warm_plan *p, uint64_t age_us)
{
    for (uint32_t bin = idle_gaps_bin(age_us); bin < IDLE_GAPS_BINS; bin++) {
        if (p->prewarm[bin]) {
            return later(age_us, idle_gaps_edge_us(bin));
        }
    }
    return UINT64_MAX;
}
