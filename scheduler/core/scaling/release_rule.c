#include "scheduler/core/scaling/release_rule.h"

/* The rule looks after every result. With this bound, fewer than 1 in 200 revisions that are as
 * good as the old one are rolled back. */
#define G_MAX 15.0
#define RATE_MIN 0.002 /* No revision is expected to be better than this. */
#define RATIO_MIN 1.2  /* Many results would make the smallest difference significant. */

static bool mostly_fails(const struct release_count *c)
{
    return 2 * c->failures > c->results;
}

/* The natural logarithm of x > 0. With libm, each start of the CLI would load one more library. */
static double ln(double x)
{
    const double ln_2 = 0.6931471805599453;
    double sum = 0;
    while (x < 1 || x >= 2) {
        sum += x < 1 ? -ln_2 : ln_2;
        x = x < 1 ? x * 2 : x / 2;
    }
    const double z = (x - 1) / (x + 1);
    double power = 2 * z;
    for (int k = 1; k < 30; k += 2) { /* the series of 2 atanh(z), with z < 1/3 */
        sum += power / k;
        power *= z * z;
    }
    return sum;
}

static double g_term(uint64_t observed, double expected)
{
    return observed == 0 ? 0 : 2 * (double)observed * ln((double)observed / expected);
}

static double g_of(const struct release_count *c, double rate)
{
    return g_term(c->failures, (double)c->results * rate) +
           g_term(c->results - c->failures, (double)c->results * (1 - rate));
}

/* The G-test of the hypothesis that both sides fail at the same rate. Unlike a bound in standard
 * deviations, it also holds for the few failures and the unequal sides of a first step. */
static bool exceeds(const struct release_counts *c)
{
    const double n = (double)c->canary.results, k = (double)c->canary.failures;
    const double m = (double)c->old.results, e = (double)c->old.failures;
    if (c->canary.failures < 3 || k <= RATE_MIN * n || k * m <= RATIO_MIN * e * n) {
        return false;
    }
    const double rate = (k + e) / (n + m);
    return g_of(&c->canary, rate) + g_of(&c->old, rate) > G_MAX;
}

/* Only one step is compared. Over several steps the sides have different shares of different
 * times, and an outage that hits both would count against one. */
bool release_rule_is_worse(const struct release_counts *step, const struct release_counts *total)
{
    const bool never_succeeds = total->canary.failures >= RELEASE_UNPROVEN_MAX &&
                                total->canary.failures == total->canary.results;
    return exceeds(step) || (never_succeeds && !mostly_fails(&total->old));
}

uint64_t release_rule_window(const struct release_count *canary)
{
    const uint64_t allowed = RELEASE_UNPROVEN_MAX + canary->results - canary->failures;
    return allowed > canary->failures ? allowed - canary->failures : 1;
}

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

static enum release_verdict step_end(const struct release_view *v)
{
    const uint64_t results = v->first_step ? RELEASE_FIRST_RESULTS : RELEASE_LATER_RESULTS;
    const uint64_t max_ms = (v->first_step ? RELEASE_FIRST_MAX_S : RELEASE_LATER_MAX_S) * 1000;
    if (v->step.canary.results < results && v->step_ms < max_ms) {
        return RELEASE_WAIT_RESULTS;
    }
    if (v->step_ms < RELEASE_STEP_MIN_S * 1000) {
        return RELEASE_WAIT_TIME;
    }
    /* With enough results, the comparison has had its chance. */
    const bool few = v->step.canary.results < results && !mostly_fails(&v->total.old);
    const bool fails = few && mostly_fails(&v->total.canary);
    const bool unanswered = few && v->total.canary.results == 0 && v->running > 0;
    if ((fails || unanswered) && v->step_ms < max_ms + patience_ms(v)) {
        return RELEASE_WAIT_PROOF;
    }
    return fails ? RELEASE_BACK_FAILURES : v->last_step ? RELEASE_GO_DONE : RELEASE_GO_STEP;
}

enum release_verdict release_rule_next(const struct release_view *v)
{
    if (release_rule_is_worse(&v->step, &v->total)) {
        return RELEASE_BACK_FAILURES;
    }
    if (v->ready == 0) {
        return without_instance(v);
    }
    return !v->shifting ? RELEASE_GO_STEP : v->hold ? RELEASE_WAIT_USER : step_end(v);
}
