#include "simulations/replay/round_checks.h"

static bool skipping;

void round_checks_tick_unchecked(struct core *c, struct core_time now)
{
    skipping = true;
    core_tick(c, now);
    skipping = false;
}

#ifdef SKEP_CHECK_SLOW
void round_checks_real(const struct core *c) __asm__("__real_core_check");
void round_checks_wrapped(const struct core *c) __asm__("__wrap_core_check");

void round_checks_wrapped(const struct core *c)
{
    if (!skipping) {
        round_checks_real(c);
    }
}
#endif
