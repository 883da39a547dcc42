/* Estimates of how long a function's starts and attempts take, from those that have ended. Recent
 * samples weigh more.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_RUN_TIMES_H
#define SCHEDULER_PLACEMENT_RUN_TIMES_H

#include <stdint.h>

/* All zeros: nothing is known. */
struct run_times {
    int64_t start_us;
    double count, sum, squares; /* of the durations of attempts, in microseconds */
};

/* Inline, because each call passes here. */
static inline void run_times_note_attempt(struct run_times *t, int64_t took_us)
{
    const double decay = 0.99, took = (double)took_us;
    t->count = t->count * decay + 1;
    t->sum = t->sum * decay + took;
    t->squares = t->squares * decay + took * took;
}

void run_times_note_start(struct run_times *t, int64_t took_us);
/* The mean duration of an attempt; 0: none has ended. */
int64_t run_times_mean_us(const struct run_times *t);
/* The expected remaining time of an attempt of that age; at least 1. */
int64_t run_times_remaining_us(const struct run_times *t, int64_t age_us);
/* Whether an attempt that begins after delay_us very likely ends within window_us from now. False
 * until an attempt has ended. */
bool run_times_fit(const struct run_times *t, int64_t delay_us, int64_t window_us);

#endif
