#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>
#include <string.h>

static void a_schedule_fires_each_time_once(void **state)
{
    struct world *w = *state;
    struct schedule_spec every = {
        .name = "tick", .cron = "@every 10s", .payload = bytes_of("t", 1)};
    w->spec.schedules = &every;
    w->spec.schedules_count = 1;
    warm_with(w, 0);
    world_run(w, 21000);
    user_query(w, 9, "invocations", "f");
    assert_non_null(strstr(w->text, "rows=2\n"));
    expect_records(w, "tenant=schedules");
}

static void schedule_with(struct world *w, struct schedule_spec *every, const char *overlap)
{
    *every = (struct schedule_spec){
        .name = "tick", .cron = "@every 10s", .payload = bytes_of("t", 1), .overlap = overlap};
    w->spec.schedules = every;
    w->spec.schedules_count = 1;
    w->spec.scale_min = 1;
    warm_with(w, 0);
}

/* World time begins at 22:13 UTC on 14 November 2023, when Berlin is an hour ahead. */
static void a_schedule_follows_its_zone(void **state)
{
    struct world *w = *state;
    struct schedule_spec nine = {.name = "nine",
                                 .cron = "0 9 * * *",
                                 .payload = bytes_of("t", 1),
                                 .timezone = "Europe/Berlin",
                                 .zone_rule = "CET-1CEST,M3.5.0,M10.5.0/3"};
    w->spec.schedules = &nine;
    w->spec.schedules_count = 1;
    warm_with(w, 0);
    user_query(w, 9, "schedules", "f");
    expect_records(w, "next_ms=1700035200000");
}

static void a_schedule_follows_the_exceptions_of_its_zone(void **state)
{
    struct world *w = *state;
    /* By the rule, 22:14 has passed today; by the exception, it comes within a minute. */
    struct schedule_spec late = {.name = "late",
                                 .cron = "14 22 * * *",
                                 .timezone = "Africa/Casablanca",
                                 .zone_rule = "<+01>-1",
                                 .zone_exceptions = "1699000000/1700050000/0"};
    w->spec.schedules = &late;
    w->spec.schedules_count = 1;
    warm_with(w, 0);
    world_run(w, 60000);
    user_query(w, 9, "schedules", "f");
    expect_records(w, "last_ms=1700000040000");
    user_query(w, 10, "schedules", "f");
    expect_records(w, "next_ms=1700082840000");
}

static void a_schedule_may_skip_while_the_last_one_runs(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    schedule_with(w, &every, "skip");
    world_run(w, 35000);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "");
    world_run(w, 2000); /* What was skipped is not made up for. */
    user_query(w, 10, "invocations", "f");
    assert_non_null(strstr(w->text, "records 10 OK rows=1\n"));
    world_run(w, 10000);
    user_query(w, 11, "invocations", "f");
    assert_non_null(strstr(w->text, "records 11 OK rows=2\n"));
}

static void a_schedule_may_replace_the_last_one(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    schedule_with(w, &every, "replace");
    world_run(w, 21000);
    user_query(w, 9, "invocations", "f");
    assert_non_null(strstr(w->text, "rows=1\n"));
    expect_records(w, "state=canceled");
    /* The next one begins once the instance no longer works on it. */
    world_run(w, 5000);
    user_query(w, 10, "invocations", "f");
    assert_non_null(strstr(w->text, "rows=1\n"));
    agent_durable_result(w, 1, 2, 1, 1, STATUS_CANCELED, "");
    world_run(w, 2000);
    user_query(w, 11, "invocations", "f");
    assert_non_null(strstr(w->text, "rows=2\n"));
}

static void a_schedule_that_is_left_out_is_forgotten(void **state)
{
    struct world *w = *state;
    struct schedule_spec every = {.name = "tick", .cron = "@every 10s"};
    w->spec.schedules = &every;
    w->spec.schedules_count = 1;
    warm_with(w, 0);
    world_run(w, 11000);
    assert_true(jobs_last_fired(&core_catalog(w->core)->jobs, "f", "tick") > 0);
    w->spec.schedules_count = 0;
    world_deploy(w, "f", 3);
    assert_int_equal(jobs_last_fired(&core_catalog(w->core)->jobs, "f", "tick"), 0);
}

static void a_schedule_that_comes_back_makes_up_for_nothing(void **state)
{
    struct world *w = *state;
    struct schedule_spec every = {.name = "tick", .cron = "@every 10s"};
    w->spec.schedules = &every;
    for (unsigned again = 0; again < 2; again++) {
        w->spec.schedules_count = 1;
        world_deploy(w, "f", 2);
        world_run(w, again == 0 ? 11000 : 1000);
        w->spec.schedules_count = 0;
        world_deploy(w, "f", 3);
        world_run(w, 60000);
    }
    user_admin(w, 8, "function.rollback", "f", "revision", "02");
    world_run(w, 1000);
    forget_lines(w);
    user_query(w, 9, "invocations", "f");
    expect(w, "u1 records 9 OK rows=1\n");
    world_run(w, 10000);
    forget_lines(w);
    user_query(w, 10, "invocations", "f");
    expect(w, "u1 records 10 OK rows=2\n");
}

static void deploying_the_same_again_shifts_no_schedule(void **state)
{
    struct world *w = *state;
    struct schedule_spec every = {.name = "tick", .cron = "@every 10s"};
    w->spec.schedules = &every;
    w->spec.schedules_count = 1;
    world_deploy(w, "f", 2);
    world_run(w, 9500);
    w->now.unix_ms += 1000; /* Its time comes while nobody looks. */
    world_deploy(w, "f", 2);
    world_run(w, 1000);
    forget_lines(w);
    user_query(w, 9, "invocations", "f");
    expect(w, "u1 records 9 OK rows=1\n");
}

/* More schedules are due each second than are served at once. */
static void every_schedule_has_its_turn(void **state)
{
    struct world *w = *state;
    enum { FUNCTIONS = 20 };
    struct schedule_spec all[SCHEDULES_MAX];
    char names[SCHEDULES_MAX][4], function[8];
    for (unsigned i = 0; i < SCHEDULES_MAX; i++) {
        (void)snprintf(names[i], sizeof names[i], "s%u", i);
        all[i] = (struct schedule_spec){.name = names[i], .cron = "@every 1s"};
    }
    w->spec.schedules = all;
    w->spec.schedules_count = SCHEDULES_MAX;
    for (unsigned i = 0; i < FUNCTIONS; i++) {
        (void)snprintf(function, sizeof function, "m%u", i);
        world_deploy(w, function, i + 2);
    }
    world_run(w, 4000);
    for (unsigned i = 0; i < FUNCTIONS; i++) {
        (void)snprintf(function, sizeof function, "m%u", i);
        for (unsigned k = 0; k < SCHEDULES_MAX; k++) {
            assert_true(jobs_last_fired(&core_catalog(w->core)->jobs, function, names[k]) > 0);
        }
    }
}

static void run_now(struct world *w, const char *schedule, const char *answer)
{
    forget_lines(w);
    user_admin(w, 7, "schedule.run", "f", "schedule", schedule);
    if (strstr(w->text, answer) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", answer, w->text);
    }
}

static void expect_runs(struct world *w, unsigned count)
{
    char rows[32];
    (void)snprintf(rows, sizeof rows, "records 9 OK rows=%u\n", count);
    forget_lines(w);
    user_query(w, 9, "invocations", "f");
    assert_non_null(strstr(w->text, rows));
}

static void a_run_on_request_is_one_extra_time(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    schedule_with(w, &every, "");
    run_now(w, "tock", "NOT_FOUND f has no such schedule");
    run_now(w, "tick", "reply 7 OK v-");
    run_now(w, "tick", "CONFLICT a run of f is due or just starting");
    world_run(w, 100);
    run_now(w, "", "reply 7 OK v-");
    expect_runs(w, 2);
    expect_records(w, "tenant=schedules");
    expect_records(w, "payload_bytes=1 ");
    world_run(w, 11000);
    expect_runs(w, 3);
}

static void a_run_on_request_needs_a_name_among_several(void **state)
{
    struct world *w = *state;
    run_now(w, "", "NOT_FOUND f has no schedule");
    struct schedule_spec two[] = {{.name = "a", .cron = "@daily"}, {.name = "b", .cron = "@daily"}};
    w->spec.schedules = two;
    w->spec.schedules_count = 2;
    deploy_with(w, 0);
    run_now(w, "", "INVALID f has several schedules");
    run_now(w, "b", "reply 7 OK v-");
}

static void a_run_on_request_overlaps_no_other(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    schedule_with(w, &every, "skip");
    w->hold = true;
    run_now(w, "", "");
    run_now(w, "", "CONFLICT");
    world_run(w, 11000); /* A time comes while the run is not committed. */
    w->hold = false;
    world_commit(w);
    world_run(w, 2000);
    run_now(w, "", "CONFLICT schedule tick has overlap: skip, and its run v-");
    expect_runs(w, 1);
}

static void a_run_on_request_drops_no_missed_time(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    schedule_with(w, &every, "");
    w->now.unix_ms += 10000;
    w->now.mono_us += 10000000;
    run_now(w, "", "CONFLICT a run of f is due");
}

static void has(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("no \"%s\" in:\n%s", text, w->text);
    }
    forget_lines(w);
}

static void runs_that_catch_up_keep_their_own_times_in_all_attempts(void **state)
{
    struct world *w = *state;
    struct schedule_spec every = {
        .name = "tick", .cron = "@every 10s", .payload = bytes_of("t", 1), .catch_up = 1};
    w->spec.schedules = &every;
    w->spec.schedules_count = 1;
    w->spec.scale_min = w->spec.scale_max = 1;
    warm_with(w, 1);
    user_admin(w, 1, "setting.set", "work.hold", "value", "maintenance");
    world_run(w, 35000);
    user_admin(w, 2, "setting.set", "work.hold", "value", "");
    world_run(w, 1100);
    has(w, "invoke v2.1 i1 t for 1700000020000\n");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    has(w, "invoke v3.1 i1 t for 1700000030000\n");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "");
    world_run(w, 2000);
    has(w, "invoke v2.2 i1 t for 1700000020000\n");
    user_query(w, 9, "invocations", "f");
    expect_records(w, "schedule=tick scheduled_ms=1700000030000");
}

static void a_run_on_request_is_scheduled_for_the_second_of_the_request(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    schedule_with(w, &every, "");
    world_run(w, 3500);
    run_now(w, "", " t for 1700000003000\n");
}

static void a_log_of_version_19_stores_no_scheduled_time(void **state)
{
    struct world *w = *state;
    struct schedule_spec every;
    world_replay_as(w, VERSION_19);
    schedule_with(w, &every, "");
    world_run(w, 11000);
    has(w, "invoke v2.1 i1 t\n");
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_schedule_fires_each_time_once),
        LED(a_schedule_follows_its_zone),
        LED(a_schedule_follows_the_exceptions_of_its_zone),
        LED(a_schedule_may_skip_while_the_last_one_runs),
        LED(a_schedule_may_replace_the_last_one),
        LED(a_schedule_that_is_left_out_is_forgotten),
        LED(a_schedule_that_comes_back_makes_up_for_nothing),
        LED(deploying_the_same_again_shifts_no_schedule),
        LED(every_schedule_has_its_turn),
        LED(a_run_on_request_is_one_extra_time),
        LED(a_run_on_request_needs_a_name_among_several),
        LED(a_run_on_request_overlaps_no_other),
        LED(a_run_on_request_drops_no_missed_time),
        LED(runs_that_catch_up_keep_their_own_times_in_all_attempts),
        LED(a_run_on_request_is_scheduled_for_the_second_of_the_request),
        LED(a_log_of_version_19_stores_no_scheduled_time),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
