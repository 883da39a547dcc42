#include "simulations/replay/wants.h"

#include <math.h>

#include <stdcountof.h>

/* A call that is open at the end counts neither way, unless no call of its function has ended. */
static double done_percent(const struct tally *t)
{
    const uint64_t ended = t->calls.done + t->calls.failed;
    const uint64_t due = (ended > 0 ? ended : t->calls.asked) + t->jobs.asked;
    return due == 0 ? 100 : 100 * (double)(t->calls.done + t->jobs.done) / (double)due;
}

/* A function that had work and finished none has no percentiles, and must not pass for fast. */
static double wait_ms(const struct tally *t, uint64_t wait_us)
{
    const bool stalled = t->calls.asked + t->jobs.asked > 0 && t->calls.done + t->jobs.done == 0;
    return stalled ? (double)INFINITY : floor((double)wait_us / 1000);
}

enum wants_verdict wants_check(const struct workload_function *f, const struct replay_run *run,
                               FILE *report)
{
    const struct function_keys *k = &f->keys;
    const struct tally *t = &run->tallies[f->index];
    const double seeds = (double)run->seeds_count;
    const struct want {
        const char *key;
        enum { AT_LEAST, AT_MOST } kind;
        double bound, value;
    } wants[] = {
        {"want", AT_LEAST, k->want, done_percent(t)},
        {"want_done", AT_LEAST, k->want_done, (double)(t->calls.done + t->jobs.done) / seeds},
        {"want_failed", AT_MOST, k->want_failed,
         (double)(t->calls.failed + t->jobs.failed) / seeds},
        {"want_starts", AT_MOST, k->want_starts, (double)t->starts / seeds},
        {"want_p50", AT_MOST, k->want_p50, wait_ms(t, t->wait_p50_us)},
        {"want_p99", AT_MOST, k->want_p99, wait_ms(t, t->wait_p99_us)},
    };
    bool any_set = false, any_missed = false;
    for (const struct want *x = wants; x < wants + countof(wants); x++) {
        const bool missed = x->kind == AT_LEAST ? x->value < x->bound : x->value > x->bound;
        any_set = any_set || (x->kind == AT_LEAST ? x->bound > 0 : isfinite(x->bound));
        any_missed = any_missed || missed;
        if (missed && report != nullptr) {
            (void)fprintf(report, "skep-sim: %s:%u: %s misses %s=%.10g with %.10g (%s)\n",
                          f->place.file, f->place.line, f->name.text, x->key, x->bound, x->value,
                          run->label);
        }
    }
    return any_missed ? WANTS_MISSED : any_set ? WANTS_MET : WANTS_NONE;
}

size_t wants_missed(const struct workload *w, const struct replay_run *run, FILE *report)
{
    size_t missed = 0;
    for (size_t i = 0; i < w->functions_count; i++) {
        missed += wants_check(w->functions[i], run, report) == WANTS_MISSED;
    }
    return missed;
}
