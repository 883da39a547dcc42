#include "scheduler/core/base/effort.h"

bool effort_allows(const struct effort *e, bool can_wait)
{
    return e->debt < (can_wait ? EFFORT_DEBT_MAX / 2 : EFFORT_DEBT_MAX);
}

void effort_spend(struct effort *e, uint64_t steps)
{
    e->debt += steps > EFFORT_STEPS_FREE ? steps : 0;
}

void effort_refill(struct effort *e, uint64_t us)
{
    uint64_t steps = us / 1000 * EFFORT_STEPS_A_MS;
    e->debt -= steps < e->debt ? steps : e->debt;
}
