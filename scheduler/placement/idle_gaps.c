#include "scheduler/placement/idle_gaps.h"

enum { BINS_AN_OCTAVE = 4 };

static const uint64_t first_octave_us[BINS_AN_OCTAVE] = {100000, 118921, 141421, 168179};

static_assert((IDLE_GAPS_MAX + 1) * IDLE_GAPS_WEIGHT <= UINT16_MAX, "the total fits");

uint64_t idle_gaps_edge_us(uint32_t bin)
{
    return bin == 0 ? 0 : first_octave_us[(bin - 1) % BINS_AN_OCTAVE] << (bin - 1) / BINS_AN_OCTAVE;
}

uint32_t idle_gaps_bin(uint64_t gap_us)
{
    if (gap_us < first_octave_us[0]) {
        return 0;
    }
    if (gap_us >= idle_gaps_edge_us(IDLE_GAPS_BINS)) {
        return IDLE_GAPS_BINS;
    }
    const uint32_t octave = 63 - (uint32_t)__builtin_clzll(gap_us / first_octave_us[0]);
    uint32_t bin = 1 + octave * BINS_AN_OCTAVE;
    while (gap_us >= idle_gaps_edge_us(bin + 1)) {
        bin++;
    }
    return bin;
}

void idle_gaps_add(struct idle_gaps *g, uint64_t gap_us)
{
    g->weights[idle_gaps_bin(gap_us)] += IDLE_GAPS_WEIGHT;
    g->total += IDLE_GAPS_WEIGHT;
    if (g->total <= IDLE_GAPS_MAX * IDLE_GAPS_WEIGHT) {
        return;
    }
    g->total = 0;
    for (uint32_t bin = 0; bin <= IDLE_GAPS_BINS; bin++) {
        g->weights[bin] /= 2;
        g->total += g->weights[bin];
    }
}

static uint32_t count_of(uint32_t weight)
{
    return (weight + IDLE_GAPS_WEIGHT / 2) / IDLE_GAPS_WEIGHT;
}

uint32_t idle_gaps_count(const struct idle_gaps *g, uint64_t from_us, uint64_t to_us)
{
    const uint32_t end = to_us == UINT64_MAX ? IDLE_GAPS_BINS + 1 : idle_gaps_bin(to_us);
    uint32_t weight = 0;
    for (uint32_t bin = idle_gaps_bin(from_us); bin < end; bin++) {
        weight += g->weights[bin];
    }
    return count_of(weight);
}

uint32_t idle_gaps_total(const struct idle_gaps *g)
{
    return count_of(g->total);
}
