/* A histogram of a function's gaps: the times from the end of all its work to its next invocation.
 * The first bin ends at 0.1 s, and each further bin is a quarter of an octave wide, up to a day.
 * Old gaps fade.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_IDLE_GAPS_H
#define SCHEDULER_PLACEMENT_IDLE_GAPS_H

#include <stdint.h>

enum {
    IDLE_GAPS_BINS = 80,
    IDLE_GAPS_MAX = 250,    /* with more gaps, all weights are halved */
    IDLE_GAPS_WEIGHT = 256, /* of a new gap */
};

/* All zeros: no gaps. */
struct idle_gaps {
    uint16_t weights[IDLE_GAPS_BINS + 1]; /* the last is of the gaps that are longer than any bin */
    uint16_t total;
};

void idle_gaps_add(struct idle_gaps *g, uint64_t gap_us);
/* How many gaps, rounded, were at least from_us and less than to_us long. Both bounds are rounded
 * down to the edge of a bin. */
uint32_t idle_gaps_count(const struct idle_gaps *g, uint64_t from_us, uint64_t to_us);
uint32_t idle_gaps_total(const struct idle_gaps *g);

/* IDLE_GAPS_BINS for a gap that is longer than any bin. */
uint32_t idle_gaps_bin(uint64_t gap_us);
/* Where a bin begins; bin is at most IDLE_GAPS_BINS. */
uint64_t idle_gaps_edge_us(uint32_t bin);

#endif
