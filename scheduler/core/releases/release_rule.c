#include "scheduler/core/releases/release_rule.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>

/* Bounds of the score. The rule looks after every result, so the first is high. The second serves
 * one look, when the time for doubt is up. Together they roll back fewer than 1 in 100 revisions
 * that are as good as the old one. */
constexpr double SCORE_WORSE = 15.0;
constexpr double SCORE_FINAL = 9.0;
constexpr double SCORE_DOUBT = 2.0;

enum {
    EVENTS_MIN = 3,       /* independent bad results; fewer may be one bad input and its retry */
    OLD_RESULTS_MIN = 50, /* tell what is normal for the function */
    OLD_PRIOR = 4,        /* assumed successes, so that one odd result opens no window */
};

/* ---- The results ---- */

static bool mostly_fails(const struct release_count *c)
{
    return 2 * c->failures > c->results;
}

static double rate(uint64_t part, uint64_t results)
{
    return results == 0 ? 0 : (double)part / (double)results;
}

static double lesser(double a, double b)
{
    return a < b ? a : b;
}

static double greater(double a, double b)
{
    return a > b ? a : b;
}

/* The old revision's rates of the outcomes that may be normal for a function. */
struct habit {
    double rejections, unfinished;
};

static struct habit habit_of(const struct release_evidence *e, uint64_t prior)
{
    const struct release_count *all = &e->total.old, *recent = &e->recent.old;
    /* Unfinished responses are counted late, so the total understates their rate. */
    return (struct habit){.rejections = rate(all->rejections, all->results + prior),
                          .unfinished = greater(rate(all->unfinished, all->results + prior),
                                                rate(recent->unfinished, recent->results + prior))};
}

/* How many of the canary's rejections and unfinished responses the old revision would have too. */
static double normal_results(const struct release_count *canary, struct habit old)
{
    return lesser((double)canary->rejections, old.rejections * (double)canary->results) +
           lesser((double)canary->unfinished, old.unfinished * (double)canary->results);
}

/* Whether the canary's results are bad as they stand, however few they are. */
static bool looks_broken(const struct release_evidence *e)
{
    const struct release_count *canary = &e->total.canary;
    if (canary->results > 0 && release_count_successes(canary) == 0 &&
        2 * normal_results(canary, habit_of(e, 0)) <= (double)canary->results) {
        return true;
    }
    /* With enough results, the comparison has had its chance. */
    return canary->results < RELEASE_FIRST_RESULTS && mostly_fails(canary) &&
           !mostly_fails(&e->total.old);
}

static bool exceeds(const struct release_evidence *e, uint32_t tests, double events, double score)
{
    const struct release_count *canary = &e->total.canary;
    const uint64_t seen[] = {[RELEASE_FAILURE] = canary->failures,
                             [RELEASE_REJECTION] = canary->rejections,
                             [RELEASE_UNFINISHED] = canary->unfinished};
    for (enum release_outcome bad = RELEASE_FAILURE; bad <= RELEASE_UNFINISHED; bad++) {
        if (seen[bad] > 0 && release_evidence_table(e, bad).canary_bad >= events &&
            release_evidence_score(e, bad, tests) > score) {
            return true;
        }
    }
    return false;
}

/* No failure of the old revision excuses this: a promotion would repair nothing. */
static bool only_fails(const struct release_count *canary)
{
    const bool spent = canary->failures + canary->repeats >= RELEASE_COST_MAX;
    return canary->failures == canary->results &&
           canary->failures >= (spent ? EVENTS_MIN : RELEASE_UNPROVEN_MAX);
}

bool release_rule_is_worse(const struct release_evidence *e, uint32_t tests)
{
    return only_fails(&e->total.canary) || exceeds(e, tests, EVENTS_MIN, SCORE_WORSE);
}

uint64_t release_rule_window(const struct release_evidence *e)
{
    const struct release_count *canary = &e->total.canary;
    const struct habit old = habit_of(e, OLD_PRIOR);
    const bool proven = release_count_successes(canary) > 0;
    /* Before the first success, an outcome that is rare on the old revision earns nothing. */
    const double trust = proven ? 1 : lesser(old.rejections + old.unfinished, 1);
    const uint64_t allowed = RELEASE_UNPROVEN_MAX + 2 * release_count_successes(canary) +
                             (uint64_t)(2 * trust * normal_results(canary, old));
    const uint64_t used = canary->results + canary->repeats;
    if (allowed > used) {
        return allowed - used;
    }
    if (proven || canary->failures == canary->results) {
        return only_fails(canary) ? 0 : 1;
    }
    return e->recent.old.results < OLD_RESULTS_MIN ? 0 : 1;
}

/* ---- The verdict ---- */

static uint64_t patience_ms(const struct release_view *v)
{
    return RELEASE_PATIENCE_S * 1000 + v->timeout_ms;
}

static enum release_verdict without_instance(const struct release_view *v)
{
    const uint64_t capacity_s = v->never_fits ? RELEASE_NEVER_FITS_S : RELEASE_NO_CAPACITY_S;
    if (v->failed_starts >= RELEASE_FAILED_STARTS_MAX) {
        return RELEASE_BACK_STARTS;
    }
    if (v->starting > 0) {
        return RELEASE_WAIT_INSTANCE; /* A start has its own timeouts. */
    }
    if (v->boot_ms == 0 && v->lacking_ms >= capacity_s * 1000) {
        return RELEASE_BACK_CAPACITY;
    }
    return v->unready_ms >= patience_ms(v) + v->boot_ms ? RELEASE_BACK_UNREADY
                                                        : RELEASE_WAIT_INSTANCE;
}

enum need { NEED_NOTHING, NEED_STEP, NEED_TIME, NEED_ANSWER, NEED_SUCCESS, NEED_TOTAL, NEED_TRUST };

/* What a step waits for, and until which age of the step. */
struct step_wait {
    enum need need;
    uint64_t until_ms;
};

static bool is_short(const struct release_view *v)
{
    return v->first_step && !v->last_step;
}

static uint64_t step_results(const struct release_view *v)
{
    return is_short(v) ? RELEASE_FIRST_RESULTS : RELEASE_LATER_RESULTS;
}

/* Whether the traffic so far would leave the canary with too few results to be worth the wait. */
static bool is_sparse(const struct release_view *v)
{
    const struct release_counts *step = &v->evidence->step;
    const double offered = (double)(step->canary.results + step->old.results) * v->weight / 1000;
    const double taken = (double)(step->canary.results + v->running);
    return greater(offered, taken) * RELEASE_TOTAL_MAX_S * 1000 <
           RELEASE_SPARSE_RESULTS * (double)v->step_ms;
}

/* All the traffic may be that of browsers which stay on the old side. Children do not count, since
 * the new revision of their caller may not call the function any more. */
static bool is_untried(const struct release_view *v)
{
    return v->last_step && v->weight > 0 && v->evidence->total.canary.results == 0 &&
           v->old_roots >= RELEASE_LATER_RESULTS;
}

static struct step_wait wait_of(const struct release_view *v)
{
    const struct release_evidence *e = v->evidence;
    const uint64_t max_ms = (is_short(v) ? RELEASE_FIRST_MAX_S : RELEASE_LATER_MAX_S) * 1000;
    const uint64_t proof_ms = max_ms + patience_ms(v);
    const uint64_t doubt_ms =
        (v->last_step ? RELEASE_LAST_DOUBT_MAX_S : RELEASE_DOUBT_MAX_S) * 1000;
    const uint64_t total_ms = RELEASE_TOTAL_MAX_S * 1000;
    if (!v->only_doubts && v->step_ms < max_ms && e->step.canary.results < step_results(v)) {
        return (struct step_wait){NEED_STEP, max_ms};
    }
    if (v->step_ms < RELEASE_STEP_MIN_S * 1000) {
        return (struct step_wait){NEED_TIME, RELEASE_STEP_MIN_S * 1000};
    }
    if (v->step_ms < proof_ms && e->total.canary.results == 0 && v->running > 0) {
        return (struct step_wait){NEED_ANSWER, proof_ms};
    }
    if (looks_broken(e)) {
        return (struct step_wait){v->step_ms < proof_ms ? NEED_SUCCESS : NEED_NOTHING, proof_ms};
    }
    if (!v->only_doubts && v->step_ms < total_ms && v->last_step &&
        e->total.canary.results < RELEASE_TOTAL_RESULTS && !is_sparse(v)) {
        return (struct step_wait){NEED_TOTAL, total_ms};
    }
    if (v->step_ms < doubt_ms && is_untried(v)) {
        return (struct step_wait){NEED_ANSWER, doubt_ms};
    }
    /* Doubt costs only time, so it needs no correction for the number of tests. */
    if (v->step_ms < doubt_ms && exceeds(e, 1, 1, SCORE_DOUBT)) {
        return (struct step_wait){NEED_TRUST, doubt_ms};
    }
    return (struct step_wait){NEED_NOTHING, 0};
}

static enum release_verdict step_end(const struct release_view *v)
{
    static const enum release_verdict verdicts[] = {
        [NEED_STEP] = RELEASE_WAIT_RESULTS,  [NEED_TIME] = RELEASE_WAIT_TIME,
        [NEED_ANSWER] = RELEASE_WAIT_PROOF,  [NEED_SUCCESS] = RELEASE_WAIT_PROOF,
        [NEED_TOTAL] = RELEASE_WAIT_RESULTS, [NEED_TRUST] = RELEASE_WAIT_PROOF};
    const enum need need = wait_of(v).need;
    if (need != NEED_NOTHING) {
        return verdicts[need];
    }
    if (looks_broken(v->evidence) ||
        (v->last_step && exceeds(v->evidence, v->tests, EVENTS_MIN, SCORE_FINAL))) {
        return RELEASE_BACK_FAILURES;
    }
    return is_untried(v) ? RELEASE_BACK_UNTRIED : v->last_step ? RELEASE_GO_DONE : RELEASE_GO_STEP;
}

enum release_verdict release_rule_next(const struct release_view *v)
{
    if (release_rule_is_worse(v->evidence, v->tests)) {
        return RELEASE_BACK_FAILURES;
    }
    if (v->ready == 0) {
        return without_instance(v);
    }
    return !v->shifting ? RELEASE_GO_STEP : v->hold ? RELEASE_WAIT_USER : step_end(v);
}

/* ---- For people ---- */

void release_rule_reason(const struct release_evidence *e, char *out, size_t size)
{
    const struct release_count *canary = &e->total.canary, *old = &e->total.old;
    const struct {
        const char *what;
        uint64_t canary, old;
    } rows[] = {
        {"invocations failed", canary->failures, old->failures},
        {"responses had an HTTP status 4xx", canary->rejections, old->rejections},
        {"responses did not finish", canary->unfinished, old->unfinished},
    };
    size_t worst = 0;
    double excess_max = -2;
    for (size_t k = 0; k < countof(rows); k++) {
        const double excess =
            rate(rows[k].canary, canary->results) - rate(rows[k].old, old->results);
        if (rows[k].canary > 0 && excess > excess_max) {
            worst = k;
            excess_max = excess;
        }
    }
    (void)snprintf(out, size,
                   "%" PRIu64 " of %" PRIu64 " %s on the canary revision, and %" PRIu64
                   " of %" PRIu64 " on the old revision",
                   rows[worst].canary, canary->results, rows[worst].what, rows[worst].old,
                   old->results);
}

void release_rule_waits_for(const struct release_view *v, char *out, size_t size)
{
    const struct release_evidence *e = v->evidence;
    const struct step_wait wait = wait_of(v);
    const uint64_t left_s = (wait.until_ms - v->step_ms + 999) / 1000;
    if (wait.need == NEED_STEP || wait.need == NEED_TOTAL) {
        const bool total = wait.need == NEED_TOTAL;
        (void)snprintf(out, size,
                       "%" PRIu64 " results of the canary revision%s (%" PRIu64
                       " so far), or %" PRIu64 " more seconds",
                       total ? RELEASE_TOTAL_RESULTS : step_results(v),
                       total ? " in all steps" : "",
                       total ? e->total.canary.results : e->step.canary.results, left_s);
    } else if (wait.need == NEED_TIME) {
        (void)snprintf(out, size, "the minimum time of a step, %" PRIu64 " more seconds", left_s);
    } else if (wait.need == NEED_ANSWER) {
        (void)snprintf(out, size,
                       "the first result of the canary revision, at most %" PRIu64 " more seconds",
                       left_s);
    } else if (wait.need != NEED_NOTHING) {
        char reason[200];
        release_rule_reason(e, reason, sizeof reason);
        (void)snprintf(out, size, "more results, at most %" PRIu64 " more seconds, because %s",
                       left_s, reason);
    } else {
        (void)snprintf(out, size, "%s", "");
    }
}
