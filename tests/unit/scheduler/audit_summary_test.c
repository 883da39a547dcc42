/* The daily audit records of isolation checks, alerts and backups. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/cluster/audit_summary.h"
#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/state/settings.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

#define LED(f) cmocka_unit_test_setup_teardown(f, world_setup_led, world_teardown)
#define ISOLATION "\"action\":\"isolation.summary\""

/* How often the state's records hold that text. */
static size_t times(const struct world *w, const char *text)
{
    size_t count = 0;
    for (const struct audit_segment *s = core_catalog(w->core)->audit.segments; s != nullptr;
         s = s->next) {
        const uint8_t *at = s->lines.data, *end = at + s->lines.size;
        for (; (at = memmem(at, (size_t)(end - at), text, strlen(text))) != nullptr; at++) {
            count++;
        }
    }
    return count;
}

/* The second tick proposes what the first has queued. */
static void pass(struct world *w, uint64_t ms)
{
    world_tick(w, ms);
    world_tick(w, 0);
    forget_lines(w);
}

static void summary_ask(struct world *w)
{
    user_admin(w, 7, "evidence.begin", "", nullptr, nullptr);
    pass(w, 0);
}

static void a_leader_writes_one_soon_and_then_daily(void **state)
{
    struct world *w = *state;
    pass(w, AUDIT_SUMMARY_FIRST_MS / 2);
    assert_int_equal(times(w, ISOLATION), 0);
    pass(w, AUDIT_SUMMARY_FIRST_MS / 2);
    pass(w, AUDIT_SUMMARY_EVERY_MS - 1);
    assert_int_equal(times(w, ISOLATION), 1);
    pass(w, 1);
    assert_int_equal(times(w, ISOLATION), 2);
    world_follow(w, "elsewhere:1");
    pass(w, AUDIT_SUMMARY_EVERY_MS);
    assert_int_equal(times(w, ISOLATION), 2);
    world_lead(w, WORLD_TERM + 2);
    pass(w, AUDIT_SUMMARY_FIRST_MS);
    assert_int_equal(times(w, ISOLATION), 3);
}

static void users_get_one_a_minute(void **state)
{
    struct world *w = *state;
    summary_ask(w);
    pass(w, AUDIT_SUMMARY_GAP_MS_MIN - 1);
    summary_ask(w);
    assert_int_equal(times(w, ISOLATION), 1);
    pass(w, 1);
    summary_ask(w);
    assert_int_equal(times(w, ISOLATION), 2);
}

static void an_alert_that_has_ended_is_recorded_once(void **state)
{
    struct world *w = *state;
    user_admin(w, 7, "setting.set", HOLD_SETTING, "value", "a fire");
    pass(w, 2000);
    user_admin(w, 7, "setting.set", HOLD_SETTING, "value", "");
    pass(w, 2000);
    summary_ask(w);
    assert_true(times(w, "most=1 firing=0\",\"code\":\"FAILED\"") > 0);
    pass(w, AUDIT_SUMMARY_EVERY_MS);
    assert_int_equal(times(w, "\"action\":\"alert.summary\",\"object\":\"work_held\""), 1);
}

static void a_failed_check_is_recorded_though_the_next_round_passes(void **state)
{
    struct world *w = *state;
    struct isolation_result result = {
        .check = "raw-socket", .verdict = ISOLATION_BREACHED, .detail = "it opened"};
    struct message m = {
        .type = MESSAGE_ISOLATION_REPORT,
        .term = WORLD_TERM,
        .isolation_report = {
            .isolation = "cell", .message = "", .results = &result, .results_count = 1}};
    agent_open(w, 2);
    agent_register(w, 2, &(struct node_register){.probe = true});
    for (uint64_t round = 1; round <= 2; round++) {
        user_admin(w, 7, "isolation.run", "n2", nullptr, nullptr);
        world_run(w, 500);
        m.isolation_report.round = round;
        core_receive(w->core, w->now, 102, &m);
        world_commit(w);
        result.verdict = ISOLATION_HELD;
    }
    summary_ask(w);
    assert_int_equal(times(w, "rounds=2 rounds_not_run=0 checks_failed=1 nodes_passed=1 "
                              "nodes_failed=0 nodes_unchecked=1\",\"code\":\"FAILED\""),
                     1);
}

static void backups_are_absent_stored_or_overdue(void **state)
{
    struct world *w = *state;
    summary_ask(w);
    assert_int_equal(times(w, "scheduled=no newest=none\",\"code\":\"NOT_FOUND\""), 1);
    const struct backup_report stored = {.every_ms = AUDIT_SUMMARY_EVERY_MS,
                                         .newest_ms = w->now.unix_ms};
    core_backups_report(w->core, w->now, &stored);
    pass(w, AUDIT_SUMMARY_EVERY_MS);
    assert_int_equal(times(w, "Z\",\"code\":\"OK\""), 1);
    pass(w, AUDIT_SUMMARY_EVERY_MS);
    assert_int_equal(times(w, "Z\",\"code\":\"FAILED\""), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_leader_writes_one_soon_and_then_daily),
        LED(users_get_one_a_minute),
        LED(an_alert_that_has_ended_is_recorded_once),
        LED(a_failed_check_is_recorded_though_the_next_round_passes),
        LED(backups_are_absent_stored_or_overdue),
    };
    return cmocka_run_group_tests_name("audit_summary", tests, nullptr, nullptr);
}
