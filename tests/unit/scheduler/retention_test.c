/* The setting retention.payloads at the leader, markers, and what a survey makes of reports. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "proto/stored_versions.h"
#include "scheduler/core/cluster/backup_restore.h"
#include "scheduler/core/cluster/survey.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <stdio.h>

enum { HOUR_MS = 3600 * 1000, DAY_MS = 24 * HOUR_MS };
/* Under a limit of 90 s. */
enum { KEPT_MS = 60000, END_MS = 5000 };

static void limit_is(struct world *w, const char *value)
{
    user_admin(w, 90, "setting.set", RETENTION_SETTING, "value", value);
    assert_non_null(strstr(w->text, "u1 reply 90 OK\n"));
    assert_non_null(strstr(w->text, "a1 lead")); /* agents hear of it */
    forget_lines(w);
}

static const struct job_table *jobs(const struct world *w)
{
    return &core_catalog(w->core)->jobs;
}

/* An invocation that waits for so long, and would be kept for ever. */
static const struct job *spawn_long(struct world *w, unsigned n, uint64_t delay_ms)
{
    struct spawn s = payload("x");
    s.ttl_ms = SPAWN_TTL_MS_MAX;
    s.delay_ms = delay_ms;
    user_spawn(w, 1, 7, &s);
    forget_lines(w);
    const struct job *j = jobs_find(jobs(w), invocation_n(w, n));
    assert_non_null(j);
    return j;
}

static void apply_at(struct world *w, uint64_t time_ms, struct command c, enum status_code code)
{
    c.time_ms = time_ms;
    c.by = "";
    assert_int_equal(core_apply(w->core, w->now, ++w->index, &c, nullptr).code, code);
}

static void fails_at(struct world *w, uint64_t time_ms, struct id128 id)
{
    const struct command c = {
        .type = COMMAND_FINISH,
        .command_finish = {.invocation = id, .code = STATUS_FAILED, .message = "", .node = ""}};
    apply_at(w, time_ms, c, STATUS_OK);
}

static void the_setting_has_bounds(void **)
{
    struct errmsg msg = {.text = ""};
    assert_int_equal(setting_check(RETENTION_SETTING, "10s", nullptr).code, STATUS_OK);
    assert_int_equal(setting_check(RETENTION_SETTING, "7d", nullptr).code, STATUS_OK);
    assert_int_equal(setting_check(RETENTION_SETTING, "9999ms", nullptr).code, STATUS_INVALID);
    assert_int_equal(setting_check(RETENTION_SETTING, "168h1ms", &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text,
                        "retention.payloads: 168h1ms is not between 10s and 168h, 7 days");
}

static void the_state_forgets_a_sweep_before_seven_days(void **state)
{
    struct world *w = *state;
    const struct job *j = spawn_long(w, 1, SPAWN_DELAY_MS_MAX);
    assert_int_equal(j->end_ms - j->created_ms, 161 * HOUR_MS);
    fails_at(w, j->created_ms + HOUR_MS, j->id);
    assert_int_equal(j->end_ms - j->created_ms, 162 * HOUR_MS);
}

static void a_delay_must_fit(void **state)
{
    struct world *w = *state;
    struct spawn s = payload("x");
    limit_is(w, "90s");
    s.delay_ms = KEPT_MS - END_MS;
    user_spawn(w, 1, 7, &s);
    expect(w, "u1 spawn_reply 7 INVALID delay and at must be less than 55s from now: "
              "retention.payloads is 90s\n");
    const struct job *j = spawn_long(w, 1, KEPT_MS - END_MS - 1);
    assert_int_equal(j->end_ms - j->created_ms, KEPT_MS - END_MS);
}

static void redrives_end_with_its_time(void **state)
{
    struct world *w = *state;
    limit_is(w, "90s");
    const struct job *j = spawn_long(w, 1, 1000);
    const struct command again = {.type = COMMAND_REDRIVE, .command_redrive = {j->id}};
    uint64_t last_ms = j->created_ms + KEPT_MS - END_MS;
    fails_at(w, j->created_ms, j->id);
    apply_at(w, last_ms - 1, again, STATUS_OK);
    assert_int_equal(j->end_ms, last_ms);
    fails_at(w, last_ms, j->id);
    apply_at(w, last_ms, again, STATUS_CONFLICT);
    assert_int_equal(j->end_ms, j->created_ms + KEPT_MS);
}

static void a_shorter_limit_cuts_what_is_there(void **state)
{
    struct world *w = *state;
    const struct job *waits = spawn_long(w, 1, DAY_MS), *dead = spawn_long(w, 2, DAY_MS);
    fails_at(w, dead->created_ms, dead->id);
    limit_is(w, "90s");
    world_run(w, 100);
    assert_int_equal(waits->end_ms - waits->created_ms, KEPT_MS - END_MS);
    assert_true(waits->delayed);
    assert_int_equal(dead->end_ms - dead->created_ms, KEPT_MS);
    world_run(w, KEPT_MS + 100);
    assert_int_equal(jobs_count(jobs(w)), 0);
}

static void more_are_cut_than_one_command_takes(void **state)
{
    struct world *w = *state;
    world_replay_as(w, 1);
    uint64_t now_ms = core_wall_ms(w->core, w->now);
    for (uint64_t i = 1; i <= JOB_EXPIRE_MAX + 1; i++) {
        const struct command c = {.type = COMMAND_SPAWN,
                                  .command_spawn = {.invocation = {1, i},
                                                    .function = "f",
                                                    .tenant = "t",
                                                    .key = "",
                                                    .priority = 5,
                                                    .not_before_ms = now_ms + DAY_MS,
                                                    .deadline_at_ms = now_ms + 167 * HOUR_MS,
                                                    .schedule = ""}};
        apply_at(w, now_ms, c, STATUS_OK);
    }
    world_raise(w, VERSION_5);
    world_run(w, 200);
    for (const struct job *j = jobs(w)->jobs; j != nullptr; j = j->hh.next) {
        assert_int_equal(j->end_ms - now_ms, 161 * HOUR_MS);
    }
}

/* A snapshot has them by slot, and the third takes the slot of the first. */
static void the_oldest_comes_first_after_a_snapshot(void **state)
{
    struct world *w = *state;
    struct buffer snapshot = {};
    const struct job *first = spawn_long(w, 1, DAY_MS);
    const struct id128 second = spawn_long(w, 2, DAY_MS)->id;
    const struct command purge = {.type = COMMAND_PURGE, .command_purge = {first->id}};
    fails_at(w, first->created_ms, first->id);
    apply_at(w, first->created_ms, purge, STATUS_OK);
    const struct id128 third = spawn_long(w, 3, DAY_MS)->id;
    world_snapshot(w, &snapshot);
    void *other = nullptr;
    assert_int_equal(world_setup(&other), 0);
    struct world *o = other;
    assert_int_equal(
        core_restore(o->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    const struct job *oldest = jobs_oldest(jobs(o)), *newest = jobs_find(jobs(o), third);
    assert_ptr_equal(oldest, jobs_find(jobs(o), second));
    assert_ptr_equal(oldest->hh.next, newest);
    assert_ptr_equal(newest->hh.prev, oldest);
    assert_ptr_equal(oldest->hh.tbl->tail, &newest->hh);
    assert_int_equal(world_teardown(&other), 0);
    buffer_close(&snapshot);
}

static void a_restore_that_was_left_is_given_up(void **state)
{
    struct world *w = *state;
    struct buffer with = {}, without = {};
    struct command piece = {
        .type = COMMAND_RESTORE,
        .by = "",
        .command_restore = {.total = 100, .data = bytes_of("an input", 8), .hold = ""}};
    world_lead(w, WORLD_TERM);
    assert_int_equal(world_apply(w, &piece).code, STATUS_OK);
    world_tick(w, 10);
    world_tick(w, HOUR_MS - 1);
    piece.command_restore.restore.low++; /* Its client is still uploading. */
    assert_int_equal(world_apply(w, &piece).code, STATUS_OK);
    world_tick(w, 10);
    world_tick(w, HOUR_MS - 1);
    world_snapshot(w, &with);
    assert_non_null(memmem(with.data, with.size, "an input", 8));
    world_tick(w, 1);
    world_snapshot(w, &without);
    assert_null(memmem(without.data, without.size, "an input", 8));
    buffer_close(&with);
    buffer_close(&without);
}

/* ---- Markers ---- */

static void on_marker(void *data, struct status s, const char *, uint64_t)
{
    *(enum status_code *)data = s.code;
}

static enum status_code marker_put(struct world *w, const char *text)
{
    const struct digest file = {{7}};
    enum status_code code = STATUS_UNKNOWN;
    core_marker_spawn(w->core, w->now, text, &file, on_marker, &code);
    world_commit(w);
    return code;
}

/* A cluster with a marker, whose only invocation has come and gone. */
static struct world *marked(void **state, char text[MARKER_TEXT_BYTES])
{
    struct world *w = *state;
    assert_false(core_marker_due(w->core, w->now, text));
    const struct job *j = spawn_long(w, 1, DAY_MS);
    const struct command purge = {.type = COMMAND_PURGE, .command_purge = {j->id}};
    uint64_t now_ms = j->created_ms;
    fails_at(w, now_ms, j->id);
    apply_at(w, now_ms, purge, STATUS_OK);
    assert_true(core_marker_due(w->core, w->now, text));
    assert_int_equal(marker_put(w, text), STATUS_OK);
    return w;
}

static void a_marker_is_in_no_list(void **state)
{
    char text[MARKER_TEXT_BYTES];
    struct world *w = marked(state, text);
    user_query(w, 8, "invocations", "");
    user_query(w, 9, "tenants", "");
    world_run(w, 200);
    expect(w, "u1 records 8 OK rows=0\nu1 records 9 OK rows=0\n");
    user_query(w, 10, "invocation", "v-");
    assert_non_null(strstr(w->text, "u1 records 10 NOT_FOUND"));
    assert_int_equal(core_stats(w->core).jobs, 0);
    assert_int_equal(core_stats(w->core).jobs_done, 0);
    user_admin(w, 11, "function.delete", "f", nullptr, nullptr);
    assert_true(catalog_is_empty(core_catalog(w->core)));
    assert_int_equal(jobs(w)->markers_count, 1);
}

static void no_user_spawns_a_marker(void **state)
{
    struct world *w = *state;
    struct spawn s = payload("x");
    s.function = JOB_MARKER_NAME;
    user_spawn(w, 1, 7, &s);
    assert_null(strstr(w->text, " OK"));
    assert_int_equal(jobs(w)->markers_count, 0);
}

static void count_payload(void *data, const struct digest *)
{
    ++*(unsigned *)data;
}

/* How many markers a core has that is restored from what `encode` makes. */
static uint32_t markers_after(struct world *w, const char *text,
                              struct status (*encode)(const struct core_pin *, struct parts *))
{
    struct parts parts = {};
    struct buffer all = {};
    struct core_pin *pin = core_pin(w->core);
    assert_int_equal(encode(pin, &parts).code, STATUS_OK);
    core_unpin(w->core, pin);
    for (size_t i = 0; i < parts.count; i++) {
        assert_true(status_is_ok(buffer_append(&all, parts.items[i].data, parts.items[i].size)));
    }
    void *other = nullptr;
    assert_int_equal(world_setup(&other), 0);
    struct world *o = other;
    assert_int_equal(core_restore(o->core, w->now, bytes_of(all.data, all.size), nullptr).code,
                     STATUS_OK);
    uint32_t count = jobs(o)->markers_count;
    assert_int_equal(memmem(all.data, all.size, text, strlen(text)) != nullptr, count);
    assert_int_equal(jobs(o)->retention_ms, jobs(w)->retention_ms);
    assert_int_equal(world_teardown(&other), 0);
    parts_close(&parts);
    buffer_close(&all);
    return count;
}

static void a_marker_is_in_snapshots_and_in_no_backup(void **state)
{
    char text[MARKER_TEXT_BYTES];
    unsigned all = 0, of_work = 0;
    struct world *w = marked(state, text);
    limit_is(w, "24h");
    assert_int_equal(markers_after(w, text, core_pin_encode), 1);
    assert_int_equal(markers_after(w, text, core_pin_encode_work), 0);
    core_payloads(w->core, count_payload, &all);
    core_payloads_of_work(w->core, count_payload, &of_work);
    assert_int_equal(all, 1);
    assert_int_equal(of_work, 0);
}

static void markers_come_daily_and_go_as_invocations_do(void **state)
{
    char text[MARKER_TEXT_BYTES];
    struct world *w = marked(state, text);
    limit_is(w, "70s");
    world_run(w, 9900);
    assert_false(core_marker_due(w->core, w->now, text));
    world_run(w, 200);
    assert_true(core_marker_due(w->core, w->now, text));
    world_run(w, 37000);
    assert_int_equal(jobs(w)->markers_count, 0);
    assert_null(jobs(w)->payloads);
}

static void there_are_only_so_many_markers(void **state)
{
    char text[MARKER_TEXT_BYTES];
    struct world *w = marked(state, text);
    for (int i = 1; i < JOB_MARKERS_MAX; i++) {
        assert_int_equal(marker_put(w, text), STATUS_OK);
    }
    assert_int_equal(marker_put(w, text), STATUS_LIMIT);
}

/* ---- Surveys ---- */

static void report(struct survey *s, const char *peer, uint64_t age_ms, const char *marker,
                   const char *error)
{
    struct retention_finding f = {"log", 1, "a-file", age_ms, 100, marker, error};
    (void)survey_take(s, peer, &(struct retention_report){.findings = &f, .findings_count = 1});
}

static void expect_rows(const struct survey *s, const char *wanted)
{
    struct table t = {.count = 0};
    char all[512] = "";
    survey_rows(s, &t);
    for (size_t i = 0; i < t.count; i++) {
        const struct pair *p = t.rows[i].fields;
        (void)snprintf(all + strlen(all), sizeof all - strlen(all), "%s %s %s\n", p[0].value,
                       p[2].value, p[6].value);
    }
    assert_string_equal(all, wanted);
    arena_close(&t.arena);
}

static void a_survey_judges_each_report_once(void **)
{
    struct survey s = {.time_ms = 1};
    for (const char *peer = "a\0b\0c\0d\0e\0"; *peer != '\0'; peer += 2) {
        survey_expect(&s, peer, nullptr);
    }
    survey_expect(&s, "f", "it is away");
    report(&s, "a", 100, "", "");
    report(&s, "a", 999, "", "");
    report(&s, "stranger", 999, "", "");
    report(&s, "c", 0, "a-copy", "");
    report(&s, "b", 101, "", "");
    report(&s, "d", 0, "", "it cannot be read");
    survey_end(&s);
    expect_rows(&s, "b too_old a-file\nc marker a-copy\nd unknown it cannot be read\n"
                    "e unknown it did not report in time\nf unknown it is away\na ok a-file\n");
    assert_int_equal(s.found, 2);
    assert_int_equal(s.unknown, 3);
    assert_string_equal(s.first, "c has an expired tracer record in a-copy");
    survey_close(&s);
}

static void many_who_are_away_hide_no_finding(void **)
{
    struct survey s = {.time_ms = 1};
    struct table t = {.count = 0};
    for (int i = 0; i <= SURVEY_ROWS_MAX; i++) {
        survey_expect(&s, "away", "it is away");
    }
    survey_expect(&s, "z", nullptr);
    report(&s, "z", 101, "", "");
    survey_end(&s);
    survey_rows(&s, &t);
    assert_int_equal(s.unknown, SURVEY_ROWS_MAX + 1);
    assert_int_equal(t.count, SURVEY_ROWS_MAX + 1);
    assert_string_equal(t.rows[SURVEY_ROWS_MAX].fields[2].value, "too_old");
    arena_close(&t.arena);
    survey_close(&s);
}

static void what_is_found_is_an_alert_until_it_is_gone(void **state)
{
    struct world *w = *state;
    core_retention_found(w->core, 2, "s1 has an expired tracer record in x");
    user_query(w, 7, "alerts", "");
    expect_records(w, "kept_too_long");
    expect_records(w, "s1 has an expired tracer record in x");
    core_retention_found(w->core, 0, "");
    user_query(w, 8, "alerts", "");
    assert_null(strstr(w->records, "kept_too_long"));
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)
#define EMPTY(name) cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_setting_has_bounds),
        LED(the_state_forgets_a_sweep_before_seven_days),
        LED(a_delay_must_fit),
        LED(redrives_end_with_its_time),
        LED(a_shorter_limit_cuts_what_is_there),
        LED(more_are_cut_than_one_command_takes),
        LED(the_oldest_comes_first_after_a_snapshot),
        EMPTY(a_restore_that_was_left_is_given_up),
        LED(a_marker_is_in_no_list),
        LED(no_user_spawns_a_marker),
        LED(a_marker_is_in_snapshots_and_in_no_backup),
        LED(markers_come_daily_and_go_as_invocations_do),
        LED(there_are_only_so_many_markers),
        cmocka_unit_test(a_survey_judges_each_report_once),
        cmocka_unit_test(many_who_are_away_hide_no_finding),
        LED(what_is_found_is_an_alert_until_it_is_gone),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
