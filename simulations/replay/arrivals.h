/* When a function's invocations arrive, and how long they run. Each stream has its own random
 * numbers, so it depends on the seed and the function's name, and never on the scheduler.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_ARRIVALS_H
#define SIMULATIONS_REPLAY_ARRIVALS_H

#include "simulations/replay/workload.h"

enum arrivals_kind {
    ARRIVALS_CALLS,
    ARRIVALS_SPAWNS,
    ARRIVALS_BURSTS,
    ARRIVALS_MINUTES,
    ARRIVALS_TRACED,
    ARRIVALS_LENGTHS, /* has no times: a backlog or a schedule decides them */
    ARRIVALS_KINDS
};

struct arrivals {
    const struct workload_function *function;
    enum arrivals_kind kind;
    uint64_t random;
    double end_s;
    double at;     /* seconds of open time; for minutes, the fraction of the current minute */
    double phase;  /* of a timer, as a fraction of the time between its calls */
    size_t next;   /* the next burst, minute or traced call */
    uint32_t left; /* in the current burst or minute */
};

struct arrival {
    int64_t at_us, length_us;
};

void arrivals_init(struct arrivals *a, const struct workload_function *f, enum arrivals_kind kind,
                   uint64_t seed, double seconds);
/* Returns the next arrival, which is not earlier than the last. False: the stream has ended. */
bool arrivals_next(struct arrivals *a, struct arrival *out);
int64_t arrivals_length_us(struct arrivals *a);
/* Returns a number between 0 and 1, both excluded. */
double arrivals_uniform(struct arrivals *a);
/* Whether from=, to=, period= and on= let work arrive at that second. */
bool arrivals_open(const struct function_keys *k, double at_s);

/* SplitMix64. */
uint64_t arrivals_random(uint64_t *state);

#endif
