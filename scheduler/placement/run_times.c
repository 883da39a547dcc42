#include "scheduler/placement/run_times.h"

void run_times_note_start(struct run_times *t, int64_t took_us)
{
    t->start_us = t->start_us == 0 ? took_us : (3 * t->start_us + took_us) / 4;
}

int64_t run_times_mean_us(const struct run_times *t)
{
    return t->count > 0 ? (int64_t)(t->sum / t->count) : 0;
}

/* Durations have long tails: an attempt that has outlived the mean is likely to run much longer. */
int64_t run_times_remaining_us(const struct run_times *t, int64_t age_us)
{
    const int64_t by_mean = run_times_mean_us(t) - age_us, by_age = age_us / 2 + 1;
    return by_mean > by_age ? by_mean : by_age;
}

/* Uses the length-biased mean, which is the duration of the attempt that runs at a random moment,
 * with a safety factor of two. */
bool run_times_fit(const struct run_times *t, int64_t delay_us, int64_t window_us)
{
    return t->sum > 0 && 2 * (t->squares / t->sum + (double)delay_us) < (double)window_us;
}
