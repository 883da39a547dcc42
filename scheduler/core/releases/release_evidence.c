#include "scheduler/core/releases/release_evidence.h"

/* Many results would make the smallest difference significant. So the canary's rate must exceed
 * the old revision's by this factor, and then by this margin. */
constexpr double RATIO_MIN = 1.2;
constexpr double MARGIN_MIN = 0.005;

/* ---- Strata ---- */

static void stratum_sum(const struct release_evidence *e, struct release_table *t,
                        const struct release_counts *stratum, enum release_outcome outcome)
{
    const struct release_count *canary = &stratum->canary, *old = &stratum->old;
    uint64_t n = canary->results, k = canary->failures, m = old->results, j = old->failures;
    if (outcome == RELEASE_UNFINISHED) {
        k += canary->unfinished;
        j += old->unfinished;
    } else if (outcome == RELEASE_REJECTION) {
        k += canary->rejections;
        j += old->rejections;
        /* Long responses reach the counts in waves while the canary's window opens, which would
         * move its rate of rejections. So they are left out if both outcomes are normal. */
        if (old->rejections > 0 && e->total.canary.unfinished > 0) {
            n -= canary->unfinished;
            m -= old->unfinished;
        }
    }
    if (n == 0 || m == 0) {
        return;
    }
    t->canary += (double)n;
    t->canary_bad += (double)k;
    t->old += (double)m;
    t->old_bad += (double)j;
    t->expected += (double)(k + j) * (double)n / (double)(n + m);
}

static void stratum_close(struct release_evidence *e, struct release_counts *stratum)
{
    for (enum release_outcome bad = RELEASE_FAILURE; bad <= RELEASE_UNFINISHED; bad++) {
        stratum_sum(e, &e->closed[bad - 1], stratum, bad);
    }
    *stratum = (struct release_counts){};
}

static void counts_add(struct release_counts *counts, bool canary, enum release_outcome outcome)
{
    struct release_count *count = canary ? &counts->canary : &counts->old;
    count->results++;
    count->failures += outcome == RELEASE_FAILURE;
    count->rejections += outcome == RELEASE_REJECTION;
    count->unfinished += outcome == RELEASE_UNFINISHED;
}

void release_evidence_add(struct release_evidence *e, bool canary, enum release_outcome outcome)
{
    /* Until the first long response is counted, only short ones are, and a canary whose window is
     * full of long ones gets none of them. That time is a stratum of its own. */
    if (outcome == RELEASE_UNFINISHED && e->recent.old.results > 0 &&
        e->recent.canary.unfinished + e->recent.old.unfinished == 0) {
        stratum_close(e, &e->recent);
    }
    counts_add(&e->recent, canary, outcome);
    counts_add(&e->step, canary, outcome);
    counts_add(&e->total, canary, outcome);
    if (e->borrows && release_count_successes(&e->total.canary) > 0) {
        stratum_close(e, &e->recent);
        e->borrows = false;
    }
}

void release_evidence_add_late(struct release_evidence *e, bool canary,
                               enum release_outcome outcome)
{
    counts_add(&e->late, canary, outcome);
    counts_add(&e->total, canary, outcome);
}

void release_evidence_add_aside(struct release_evidence *e, enum release_outcome outcome)
{
    /* A canary without a success gets too few requests to be judged without these. */
    if (release_count_successes(&e->total.canary) == 0) {
        release_evidence_add(e, false, outcome);
        e->borrows = true;
        return;
    }
    counts_add(&e->step, false, outcome);
    counts_add(&e->total, false, outcome);
}

void release_evidence_repeat(struct release_evidence *e)
{
    e->step.canary.repeats++;
    e->total.canary.repeats++;
}

void release_evidence_step(struct release_evidence *e)
{
    stratum_close(e, &e->recent);
    stratum_close(e, &e->late);
    e->step = (struct release_counts){};
}

struct release_table release_evidence_table(const struct release_evidence *e,
                                            enum release_outcome outcome)
{
    struct release_table t = e->closed[outcome - 1];
    stratum_sum(e, &t, &e->recent, outcome);
    stratum_sum(e, &t, &e->late, outcome);
    return t;
}

/* ---- The test ---- */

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

static double g_term(double observed, double expected)
{
    return observed <= 0 || expected <= 0 ? 0 : 2 * observed * ln(observed / expected);
}

/* Unlike a bound in standard deviations, the G-test also holds for the few failures and the unequal
 * sides of a first step. Over several strata, it errs in favor of the canary. */
double release_evidence_score(const struct release_evidence *e, enum release_outcome outcome,
                              uint32_t tests)
{
    const struct release_table t = release_evidence_table(e, outcome);
    const double excess = t.canary_bad - t.expected, old_expected = t.old_bad + excess;
    if (excess <= 0) {
        return 0;
    }
    /* What the canary would have at the old revision's rate, weighted by stratum. */
    const double normal = t.expected * t.old_bad / old_expected;
    if (t.canary_bad <= RATIO_MIN * normal + MARGIN_MIN * t.canary) {
        return 0;
    }
    return g_term(t.canary_bad, t.expected) + g_term(t.old_bad, old_expected) +
           g_term(t.canary - t.canary_bad, t.canary - t.expected) +
           g_term(t.old - t.old_bad, t.old - old_expected) - (tests > 1 ? 2 * ln(tests) : 0);
}
