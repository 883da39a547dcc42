/* The replicated backup schedule, and the alerts backup_fails, backup_overdue and no_redundancy. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/dates.h"
#include "common/mem.h"
#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, world_setup_led, world_teardown)
#define SECRET "very-secret-key"

enum { HOUR_MS = 3600000, EVERY_MS = 6 * HOUR_MS, GRACE_MS = HOUR_MS, PATIENCE_MS = 10000 };

static struct status apply(struct world *w, struct command cmd)
{
    cmd.by = "user/root";
    cmd.time_ms = w->now.unix_ms;
    return world_apply(w, &cmd);
}

static struct world *empty_world(void)
{
    void *state;
    assert_int_equal(world_setup(&state), 0);
    return state;
}

static void world_end(void *w)
{
    assert_int_equal(world_teardown(&w), 0);
}

static struct backup_spec bucket(const char *to, enum backup_origin origin)
{
    return (struct backup_spec){
        .to = to, .every_ms = EVERY_MS, .keep = 3, .credentials = SECRET, .origin = origin};
}

static enum status_code spec_apply(struct world *w, struct backup_spec *k)
{
    return apply(w, (struct command){.type = COMMAND_BACKUP_SCHEDULE,
                                     .command_backup_schedule = {.spec = k,
                                                                 .spec_count = k != nullptr}})
        .code;
}

static void report(struct world *w, const char *failure)
{
    struct backup_report r = {.every_ms = EVERY_MS};
    (void)snprintf(r.failure, sizeof r.failure, "%s", failure);
    core_backups_report(w->core, w->now, &r);
}

static void schedule(struct world *w, const char *to)
{
    struct backup_spec k = bucket(to, BACKUP_BY_COMMAND);
    assert_int_equal(spec_apply(w, &k), STATUS_OK);
    report(w, "");
}

static void set(struct world *w, const char *key, const char *value)
{
    const struct command cmd = {.type = COMMAND_SETTING, .command_setting = {key, value}};
    assert_int_equal(apply(w, cmd).code, STATUS_OK);
}

static void stored(struct world *w, uint64_t unix_ms)
{
    char date[DATE_STRING_BYTES], value[DATE_STRING_BYTES + 8];
    date_format(unix_ms, date);
    (void)snprintf(value, sizeof value, "%s s1", date);
    set(w, BACKUP_STORED_SETTING, value);
}

/* No tick is needed: a query looks at everything. */
static void pass(struct world *w, uint64_t ms)
{
    w->now.unix_ms += ms;
    w->now.mono_us += ms * 1000;
}

static bool alerts(struct world *w, const char *text)
{
    forget_lines(w);
    user_query(w, 70, "alerts", "");
    assert_non_null(strstr(w->text, "u1 records 70 OK"));
    return strstr(w->records, text) != nullptr;
}

/* Another scheduler, which has only the replicated state, and does not lead yet. */
static struct world *successor(struct world *w)
{
    struct buffer snapshot = {};
    struct world *next = empty_world();
    next->now = w->now;
    next->index = w->index;
    report(next, ""); /* A starting scheduler reports before it has any state. */
    world_snapshot(w, &snapshot);
    assert_int_equal(
        core_restore(next->core, next->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    buffer_close(&snapshot);
    assert_int_equal(catalog_digest(core_catalog(next->core)),
                     catalog_digest(core_catalog(w->core)));
    return next;
}

static void lead(struct world *w)
{
    world_lead(w, WORLD_TERM + 1);
    user_open(w, 1);
}

/* ---- The schedule ---- */

static void a_snapshot_has_the_schedule_and_its_credentials(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    struct world *next = successor(w);
    const struct backup_spec *k = core_catalog(next->core)->backup;
    assert_string_equal(k->to, "s3://one");
    assert_string_equal(k->credentials, SECRET);
    assert_string_equal(k->by, "user/root");
    world_end(next);
}

static void a_section_does_not_replace_the_schedule_of_a_command(void **state)
{
    struct world *w = *state;
    struct backup_spec section = bucket("s3://section", BACKUP_BY_SECTION);
    assert_int_equal(spec_apply(w, &section), STATUS_OK);
    schedule(w, "s3://one");
    assert_int_equal(spec_apply(w, &section), STATUS_CONFLICT);
    struct command removal = {
        .type = COMMAND_BACKUP_SCHEDULE, .by = "scheduler/s1", .time_ms = w->now.unix_ms};
    assert_int_equal(world_apply(w, &removal).code, STATUS_CONFLICT);
    assert_string_equal(core_catalog(w->core)->backup->to, "s3://one");
    assert_int_equal(spec_apply(w, nullptr), STATUS_OK);
    assert_int_equal(spec_apply(w, nullptr), STATUS_NOT_FOUND);
    assert_int_equal(spec_apply(w, &section), STATUS_OK);
}

static void a_refused_schedule_changes_nothing(void **state)
{
    static char text[BACKUP_SPEC_TEXT_BYTES_MAX + 2];
    struct world *w = *state;
    struct backup_spec k = bucket("s3://one", BACKUP_BY_COMMAND), none = bucket("", 0);
    memset(text, 'x', BACKUP_SPEC_TEXT_BYTES_MAX);
    k.endpoint_ca = text;
    assert_int_equal(spec_apply(w, &k), STATUS_OK);
    text[BACKUP_SPEC_TEXT_BYTES_MAX] = 'x';
    k.to = "s3://two";
    assert_int_equal(spec_apply(w, &k), STATUS_LIMIT);
    assert_int_equal(spec_apply(w, &none), STATUS_INVALID);
    assert_string_equal(core_catalog(w->core)->backup->to, "s3://one");
}

static void backup_of(struct world *w, bool idle, struct buffer *out)
{
    struct parts parts = {};
    struct core_pin *pin = mem_must(core_pin(w->core));
    assert_int_equal((idle ? core_pin_encode_idle : core_pin_encode_work)(pin, &parts).code,
                     STATUS_OK);
    core_unpin(w->core, pin);
    for (size_t i = 0; i < parts.count; i++) {
        assert_int_equal(buffer_append(out, parts.items[i].data, parts.items[i].size).code,
                         STATUS_OK);
    }
    parts_close(&parts);
}

/* The state also holds the newest audit records. */
static void no_backup_or_audit_record_has_the_credentials(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    for (int idle = 0; idle < 2; idle++) {
        struct buffer b = {};
        backup_of(w, idle != 0, &b);
        assert_non_null(memmem(b.data, b.size, "backup.schedule", strlen("backup.schedule")));
        assert_null(memmem(b.data, b.size, SECRET, strlen(SECRET)));
        buffer_close(&b);
    }
}

static struct world *restored_from(struct world *w, const char *own_target)
{
    struct buffer b = {};
    struct world *next = empty_world();
    lead(next);
    if (own_target != nullptr) {
        schedule(next, own_target);
    }
    backup_of(w, false, &b);
    const struct command cmd = {
        .type = COMMAND_RESTORE,
        .command_restore = {
            .restore = {1, 1}, .total = b.size, .data = bytes_of(b.data, b.size), .hold = ""}};
    assert_int_equal(apply(next, cmd).code, STATUS_OK);
    buffer_close(&b);
    return next;
}

static void a_restored_schedule_is_overdue_until_it_is_set_or_ended(void **state)
{
    schedule(*state, "s3://one");
    struct world *next = restored_from(*state, nullptr);
    assert_int_equal(core_catalog(next->core)->backup->origin, BACKUP_BY_RESTORE);
    assert_true(alerts(next, "backups to s3://one have not resumed since the restore"));
    assert_int_equal(spec_apply(next, nullptr), STATUS_OK);
    assert_false(alerts(next, "backup_"));
    world_end(next);
}

static void a_restore_keeps_the_schedule_of_the_new_cluster(void **state)
{
    schedule(*state, "s3://one");
    struct world *next = restored_from(*state, "s3://two");
    assert_string_equal(core_catalog(next->core)->backup->to, "s3://two");
    assert_string_equal(core_catalog(next->core)->backup->credentials, SECRET);
    assert_false(alerts(next, "backup_"));
    world_end(next);
}

/* ---- Failing and overdue backups ---- */

static void without_a_schedule_nothing_is_overdue(void **state)
{
    struct world *w = *state;
    pass(w, 10 * EVERY_MS);
    assert_false(alerts(w, "backup_"));
    assert_int_equal(core_backup_times(w->core, w->now).deadline_ms, 0);
}

static void a_production_cluster_needs_a_schedule(void **state)
{
    struct world *w = *state;
    const struct backup_report r = {.production = true};
    core_backups_report(w->core, w->now, &r);
    assert_true(alerts(w, "backup_overdue/cluster"));
    expect_records(w, "has no backup schedule");
    schedule(w, "s3://one");
    core_backups_report(w->core, w->now, &r);
    assert_false(alerts(w, "backup_"));
}

static void a_failure_is_an_alert_while_it_is_reported(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    report(w, "HTTP 403");
    assert_true(alerts(w, "backup_fails/cluster"));
    expect_records(w, "HTTP 403");
    forget_lines(w);
    user_query(w, 71, "why", "cluster");
    expect_records(w, "alert backup_fails: HTTP 403");
    report(w, "");
    assert_false(alerts(w, "backup_"));
    forget_lines(w);
    user_query(w, 72, "why", "cluster");
    assert_null(strstr(w->records, "backup_fails"));
}

static void a_backup_is_overdue_after_the_interval_and_the_grace_period(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    pass(w, EVERY_MS + GRACE_MS - 1);
    assert_false(alerts(w, "backup_"));
    pass(w, 1);
    assert_true(alerts(w, "backup_overdue/cluster"));
    stored(w, w->now.unix_ms);
    assert_false(alerts(w, "backup_"));
    pass(w, EVERY_MS + GRACE_MS);
    assert_true(alerts(w, "none was stored since "));
}

static void a_new_leader_or_target_does_not_restart_the_wait(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    pass(w, EVERY_MS + GRACE_MS);
    schedule(w, "s3://two");
    assert_true(alerts(w, "backup_overdue"));
    struct world *next = successor(w);
    lead(next);
    report(next, "");
    assert_true(alerts(next, "backup_overdue"));
    world_end(next);
}

static void a_backup_from_the_future_postpones_nothing(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    stored(w, w->now.unix_ms + 10 * EVERY_MS);
    pass(w, EVERY_MS + GRACE_MS);
    assert_true(alerts(w, "backup_overdue"));
}

static void the_wait_begins_when_the_cluster_stops_being_empty(void **state)
{
    struct world *w = *state;
    schedule(w, "s3://one");
    const struct command cmd = {.type = COMMAND_FUNCTION_DELETE,
                                .command_function_delete = {.name = "f"}};
    assert_int_equal(apply(w, cmd).code, STATUS_OK);
    pass(w, 10 * EVERY_MS);
    report(w, "");
    assert_false(alerts(w, "backup_"));
    world_deploy(w, "f", 1);
    assert_false(alerts(w, "backup_"));
    pass(w, EVERY_MS + GRACE_MS);
    assert_true(alerts(w, "backup_overdue"));
}

static void backup_since_cannot_be_in_the_future(void **state)
{
    struct world *w = *state;
    char date[DATE_STRING_BYTES];
    for (uint64_t over_ms = 0; over_ms <= 1000; over_ms += 1000) {
        date_format(w->now.unix_ms + SETTING_FUTURE_MS_MAX + over_ms, date);
        forget_lines(w);
        user_admin(w, 71, "setting.set", BACKUP_SINCE_SETTING, "value", date);
        assert_non_null(strstr(w->text, over_ms == 0 ? "u1 reply 71 OK" : "is in the future"));
    }
}

/* ---- Redundancy ---- */

static void schedulers_change(struct world *w, const char *names, bool add)
{
    for (const char *at = names; *at != '\0'; at++) {
        const char name[] = {'s', *at, '\0'};
        const struct command put = {.type = COMMAND_SCHEDULER_PUT,
                                    .command_scheduler_put = {name, "host:1"}};
        const struct command end = {.type = COMMAND_SCHEDULER_REMOVE,
                                    .command_scheduler_remove = {name}};
        assert_int_equal(apply(w, add ? put : end).code, STATUS_OK);
    }
}

static bool lacks_redundancy(struct world *w, uint32_t voters)
{
    core_voters(w->core, voters);
    (void)alerts(w, "");
    pass(w, PATIENCE_MS);
    return alerts(w, "no_redundancy/cluster");
}

static void a_cluster_that_never_had_redundancy_has_lost_none(void **state)
{
    struct world *w = *state;
    schedulers_change(w, "1", true);
    assert_false(lacks_redundancy(w, 1));
    schedulers_change(w, "2", true);
    assert_false(lacks_redundancy(w, 2));
    schedulers_change(w, "2", false);
    assert_false(lacks_redundancy(w, 1));
}

static void a_recovered_cluster_lacks_redundancy_until_three_vote(void **state)
{
    struct world *w = *state;
    schedulers_change(w, "12345", true);
    assert_true(lacks_redundancy(w, 1));
    assert_true(lacks_redundancy(w, 2));
    assert_false(lacks_redundancy(w, 3));
}

static void removed_schedulers_are_missed_until_fewer_are_expected(void **state)
{
    struct world *w = *state;
    schedulers_change(w, "123", true);
    schedulers_change(w, "23", false);
    struct world *next = successor(w);
    lead(next);
    assert_true(lacks_redundancy(next, 1));
    expect_records(next, "only 1 of 3 expected schedulers votes");
    set(next, SCHEDULERS_EXPECTED_SETTING, "1");
    assert_false(lacks_redundancy(next, 1));
    world_end(next);
}

static void a_restore_does_not_bring_the_old_number_of_schedulers(void **state)
{
    schedulers_change(*state, "123", true);
    schedulers_change(*state, "3", false);
    struct world *next = restored_from(*state, nullptr);
    schedulers_change(next, "1", true);
    assert_false(lacks_redundancy(next, 1));
    world_end(next);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_snapshot_has_the_schedule_and_its_credentials),
        LED(a_section_does_not_replace_the_schedule_of_a_command),
        LED(a_refused_schedule_changes_nothing),
        LED(no_backup_or_audit_record_has_the_credentials),
        LED(a_restored_schedule_is_overdue_until_it_is_set_or_ended),
        LED(a_restore_keeps_the_schedule_of_the_new_cluster),
        LED(without_a_schedule_nothing_is_overdue),
        LED(a_production_cluster_needs_a_schedule),
        LED(a_failure_is_an_alert_while_it_is_reported),
        LED(a_backup_is_overdue_after_the_interval_and_the_grace_period),
        LED(a_new_leader_or_target_does_not_restart_the_wait),
        LED(a_backup_from_the_future_postpones_nothing),
        LED(the_wait_begins_when_the_cluster_stops_being_empty),
        LED(backup_since_cannot_be_in_the_future),
        LED(a_cluster_that_never_had_redundancy_has_lost_none),
        LED(a_recovered_cluster_lacks_redundancy_until_three_vote),
        LED(removed_schedulers_are_missed_until_fewer_are_expected),
        LED(a_restore_does_not_bring_the_old_number_of_schedulers),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
