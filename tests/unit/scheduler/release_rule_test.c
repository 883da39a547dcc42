#include "scheduler/core/releases/release_rule.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define FIRST .shifting = true, .first_step = true, .ready = 1, .weight = 100
#define LAST .shifting = true, .last_step = true, .ready = 1, .weight = 500

/* The results of the canary and the bad ones among them, and the same for the old revision. */
struct sample {
    uint32_t n, k, m, j;
};

static void sample_add(struct release_evidence *e, struct sample s, enum release_outcome bad)
{
    for (uint32_t i = 0; i < s.n || i < s.m; i++) {
        if (i < s.n) {
            release_evidence_add(e, true, i < s.k ? bad : RELEASE_SUCCESS);
        }
        if (i < s.m) {
            release_evidence_add(e, false, i < s.j ? bad : RELEASE_SUCCESS);
        }
    }
}

static struct release_evidence evidence_of(struct sample s, enum release_outcome bad)
{
    struct release_evidence e = {};
    sample_add(&e, s, bad);
    return e;
}

static void each_state_of_the_instances_has_its_verdict(void **)
{
    static const struct {
        struct release_view view;
        enum release_verdict verdict;
    } rows[] = {
        {{.starting = 1}, RELEASE_WAIT_INSTANCE},
        {{.ready = 1}, RELEASE_GO_STEP},
        {{.ready = 1, .hold = true}, RELEASE_GO_STEP},
        {{.failed_starts = 2}, RELEASE_WAIT_INSTANCE},
        {{.failed_starts = 3}, RELEASE_BACK_STARTS},
        {{.lacking_ms = 119999}, RELEASE_WAIT_INSTANCE},
        {{.lacking_ms = 120000}, RELEASE_BACK_CAPACITY},
        {{.lacking_ms = 9999, .never_fits = true}, RELEASE_WAIT_INSTANCE},
        {{.lacking_ms = 10000, .never_fits = true}, RELEASE_BACK_CAPACITY},
        {{.lacking_ms = 600000, .unready_ms = 600000, .boot_ms = 1}, RELEASE_WAIT_INSTANCE},
        {{.lacking_ms = 600001, .unready_ms = 600001, .boot_ms = 1}, RELEASE_BACK_UNREADY},
        {{.unready_ms = 600999, .timeout_ms = 1000}, RELEASE_WAIT_INSTANCE},
        {{.unready_ms = 601000, .timeout_ms = 1000}, RELEASE_BACK_UNREADY},
        {{.unready_ms = 900000, .starting = 1}, RELEASE_WAIT_INSTANCE},
        {{.shifting = true, .last_step = true, .step_ms = 500000}, RELEASE_WAIT_INSTANCE},
    };
    for (size_t k = 0; k < countof(rows); k++) {
        struct release_view v = rows[k].view;
        v.evidence = &(struct release_evidence){};
        v.tests = 1;
        if (release_rule_next(&v) != rows[k].verdict) {
            fail_msg("row %zu: %d, not %d", k, release_rule_next(&v), rows[k].verdict);
        }
    }
}

static void each_sample_of_failures_has_its_verdict(void **)
{
    static const struct {
        struct release_view view;
        struct sample sample;
        enum release_verdict verdict;
    } rows[] = {
        {{FIRST, .step_ms = 59999}, {49, 0, 441, 0}, RELEASE_WAIT_RESULTS},
        {{FIRST, .step_ms = 4999}, {50, 0, 450, 0}, RELEASE_WAIT_TIME},
        {{FIRST, .step_ms = 5000}, {50, 0, 450, 0}, RELEASE_GO_STEP},
        {{FIRST, .last_step = true, .step_ms = 5000}, {199, 0, 450, 0}, RELEASE_WAIT_RESULTS},
        {{LAST, .step_ms = 119999}, {199, 0, 199, 0}, RELEASE_WAIT_RESULTS},
        {{LAST, .step_ms = 5000}, {200, 0, 200, 0}, RELEASE_GO_DONE},
        {{LAST, .step_ms = 900000, .hold = true}, {900, 0, 900, 0}, RELEASE_WAIT_USER},

        /* The last step demands results of the whole release, also from a new leader. */
        {{LAST, .step_ms = 120000}, {150, 0, 150, 0}, RELEASE_GO_DONE},
        {{LAST, .step_ms = 899999}, {149, 0, 149, 0}, RELEASE_WAIT_RESULTS},
        {{LAST, .step_ms = 900000}, {149, 0, 149, 0}, RELEASE_GO_DONE},
        {{LAST, .step_ms = 120000}, {4, 0, 4, 0}, RELEASE_WAIT_RESULTS},
        {{LAST, .step_ms = 120000}, {3, 0, 4, 0}, RELEASE_GO_DONE},

        {{FIRST}, {2, 2, 180, 0}, RELEASE_WAIT_RESULTS},
        {{FIRST}, {3, 3, 27, 0}, RELEASE_BACK_FAILURES},
        {{FIRST, .hold = true}, {3, 3, 27, 0}, RELEASE_BACK_FAILURES},
        {{FIRST, .tests = 65}, {3, 3, 27, 0}, RELEASE_WAIT_RESULTS},
        {{FIRST, .tests = 65}, {4, 4, 36, 0}, RELEASE_BACK_FAILURES},
        {{FIRST}, {7, 7, 63, 30}, RELEASE_WAIT_RESULTS},
        {{FIRST}, {8, 8, 0, 0}, RELEASE_BACK_FAILURES},
        {{FIRST}, {8, 8, 72, 72}, RELEASE_BACK_FAILURES},
        /* An outage hits both sides. */
        {{FIRST, .step_ms = 5000}, {50, 45, 450, 405}, RELEASE_GO_STEP},
        /* A difference that is certain, but small. */
        {{FIRST, .step_ms = 5000}, {100000, 11000, 100000, 10000}, RELEASE_GO_STEP},

        /* Doubt. */
        {{FIRST, .step_ms = 299999}, {50, 2, 450, 0}, RELEASE_WAIT_PROOF},
        {{FIRST, .step_ms = 300000}, {50, 2, 450, 0}, RELEASE_GO_STEP},
        {{LAST, .step_ms = 5000}, {200, 1, 200, 0}, RELEASE_GO_DONE},
        {{LAST, .step_ms = 1799999}, {200, 8, 200, 0}, RELEASE_WAIT_PROOF},
        {{LAST, .step_ms = 1800000}, {200, 8, 200, 0}, RELEASE_BACK_FAILURES},
        {{LAST, .step_ms = 1800000}, {200, 4, 200, 0}, RELEASE_GO_DONE},

        /* Little traffic, or none. */
        {{FIRST, .step_ms = 60000}, {0}, RELEASE_GO_STEP},
        {{LAST, .step_ms = 120000}, {0}, RELEASE_GO_DONE},
        {{FIRST, .running = 1, .step_ms = 60000}, {0}, RELEASE_WAIT_PROOF},
        {{FIRST, .running = 1, .step_ms = 660000}, {0}, RELEASE_GO_STEP},
        {{FIRST, .step_ms = 659999}, {1, 1, 5, 0}, RELEASE_WAIT_PROOF},
        {{FIRST, .step_ms = 660000}, {1, 1, 5, 0}, RELEASE_BACK_FAILURES},
        {{FIRST, .step_ms = 660000}, {1, 1, 5, 5}, RELEASE_BACK_FAILURES},
        {{FIRST, .step_ms = 660000}, {3, 2, 5, 0}, RELEASE_BACK_FAILURES},
        {{LAST, .old_roots = 200, .step_ms = 1799999}, {0, 0, 200, 0}, RELEASE_WAIT_PROOF},
        {{LAST, .old_roots = 200, .step_ms = 1800000}, {0, 0, 200, 0}, RELEASE_BACK_UNTRIED},
        {{LAST, .step_ms = 900000}, {0, 0, 200, 0}, RELEASE_GO_DONE},
    };
    for (size_t k = 0; k < countof(rows); k++) {
        const struct release_evidence e = evidence_of(rows[k].sample, RELEASE_FAILURE);
        struct release_view v = rows[k].view;
        v.evidence = &e;
        v.tests += v.tests == 0;
        if (release_rule_next(&v) != rows[k].verdict) {
            fail_msg("row %zu: %d, not %d", k, release_rule_next(&v), rows[k].verdict);
        }
    }
}

static void without_a_success_only_what_the_old_revision_does_too_is_promoted(void **)
{
    for (enum release_outcome bad = RELEASE_REJECTION; bad <= RELEASE_UNFINISHED; bad++) {
        struct release_evidence e = evidence_of((struct sample){2, 2, 0, 0}, bad);
        const struct release_view v = {LAST, .evidence = &e, .tests = 1, .step_ms = 720000};
        assert_int_equal(release_rule_next(&v), RELEASE_BACK_FAILURES);
        sample_add(&e, (struct sample){0, 0, 2, 2}, bad);
        assert_int_equal(release_rule_next(&v), RELEASE_GO_DONE);
    }
}

static void evidence_adds_up_over_the_steps(void **)
{
    struct release_evidence e = evidence_of((struct sample){50, 2, 450, 0}, RELEASE_FAILURE);
    release_evidence_step(&e);
    sample_add(&e, (struct sample){200, 7, 200, 0}, RELEASE_FAILURE);
    assert_true(release_rule_is_worse(&e, 1));
    e = evidence_of((struct sample){200, 7, 200, 0}, RELEASE_FAILURE);
    assert_false(release_rule_is_worse(&e, 1));
}

static void an_outage_in_a_step_with_a_large_share_is_not_the_fault_of_the_canary(void **)
{
    struct release_evidence e = evidence_of((struct sample){500, 0, 4500, 0}, RELEASE_FAILURE);
    release_evidence_step(&e);
    sample_add(&e, (struct sample){900, 810, 100, 90}, RELEASE_FAILURE);
    const struct release_view v = {LAST, .evidence = &e, .tests = 1, .step_ms = 5000};
    assert_int_equal(release_rule_next(&v), RELEASE_GO_DONE);
}

static void a_revision_that_fails_every_25th_call_does_not_leave_the_first_step(void **)
{
    struct release_evidence e = {};
    struct release_view v = {FIRST, .evidence = &e, .tests = 1};
    for (uint32_t n = 1; release_rule_next(&v) < RELEASE_GO_STEP; n++) {
        sample_add(&e, (struct sample){1, n % 25 == 0, 9, 0}, RELEASE_FAILURE);
        v.step_ms += 10 * 1000 / 35;
    }
    assert_int_equal(release_rule_next(&v), RELEASE_BACK_FAILURES);
    assert_int_equal(e.total.canary.failures, 4);
}

static void a_revision_may_turn_failures_into_rejections(void **)
{
    struct release_evidence e = evidence_of((struct sample){200, 50, 0, 0}, RELEASE_REJECTION);
    sample_add(&e, (struct sample){0, 0, 200, 50}, RELEASE_FAILURE);
    const struct release_view v = {LAST, .evidence = &e, .tests = 1, .step_ms = 5000};
    assert_int_equal(release_rule_next(&v), RELEASE_GO_DONE);
}

static void one_failed_batch_is_one_failure(void **)
{
    struct release_evidence e = evidence_of((struct sample){201, 1, 600, 0}, RELEASE_FAILURE);
    for (int k = 0; k < 31; k++) {
        release_evidence_repeat(&e);
    }
    const struct release_view v = {LAST, .evidence = &e, .tests = 1, .step_ms = 5000};
    assert_int_equal(release_rule_next(&v), RELEASE_GO_DONE);
}

static void a_revision_whose_batches_all_fail_costs_ten_requests(void **)
{
    struct release_evidence e = {};
    uint64_t cost = 0;
    while (!release_rule_is_worse(&e, 1)) {
        const uint64_t batch = release_rule_window(&e);
        assert_in_range(batch, 1, RELEASE_UNPROVEN_MAX);
        release_evidence_add(&e, true, RELEASE_FAILURE);
        for (uint64_t k = 1; k < batch; k++) {
            release_evidence_repeat(&e);
        }
        cost += batch;
    }
    assert_int_equal(cost, RELEASE_COST_MAX);
    assert_int_equal(release_rule_window(&e), 0);
}

static void the_window_grows_with_normal_results_and_shrinks_with_others(void **)
{
    static const struct {
        struct sample sample;
        enum release_outcome bad;
        uint64_t window;
    } rows[] = {
        {{0}, RELEASE_FAILURE, 8},
        {{5, 0, 0, 0}, RELEASE_FAILURE, 13},
        {{5, 5, 50, 50}, RELEASE_FAILURE, 3},
        {{50, 49, 50, 49}, RELEASE_FAILURE, 1},
        {{5, 5, 50, 0}, RELEASE_REJECTION, 3},
        {{8, 8, 1, 1}, RELEASE_REJECTION, 0},
        {{8, 8, 49, 10}, RELEASE_REJECTION, 0},
        {{8, 8, 50, 10}, RELEASE_REJECTION, 1},
        {{8, 8, 996, 996}, RELEASE_REJECTION, 15},
        {{8, 8, 996, 996}, RELEASE_UNFINISHED, 15},
    };
    for (size_t k = 0; k < countof(rows); k++) {
        const struct release_evidence e = evidence_of(rows[k].sample, rows[k].bad);
        assert_int_equal(release_rule_window(&e), rows[k].window);
    }
}

static void the_reason_names_the_outcome_that_differs(void **)
{
    static const char *const reasons[] = {[RELEASE_FAILURE] = "3 of 3 invocations failed",
                                          [RELEASE_REJECTION] =
                                              "3 of 3 responses had an HTTP status 4xx",
                                          [RELEASE_UNFINISHED] = "3 of 3 responses did not finish"};
    for (enum release_outcome bad = RELEASE_FAILURE; bad <= RELEASE_UNFINISHED; bad++) {
        const struct release_evidence e = evidence_of((struct sample){3, 3, 24, 0}, bad);
        char text[256], expected[256];
        release_rule_reason(&e, text, sizeof text);
        (void)snprintf(expected, sizeof expected,
                       "%s on the canary revision, and 0 of 24 on the old revision", reasons[bad]);
        assert_string_equal(text, expected);
    }
}

static void each_wait_is_told_with_its_bound(void **)
{
    static const struct {
        struct release_view view;
        struct sample sample;
        const char *text;
    } rows[] = {
        {{FIRST}, {0}, "50 results of the canary revision (0 so far), or 60 more seconds"},
        {{FIRST, .step_ms = 2500}, {50, 0, 0, 0}, "the minimum time of a step, 3 more seconds"},
        {{LAST, .step_ms = 120000},
         {60, 0, 60, 0},
         "150 results of the canary revision in all steps (60 so far), or 780 more seconds"},
        {{FIRST, .running = 1, .step_ms = 60000},
         {0},
         "the first result of the canary revision, at most 600 more seconds"},
        {{LAST, .old_roots = 200, .step_ms = 900000},
         {0, 0, 200, 0},
         "the first result of the canary revision, at most 900 more seconds"},
        {{FIRST, .step_ms = 60000},
         {50, 2, 450, 0},
         "more results, at most 240 more seconds, because 2 of 50 invocations failed on the "
         "canary revision, and 0 of 450 on the old revision"},
    };
    for (size_t k = 0; k < countof(rows); k++) {
        const struct release_evidence e = evidence_of(rows[k].sample, RELEASE_FAILURE);
        struct release_view v = rows[k].view;
        v.evidence = &e;
        v.tests = 1;
        char text[256];
        release_rule_waits_for(&v, text, sizeof text);
        assert_string_equal(text, rows[k].text);
    }
}

/* ---- Simulated releases ---- */

enum { RELEASES = 1000, FUNCTIONS_MAX = 8, OUTCOMES = 4, OPEN_MAX = 1 << 16, LOOK_MS = 5000 };

/* How many of a thousand responses of a revision have each bad outcome. */
struct mix {
    uint32_t failures, rejections, unfinished;
};

struct scenario {
    uint32_t gap_ms;   /* between two calls */
    uint32_t steps[2]; /* in thousandths; the second is 0 if there is only one */
    struct mix old, canary;
    uint32_t functions;         /* which each get every call; 0 means 1 */
    uint32_t last_ms[OUTCOMES]; /* until a response is counted; only with one function */
};

struct request {
    uint32_t end_ms, step;
    bool canary, aside;
};

struct world {
    const struct scenario *s;
    uint64_t seed;
    struct release_view view;
    struct release_evidence evidence[FUNCTIONS_MAX];
    uint32_t now_ms, step_began_ms, step;
    uint32_t cost; /* requests that the canary has taken */
    bool worse;
    uint32_t head[OUTCOMES], tail[OUTCOMES];
    struct request open[OUTCOMES][OPEN_MAX];
};

struct summary {
    uint32_t back, cost_max, mean_s;
};

static uint32_t draw(struct world *w)
{
    w->seed = w->seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)((w->seed >> 32) * 1000 >> 32);
}

static enum release_outcome outcome_draw(struct world *w, const struct mix *mix)
{
    const uint32_t x = draw(w);
    return x < mix->failures                                       ? RELEASE_FAILURE
           : x < mix->failures + mix->rejections                   ? RELEASE_REJECTION
           : x < mix->failures + mix->rejections + mix->unfinished ? RELEASE_UNFINISHED
                                                                   : RELEASE_SUCCESS;
}

static void result_count(struct world *w, struct release_evidence *e, struct request r,
                         enum release_outcome outcome)
{
    if (r.step != w->step) {
        release_evidence_add_late(e, r.canary, outcome);
    } else if (r.aside) {
        release_evidence_add_aside(e, outcome);
    } else {
        release_evidence_add(e, r.canary, outcome);
    }
    if (r.canary && outcome != RELEASE_SUCCESS) {
        w->worse = w->worse || release_rule_is_worse(e, w->view.tests);
    }
}

static void call_play(struct world *w)
{
    const struct scenario *s = w->s;
    w->now_ms += s->gap_ms;
    for (enum release_outcome o = RELEASE_SUCCESS; o <= RELEASE_UNFINISHED; o++) {
        while (w->head[o] < w->tail[o] && w->open[o][w->head[o] % OPEN_MAX].end_ms <= w->now_ms) {
            const struct request r = w->open[o][w->head[o]++ % OPEN_MAX];
            w->view.running -= r.canary;
            result_count(w, &w->evidence[0], r, o);
        }
    }
    const struct release_evidence *e = &w->evidence[0];
    const bool full = w->view.running > 0
                          ? w->view.running >= release_rule_window(e)
                          : w->cost <= 2 * RELEASE_COST_MAX && release_rule_window(e) == 0;
    w->worse =
        w->worse || (w->cost <= 2 * RELEASE_COST_MAX && release_rule_is_worse(e, w->view.tests));
    const bool canary = draw(w) < w->view.weight && !full && !w->worse;
    w->cost += canary;
    for (uint32_t f = 0; f < w->view.tests; f++) {
        const enum release_outcome o = outcome_draw(w, canary ? &s->canary : &s->old);
        const struct request r = {w->now_ms + s->last_ms[o], w->step, canary, full};
        if (s->last_ms[o] == 0) {
            result_count(w, &w->evidence[f], r, o);
        } else {
            w->open[o][w->tail[o]++ % OPEN_MAX] = r;
            w->view.running += canary;
        }
    }
}

/* One function rolls the release back, and all must agree to go on. */
static enum release_verdict verdict_of(struct world *w)
{
    enum release_verdict joint = RELEASE_GO_DONE;
    w->view.step_ms = w->now_ms - w->step_began_ms;
    for (uint32_t f = 0; f < w->view.tests; f++) {
        w->view.evidence = &w->evidence[f];
        const enum release_verdict verdict = release_rule_next(&w->view);
        if (w->worse || verdict == RELEASE_BACK_FAILURES) {
            return RELEASE_BACK_FAILURES;
        }
        joint = verdict < joint ? verdict : joint;
    }
    return joint;
}

/* Returns whether the release is rolled back. To save time, it is judged after each bad result of
 * the canary and during its first requests, and otherwise only after 50 calls or LOOK_MS. */
static bool release_play(struct world *w)
{
    const struct scenario *s = w->s;
    w->view = (struct release_view){.shifting = true,
                                    .first_step = true,
                                    .ready = 1,
                                    .last_step = s->steps[1] == 0,
                                    .weight = s->steps[0],
                                    .tests = s->functions == 0 ? 1 : s->functions};
    memset(w->evidence, 0, sizeof w->evidence);
    memcpy(w->head, w->tail, sizeof w->head);
    w->now_ms = w->step_began_ms = w->step = w->cost = 0;
    w->worse = false;
    for (;;) {
        for (uint32_t k = 0; k < 50 && k * s->gap_ms < LOOK_MS && !w->worse; k++) {
            call_play(w);
        }
        const enum release_verdict verdict = verdict_of(w);
        if (verdict >= RELEASE_GO_DONE) {
            return verdict != RELEASE_GO_DONE;
        }
        if (verdict == RELEASE_GO_STEP) {
            w->view.first_step = false;
            w->view.last_step = true;
            w->view.weight = s->steps[++w->step];
            w->step_began_ms = w->now_ms;
            for (uint32_t f = 0; f < w->view.tests; f++) {
                release_evidence_step(&w->evidence[f]);
            }
        }
    }
}

static struct summary releases_play(struct scenario s, uint32_t releases)
{
    static struct world w;
    w.s = &s;
    w.seed = s.gap_ms + s.steps[0] + s.steps[1] + s.old.failures + s.old.rejections;
    struct summary sum = {};
    uint64_t total_ms = 0;
    for (uint32_t n = 0; n < releases; n++) {
        sum.back += release_play(&w);
        sum.cost_max = w.cost > sum.cost_max ? w.cost : sum.cost_max;
        total_ms += w.now_ms;
    }
    w.s = nullptr;
    sum.mean_s = (uint32_t)(total_ms / releases / 1000);
    print_message("%g/s, steps %u,%u, old %u/%u/%u, canary %u/%u/%u: %u of %u rolled back, "
                  "mean %u s, at most %u requests\n",
                  1000.0 / s.gap_ms, s.steps[0], s.steps[1], s.old.failures, s.old.rejections,
                  s.old.unfinished, s.canary.failures, s.canary.rejections, s.canary.unfinished,
                  sum.back, releases, sum.mean_s, sum.cost_max);
    return sum;
}

static const struct scenario plans[] = {
    {.gap_ms = 1000, .steps = {100, 500}}, {.gap_ms = 10, .steps = {100, 500}},
    {.gap_ms = 1000, .steps = {100}},      {.gap_ms = 10, .steps = {100}},
    {.gap_ms = 1000, .steps = {500}},      {.gap_ms = 10, .steps = {500}},
};

static struct scenario scenario_of(struct scenario plan, struct mix old, struct mix canary)
{
    plan.old = old;
    plan.canary = canary;
    return plan;
}

static void at_most_one_percent_of_equal_revisions_are_rolled_back(void **)
{
    static const struct mix mixes[] = {
        {1, 0, 0}, {10, 0, 0}, {50, 0, 0}, {200, 0, 0}, {10, 500, 0}};
    for (size_t p = 0; p < countof(plans); p++) {
        for (size_t k = 0; k < countof(mixes); k++) {
            const struct scenario s = scenario_of(plans[p], mixes[k], mixes[k]);
            assert_in_range(releases_play(s, RELEASES).back, 0, RELEASES / 100);
        }
    }
}

static void eight_functions_together_are_not_rolled_back_more_often(void **)
{
    for (size_t p = 0; p < 2; p++) {
        const struct mix mix = {50, 100, 0};
        struct scenario s = scenario_of(plans[p], mix, mix);
        s.functions = FUNCTIONS_MAX;
        assert_in_range(releases_play(s, RELEASES).back, 0, RELEASES / 100);
    }
}

static void at_most_five_percent_of_revisions_that_fail_a_tenth_are_promoted(void **)
{
    for (size_t p = 0; p < countof(plans); p++) {
        for (uint32_t old = 0; old <= 10; old += 10) {
            const struct scenario s =
                scenario_of(plans[p], (struct mix){old, 0, 0}, (struct mix){100, 0, 0});
            assert_in_range(releases_play(s, RELEASES).back, RELEASES * 95 / 100, RELEASES);
        }
    }
}

static void most_revisions_that_fail_two_percent_are_rolled_back(void **)
{
    const struct scenario s = scenario_of(plans[1], (struct mix){}, (struct mix){20, 0, 0});
    assert_in_range(releases_play(s, RELEASES).back, RELEASES * 80 / 100, RELEASES);
}

static void a_clean_release_is_quick(void **)
{
    static const struct {
        struct scenario s;
        uint32_t seconds;
    } rows[] = {
        {{.gap_ms = 10, .steps = {100, 500}}, 12},
        {{.gap_ms = 29, .steps = {250}}, 25},
        {{.gap_ms = 1000, .steps = {100, 500}}, 360},
    };
    for (size_t k = 0; k < countof(rows); k++) {
        const struct summary sum = releases_play(rows[k].s, 100);
        assert_int_equal(sum.back, 0);
        assert_in_range(sum.mean_s, RELEASE_STEP_MIN_S, rows[k].seconds);
    }
}

static void a_revision_without_a_good_response_costs_at_most_ten_requests(void **)
{
    static const struct mix broken[] = {{1000, 0, 0}, {0, 1000, 0}, {0, 0, 1000}, {500, 500, 0}};
    static const struct scenario loads[] = {
        {.gap_ms = 3, .steps = {100, 500}, .last_ms = {0, 6000, 6000, 6000}},
        {.gap_ms = 3, .steps = {900}, .functions = 1},
        {.gap_ms = 10, .steps = {900}, .last_ms = {10000, 0, 0, 1000}},
        {.gap_ms = 10, .steps = {500}, .old = {10, 100, 0}},
        {.gap_ms = 1000, .steps = {500}, .last_ms = {0, 0, 0, 60000}},
        {.gap_ms = 100, .steps = {500}, .old = {0, 0, 1000}, .last_ms = {0, 0, 0, 60000}},
        {.gap_ms = 10000, .steps = {100, 500}},
    };
    for (size_t p = 0; p < countof(loads); p++) {
        for (size_t k = 0; k < countof(broken); k++) {
            if (broken[k].unfinished > 0 && loads[p].old.unfinished > 0) {
                continue; /* That is an equal revision. */
            }
            const struct summary sum =
                releases_play(scenario_of(loads[p], loads[p].old, broken[k]), 20);
            assert_int_equal(sum.back, 20);
            assert_in_range(sum.cost_max, 1, RELEASE_COST_MAX);
        }
    }
}

static void long_streams_and_slow_successes_pass_if_both_sides_have_them(void **)
{
    static const struct scenario loads[] = {
        {.old = {0, 1000, 0}},
        {.old = {0, 0, 1000}, .last_ms = {0, 0, 0, 60000}},
        {.old = {0, 0, 900}, .last_ms = {0, 0, 0, 60000}},
        {.old = {0, 500, 500}, .last_ms = {0, 0, 0, 60000}},
        {.old = {10, 100, 200}, .last_ms = {0, 0, 0, 60000}},
        {.old = {50, 0, 900}, .last_ms = {0, 0, 0, 60000}},
        {.old = {50, 200, 0}, .last_ms = {20000, 0, 0, 0}},
    };
    for (size_t k = 0; k < countof(loads); k++) {
        for (uint32_t gap_ms = 100; gap_ms <= 1000; gap_ms *= 10) {
            struct scenario s = scenario_of(loads[k], loads[k].old, loads[k].old);
            s.gap_ms = gap_ms;
            memcpy(s.steps, plans[gap_ms == 100 ? 4 : 0].steps, sizeof s.steps);
            const struct summary sum = releases_play(s, 200);
            assert_in_range(sum.back, 0, 2);
            assert_in_range(sum.mean_s, RELEASE_STEP_MIN_S, 540);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_state_of_the_instances_has_its_verdict),
        cmocka_unit_test(each_sample_of_failures_has_its_verdict),
        cmocka_unit_test(without_a_success_only_what_the_old_revision_does_too_is_promoted),
        cmocka_unit_test(evidence_adds_up_over_the_steps),
        cmocka_unit_test(an_outage_in_a_step_with_a_large_share_is_not_the_fault_of_the_canary),
        cmocka_unit_test(a_revision_that_fails_every_25th_call_does_not_leave_the_first_step),
        cmocka_unit_test(a_revision_may_turn_failures_into_rejections),
        cmocka_unit_test(one_failed_batch_is_one_failure),
        cmocka_unit_test(a_revision_whose_batches_all_fail_costs_ten_requests),
        cmocka_unit_test(the_window_grows_with_normal_results_and_shrinks_with_others),
        cmocka_unit_test(the_reason_names_the_outcome_that_differs),
        cmocka_unit_test(each_wait_is_told_with_its_bound),
        cmocka_unit_test(at_most_one_percent_of_equal_revisions_are_rolled_back),
        cmocka_unit_test(eight_functions_together_are_not_rolled_back_more_often),
        cmocka_unit_test(at_most_five_percent_of_revisions_that_fail_a_tenth_are_promoted),
        cmocka_unit_test(most_revisions_that_fail_two_percent_are_rolled_back),
        cmocka_unit_test(a_clean_release_is_quick),
        cmocka_unit_test(a_revision_without_a_good_response_costs_at_most_ten_requests),
        cmocka_unit_test(long_streams_and_slow_successes_pass_if_both_sides_have_them),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
