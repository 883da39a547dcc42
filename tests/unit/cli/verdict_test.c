/* From the requests of a run to its values, its verdict and its report. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/exercise/report_forms.h"
#include "cli/exercise/verdict.h"

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

constexpr uint64_t MS = 1000;

enum { FAULT_MS = 1000, HEALTHY_MS = 3000, END_MS = 4000, EVERY_MS = 10 };

struct run {
    struct exercise exercise;
    struct exercise_trial trial;
    struct findings findings;
};

/* A request each 10 ms, answered after 1 ms. Those that are planned in [from_ms, to_ms) are sent
 * again until to_ms, or fail. */
static void requests_make(struct samples *s, uint64_t from_ms, uint64_t to_ms, bool fail)
{
    samples_close(s);
    for (uint64_t ms = 0; ms < END_MS; ms += EVERY_MS) {
        bool hit = ms >= from_ms && ms < to_ms;
        uint64_t sent_us = (hit && !fail ? to_ms : ms) * MS;
        assert_true(samples_add(s, ms * MS));
        s->items[s->count - 1] = (struct sample){.planned_us = ms * MS,
                                                 .sent_us = sent_us,
                                                 .answered_us = sent_us + MS,
                                                 .succeeded = !(hit && fail),
                                                 .failed = hit && fail};
    }
}

static void limit_set(struct run *r, enum criterion c, uint64_t value)
{
    r->exercise.criteria[c] = (struct bound){.set = true, .value = value};
}

/* One scheduler of three is killed, and no request notices. */
static int setup(void **state)
{
    static const char *targets[] = {"scheduler/s1"};
    struct run *r = *state = calloc(1, sizeof *r);
    r->exercise = (struct exercise){.name = "drill",
                                    .text = bytes_of("exercise: drill\n", 16),
                                    .steps = {{.fault = STEP_PROCESS_KILL}},
                                    .steps_count = 1};
    limit_set(r, CRITERION_RTO, 500);
    trial_init(&r->trial, &r->exercise);
    r->trial.steps[0] = (struct trial_step){.step = &r->exercise.steps[0],
                                            .targets = targets,
                                            .targets_count = 1,
                                            .ordered = true,
                                            .ordered_us = FAULT_MS * MS,
                                            .took_effect = true,
                                            .evidence = ""};
    r->trial.during_us = FAULT_MS * MS;
    r->trial.after_us = HEALTHY_MS * MS;
    r->trial.ended_us = END_MS * MS;
    r->findings = (struct findings){
        .to_us = END_MS * MS, .schedulers = 3, .recheck = {.acknowledged = 400, .complete = true}};
    requests_make(&r->findings.spawns, 0, 0, false);
    requests_make(&r->findings.calls, 0, 0, false);
    return 0;
}

static int teardown(void **state)
{
    struct run *r = *state;
    findings_close(&r->findings);
    trial_close(&r->trial);
    free(r);
    return 0;
}

static enum verdict judge(struct run *r)
{
    r->trial.verdict = VERDICT_NONE;
    memset(r->trial.values, 0, sizeof r->trial.values);
    findings_apply(&r->findings, &r->trial);
    verdict_judge(&r->trial);
    return r->trial.verdict;
}

static uint64_t value(const struct run *r, enum criterion c)
{
    assert_true(r->trial.values[c].set);
    return r->trial.values[c].value;
}

static void successes_between_the_order_and_the_fault_do_not_end_the_outage(void **state)
{
    struct run *r = *state;
    requests_make(&r->findings.calls, 1100, 1400, false);
    limit_set(r, CRITERION_RTO, 311);
    assert_int_equal(judge(r), VERDICT_PASSED);
    assert_int_equal(value(r, CRITERION_RTO), 311);
    limit_set(r, CRITERION_RTO, 310);
    assert_int_equal(judge(r), VERDICT_FAILED);
    assert_string_equal(r->trial.why, "rto is 311ms, the limit is 310ms");
}

static void a_late_answer_to_an_earlier_request_is_no_recovery(void **state)
{
    struct run *r = *state;
    requests_make(&r->findings.calls, FAULT_MS, 1800, true);
    r->findings.calls.items[FAULT_MS / EVERY_MS - 1].answered_us = 1400 * MS;
    assert_int_equal(judge(r), VERDICT_FAILED);
    assert_int_equal(value(r, CRITERION_RTO), 801);
}

static void an_outage_across_two_faults_counts_once_and_whole(void **state)
{
    struct run *r = *state;
    r->trial.steps[1] = r->trial.steps[0];
    r->trial.steps[1].ordered_us = 2000 * MS;
    r->trial.steps_count = 2;
    for (size_t step = 0; step < 2; step++) {
        uint64_t from_ms = step == 0 ? 1300 : 1900;
        requests_make(&r->findings.calls, from_ms, from_ms + 800, true);
        assert_int_equal(judge(r), VERDICT_FAILED);
        assert_int_equal(r->findings.recovery[step].us, 811 * MS);
        assert_int_equal(r->findings.recovery[1 - step].us, 11 * MS);
    }
}

static void a_cluster_that_does_not_recover_does_not_pass(void **state)
{
    struct run *r = *state;
    requests_make(&r->findings.spawns, 1100, END_MS, true);
    assert_int_equal(judge(r), VERDICT_FAILED);
    limit_set(r, CRITERION_RTO, 60000);
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
}

static void the_end_of_a_fault_is_no_recovery_of_the_probe(void **state)
{
    struct run *r = *state;
    r->exercise.steps[0].fault = STEP_NET_CUT;
    r->trial.steps[0].spares_quorum = true;
    r->trial.steps[0].begun_us = FAULT_MS * MS;
    r->trial.steps[0].until_us = 1400 * MS;
    requests_make(&r->findings.calls, FAULT_MS, 1300, true);
    assert_int_equal(judge(r), VERDICT_PASSED);
    requests_make(&r->findings.calls, FAULT_MS, 1400, true);
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
}

static void a_full_disk_may_refuse_spawns_only_while_it_lasts(void **state)
{
    struct run *r = *state;
    r->exercise.steps[0].fault = STEP_DISK_FULL;
    r->trial.steps[0].ended_us = 2000 * MS;
    requests_make(&r->findings.spawns, FAULT_MS, 2100, false);
    r->trial.steps[0].spares_quorum = true; /* Another scheduler had to take over. */
    assert_int_equal(judge(r), VERDICT_FAILED);
    r->trial.steps[0].spares_quorum = false;
    assert_int_equal(judge(r), VERDICT_PASSED);
    requests_make(&r->findings.spawns, FAULT_MS, 2600, false);
    assert_int_equal(judge(r), VERDICT_FAILED);
}

static void latency_counts_from_the_planned_time(void **state)
{
    struct run *r = *state;
    requests_make(&r->findings.spawns, 1100, 1400, false);
    assert_int_equal(judge(r), VERDICT_PASSED);
    assert_in_range(value(r, CRITERION_P99), 270, 280);
    assert_int_equal(samples_count(&r->findings.spawns, 0, FAULT_MS * MS).max_us, MS);
}

static void errors_count_from_the_first_fault_on(void **state)
{
    struct run *r = *state;
    limit_set(r, CRITERION_CALL_ERRORS, 0);
    requests_make(&r->findings.calls, 900, FAULT_MS, true);
    assert_int_equal(judge(r), VERDICT_PASSED);
    requests_make(&r->findings.calls, 900, FAULT_MS + EVERY_MS, true);
    assert_int_equal(judge(r), VERDICT_FAILED);
    assert_int_equal(value(r, CRITERION_CALL_ERRORS), 3334);
    assert_int_equal(value(r, CRITERION_ERRORS), 1667);
}

static void a_fault_without_effect_or_a_skipped_step_is_not_measured(void **state)
{
    struct run *r = *state;
    r->trial.steps[0].took_effect = false;
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
    r->trial.steps[0].took_effect = true;
    r->trial.steps[0].ordered = false;
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
}

static void lost_or_repeated_work_fails_whatever_else_is_unknown(void **state)
{
    struct run *r = *state;
    r->trial.steps[0].took_effect = false;
    findings_gap(&r->findings, (struct gap){1500 * MS, 2600 * MS, true});
    r->findings.recheck = (struct recheck){.acknowledged = 400, .lost = 1, .unchecked = 5};
    assert_int_equal(judge(r), VERDICT_FAILED);
    assert_string_equal(r->trial.why, "lost is 1, the limit is 0");
    r->findings.recheck = (struct recheck){.twice = 1};
    assert_int_equal(judge(r), VERDICT_FAILED);
    /* The conductor decides this before the journal is checked. */
    r->trial.verdict = VERDICT_NOT_MEASURED;
    verdict_judge(&r->trial);
    assert_int_equal(r->trial.verdict, VERDICT_FAILED);
}

static void an_incomplete_check_gives_no_zero(void **state)
{
    struct run *r = *state;
    r->findings.recheck = (struct recheck){.acknowledged = 400, .unchecked = 1};
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
    assert_false(r->trial.values[CRITERION_LOST].set);
    r->findings.recheck = (struct recheck){.complete = true};
    limit_set(r, CRITERION_LOST, 0);
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
    /* The unchecked spawns may exceed a limit that the known losses meet. */
    limit_set(r, CRITERION_LOST, 5);
    r->findings.recheck = (struct recheck){.acknowledged = 400, .lost = 1, .unchecked = 100};
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
}

static void a_stalled_or_isolated_client_measures_no_times(void **state)
{
    struct run *r = *state;
    findings_gap(&r->findings, (struct gap){0, 900 * MS, false});
    assert_int_equal(judge(r), VERDICT_PASSED);
    findings_gap(&r->findings, (struct gap){1100 * MS, 2200 * MS, false});
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
    assert_false(r->trial.values[CRITERION_RTO].set);
    /* The only scheduler is the target. */
    r->findings.schedulers = 1;
    assert_int_equal(judge(r), VERDICT_PASSED);
    findings_gap(&r->findings, (struct gap){1100 * MS, 2200 * MS, true});
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
}

static void too_many_gaps_are_not_measured(void **state)
{
    struct run *r = *state;
    for (uint64_t i = 0; i <= FINDINGS_GAPS_MAX; i++) {
        assert_int_equal(judge(r), VERDICT_PASSED);
        findings_gap(&r->findings, (struct gap){2 * i + 1, 2 * i + 2, true});
    }
    assert_int_equal(judge(r), VERDICT_NOT_MEASURED);
}

static void a_verdict_stays_and_a_pass_needs_a_criterion(void **state)
{
    struct run *r = *state;
    r->exercise.criteria[CRITERION_RTO].set = false;
    verdict_judge(&r->trial);
    assert_int_equal(r->trial.verdict, VERDICT_NOT_MEASURED);
    r->trial.verdict = VERDICT_ABORTED;
    findings_apply(&r->findings, &r->trial);
    verdict_judge(&r->trial);
    assert_int_equal(r->trial.verdict, VERDICT_ABORTED);
}

static char *form_of(const struct run *r, const struct findings *f,
                     void (*form)(const struct report *r, FILE *to))
{
    char *text = nullptr;
    size_t size = 0;
    struct report report;
    FILE *to = open_memstream(&text, &size);
    report_init(&report, &r->trial, f);
    form(&report, to);
    report_close(&report);
    assert_int_equal(fclose(to), 0);
    return text;
}

static void the_text_of_users_stays_text_in_each_form(void **state)
{
    struct run *r = *state;
    const char *odd = "<b id=\"x\">\x1b[2J\xff\nverdict";
    (void)judge(r);
    r->exercise.why = r->trial.by = r->trial.steps[0].evidence = odd;
    r->exercise.text = bytes_of(odd, strlen(odd));
    trial_note(&r->trial, "%s", odd);
    trial_guard(&r->trial, odd, odd, odd, true);
    const struct findings *loads[] = {&r->findings, nullptr};
    for (size_t i = 0; i < 2; i++) {
        char *html = form_of(r, loads[i], report_html), *text = form_of(r, loads[i], report_text);
        char *json = form_of(r, loads[i], report_json);
        assert_non_null(strstr(html, "&#60;b id=&#34;x&#34;&#62;?[2J?"));
        assert_null(strstr(html, "<b id"));
        assert_null(strstr(text, "\x1b"));
        assert_null(strstr(text, "\nverdict"));
        json_t *root = json_loads(json, 0, nullptr);
        assert_string_equal(json_string_value(json_object_get(root, "by")),
                            "<b id=\"x\">\x1b[2J?\nverdict");
        json_decref(root);
        free(html);
        free(text);
        free(json);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(successes_between_the_order_and_the_fault_do_not_end_the_outage),
        TEST(a_late_answer_to_an_earlier_request_is_no_recovery),
        TEST(an_outage_across_two_faults_counts_once_and_whole),
        TEST(a_cluster_that_does_not_recover_does_not_pass),
        TEST(the_end_of_a_fault_is_no_recovery_of_the_probe),
        TEST(a_full_disk_may_refuse_spawns_only_while_it_lasts),
        TEST(latency_counts_from_the_planned_time),
        TEST(errors_count_from_the_first_fault_on),
        TEST(a_fault_without_effect_or_a_skipped_step_is_not_measured),
        TEST(lost_or_repeated_work_fails_whatever_else_is_unknown),
        TEST(an_incomplete_check_gives_no_zero),
        TEST(a_stalled_or_isolated_client_measures_no_times),
        TEST(too_many_gaps_are_not_measured),
        TEST(a_verdict_stays_and_a_pass_needs_a_criterion),
        TEST(the_text_of_users_stays_text_in_each_form),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
