#include "simulations/replay/arrivals.h"

#include <math.h>
#include <string.h>

/* A spawn in the last tenth of a run might not finish, and would count against want=. */
constexpr double SPAWNS_END = 0.9;
constexpr double BURST_S = 0.1;
constexpr double TRACED_LENGTH_MS_MIN = 0.5;

uint64_t arrivals_random(uint64_t *state)
{
    uint64_t z = *state += UINT64_C(0x9e3779b97f4a7c15);
    z = (z ^ z >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ z >> 27) * UINT64_C(0x94d049bb133111eb);
    return z ^ z >> 31;
}

double arrivals_uniform(struct arrivals *a)
{
    return ((double)(arrivals_random(&a->random) >> 12) + 0.5) * 0x1p-52;
}

void arrivals_init(struct arrivals *a, const struct workload_function *f, enum arrivals_kind kind,
                   uint64_t seed, double seconds)
{
    uint64_t mixed = arrivals_random(&seed) + (uint64_t)kind;
    *a = (struct arrivals){
        .function = f,
        .kind = kind,
        .random = hash_fnv1a(arrivals_random(&mixed), f->name.text, strlen(f->name.text)),
        .end_s = fmin(f->keys.to, kind == ARRIVALS_SPAWNS ? seconds * SPAWNS_END : seconds)};
    a->phase = arrivals_uniform(a);
}

bool arrivals_open(const struct function_keys *k, double at_s)
{
    return at_s >= k->from && at_s < k->to && fmod(at_s, k->period) < k->on;
}

/* Interpolates geometrically between the percentiles of a trace. */
static double percentile_ms(const double ms[WORKLOAD_PERCENTILES], double fraction)
{
    static const double at[WORKLOAD_PERCENTILES] = {0, 0.01, 0.25, 0.5, 0.75, 0.99, 1};
    size_t above = 1;
    while (at[above] < fraction) {
        above++;
    }
    double low = fmax(ms[above - 1], TRACED_LENGTH_MS_MIN), high = fmax(ms[above], low);
    return low * pow(high / low, (fraction - at[above - 1]) / (at[above] - at[above - 1]));
}

int64_t arrivals_length_us(struct arrivals *a)
{
    const struct workload_function *f = a->function;
    double first = arrivals_uniform(a), ms;
    if (f->has_percentiles) {
        ms = percentile_ms(f->percentiles_ms, first);
    } else {
        double normal = sqrt(-2 * log(first)) * cos(2 * M_PI * arrivals_uniform(a));
        ms = f->keys.ms * exp(f->keys.sigma * normal);
    }
    return (int64_t)(1000 * fmin(ms, WORKLOAD_LENGTH_MS_MAX));
}

/* A Poisson process whose clock runs only during the first on= seconds of each period. */
static double poisson_next(struct arrivals *a, double rate)
{
    const struct function_keys *k = &a->function->keys;
    if (rate == 0) {
        return INFINITY;
    }
    double on = fmin(k->on, k->period);
    double before = floor(k->from / k->period) * on + fmin(fmod(k->from, k->period), on);
    a->at -= log(arrivals_uniform(a)) / rate;
    return floor((before + a->at) / on) * k->period + fmod(before + a->at, on);
}

/* Draws the earliest of the arrivals that are left, which are uniform over the rest of a span. */
static double fraction_next(struct arrivals *a)
{
    a->at = 1 - (1 - a->at) * pow(arrivals_uniform(a), 1.0 / a->left--);
    return a->at;
}

static double burst_next(struct arrivals *a)
{
    const struct function_keys *k = &a->function->keys;
    if (k->burst == 0) {
        return INFINITY;
    }
    if (a->left == 0) {
        a->left = (uint32_t)k->burst;
        a->at = 0;
        a->next++;
    }
    return k->from + (double)(a->next - 1) * k->period +
           fraction_next(a) * fmin(BURST_S, k->period);
}

/* A timer's calls are evenly spaced within their minute, and other calls are random. */
static double minute_next(struct arrivals *a)
{
    const struct workload_function *f = a->function;
    while (a->left == 0) {
        if (a->next == f->minutes_count) {
            return INFINITY;
        }
        a->left = f->minutes[a->next++];
        a->at = 0;
    }
    uint32_t count = f->minutes[a->next - 1];
    double fraction = f->timer ? (count - a->left-- + a->phase) / count : fraction_next(a);
    return 60 * ((double)(a->next - 1) + fraction);
}

static double time_next(struct arrivals *a)
{
    const struct workload_function *f = a->function;
    switch (a->kind) {
    case ARRIVALS_CALLS:
        return poisson_next(a, f->keys.calls);
    case ARRIVALS_SPAWNS:
        return poisson_next(a, f->keys.spawns);
    case ARRIVALS_BURSTS:
        return burst_next(a);
    case ARRIVALS_MINUTES:
        return minute_next(a);
    case ARRIVALS_TRACED:
        return a->next < f->traced_count ? f->traced[a->next++].at_s : INFINITY;
    default:
        return INFINITY;
    }
}

bool arrivals_next(struct arrivals *a, struct arrival *out)
{
    const struct workload_function *f = a->function;
    bool recorded = a->kind == ARRIVALS_MINUTES || a->kind == ARRIVALS_TRACED;
    double at_s;
    do {
        at_s = time_next(a);
        if (!(at_s < a->end_s)) {
            return false;
        }
    } while (recorded && !arrivals_open(&f->keys, at_s));
    out->at_us = (int64_t)(at_s * 1e6);
    out->length_us = a->kind == ARRIVALS_TRACED ? (int64_t)(f->traced[a->next - 1].length_s * 1e6)
                                                : arrivals_length_us(a);
    return true;
}
