/* The health of schedulers: conditions, removals, handovers and alerts. s1 is the leader. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/cluster/member_health.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
constexpr uint64_t MIB = UINT64_C(1) << 20;

enum { INDEX = 100, NOW_US = 10000000 };

static struct member_health *h;
static char why[MEMBER_TEXT_BYTES];

static int setup(void **state)
{
    const int rc = world_setup_led(state);
    const struct member_report r = {.complete_index = INDEX,
                                    .directory = "/var/lib/skep",
                                    .free_bytes = 9000 * MIB,
                                    .floor_bytes = 500 * MIB,
                                    .alert_bytes = 1000 * MIB};
    h = core_member_health(((struct world *)*state)->core);
    h->count = 3;
    for (unsigned i = 0; i < 4; i++) {
        struct member_view *m = &h->members[i];
        *m = (struct member_view){.id = i + 1, .self = i == 0, .voter = true, .connected = true};
        (void)snprintf(m->name.text, sizeof m->name.text, "s%u", i + 1);
        member_storage_put(&m->storage, &r, NOW_US);
    }
    member_health_advance(h, NOW_US, INDEX, 1);
    return rc;
}

static struct member_report *report(size_t id)
{
    return &h->members[id - 1].storage.report;
}

static enum member_condition condition(size_t id)
{
    return member_condition(h, &h->members[id - 1], 0);
}

static enum removal_verdict without(uint64_t id)
{
    return member_health_removal(h, id, INDEX, why);
}

static void lacks(size_t id)
{
    report(id)->complete_index = 0;
    report(id)->chunks_missing = 7;
    report(id)->payloads_missing = 1;
}

static void a_removal_needs_a_healthy_quorum_of_the_rest(void **)
{
    assert_int_equal(without(3), REMOVAL_SAFE);
    lacks(2);
    assert_int_equal(without(2), REMOVAL_SAFE);
    assert_int_equal(without(3), REMOVAL_REDUCED);
    assert_string_equal(why, "s2 lacks 7 chunks and 1 payload");
    h->count = 4;
    assert_int_equal(without(3), REMOVAL_SAFE);
    report(4)->full = true;
    assert_int_equal(without(3), REMOVAL_REDUCED);
    report(4)->full = h->members[3].voter = false;
    assert_int_equal(without(3), REMOVAL_REDUCED);
    lacks(1);
    assert_int_equal(without(3), REMOVAL_AT_RISK);
}

static void an_old_report_does_not_count(void **)
{
    h->members[1].storage.received_us -= MEMBER_REPORT_MS_MAX * 1000 - 1;
    assert_int_equal(without(3), REMOVAL_SAFE);
    h->members[1].storage.received_us--;
    assert_int_equal(without(3), REMOVAL_NO_QUORUM);
}

static void a_stopping_scheduler_is_alive_without_reports(void **)
{
    struct member_view *m = &h->members[2];
    assert_true(member_is_alive(h, m, NOW_US - 1));
    m->answers = true;
    assert_false(member_is_alive(h, m, NOW_US));
    h->now_us += MEMBER_REPORT_MS_MAX * UINT64_C(1000);
    assert_int_equal(condition(3), MEMBER_UNKNOWN);
    assert_true(member_is_alive(h, m, NOW_US));
    m->answers = false;
    assert_false(member_is_alive(h, m, NOW_US));
}

static void new_data_has_a_grace_period_except_for_removals(void **)
{
    report(2)->complete_index = INDEX - 1;
    assert_int_equal(condition(2), MEMBER_OK);
    assert_int_equal(without(3), REMOVAL_REDUCED);
    h->members[1].storage.received_us = NOW_US + MEMBER_GRACE_MS * 1000;
    member_health_advance(h, NOW_US + MEMBER_GRACE_MS * 1000, INDEX + 50, 1);
    assert_int_equal(condition(2), MEMBER_CHECKING);
}

static void a_new_member_has_no_grace_period(void **)
{
    report(3)->complete_index = INDEX - 1;
    member_health_advance(h, NOW_US, INDEX, INDEX);
    assert_int_equal(condition(3), MEMBER_CHECKING);
}

static void data_is_lost_only_if_the_leader_lacks_it_too(void **)
{
    report(2)->payloads_missing = report(2)->payloads_lost = 1;
    assert_int_equal(condition(2), MEMBER_INCOMPLETE);
    report(1)->payloads_missing = report(1)->payloads_lost = 1;
    assert_int_equal(without(3), REMOVAL_AT_RISK); /* s3 has it after all. */
    report(3)->payloads_missing = 1;
    assert_int_equal(without(3), REMOVAL_SAFE);
}

static void a_full_leader_hands_over_to_the_best_voter(void **)
{
    assert_int_equal(member_health_successor(h), 0);
    lacks(2);
    assert_int_equal(member_health_successor(h), 3);
    assert_int_equal(member_health_handover(h), 0);
    report(1)->full = true;
    assert_int_equal(member_health_handover(h), 3);
    report(3)->full = true;
    assert_int_equal(member_health_handover(h), 2);
    report(2)->full = true;
    assert_int_equal(member_health_handover(h), 0);
}

static void equal_disks_do_not_pass_leadership_around(void **)
{
    report(1)->free_bytes = 499 * MIB;
    report(2)->free_bytes = report(3)->free_bytes = 530 * MIB;
    assert_int_equal(member_health_handover(h), 0);
    report(3)->free_bytes = 600 * MIB;
    assert_int_equal(member_health_handover(h), 3);
}

static bool alerts(struct world *w, const char *text)
{
    user_query(w, 1, "alerts", "");
    return strstr(w->records, text) != nullptr;
}

static void the_disk_alert_comes_before_refusals(void **state)
{
    report(2)->free_bytes = 1000 * MIB;
    assert_false(alerts(*state, "disk_low"));
    report(2)->free_bytes = 999 * MIB;
    assert_true(alerts(*state, "disk_low/s2"));
    assert_true(alerts(*state, "999 MiB free at /var/lib/skep, and will soon refuse"));
    assert_int_equal(condition(2), MEMBER_OK);
}

static void missing_and_lost_data_raise_alerts(void **state)
{
    struct world *w = *state;
    lacks(3);
    assert_false(alerts(w, "scheduler_incomplete"));
    w->now.mono_us += 60 * UINT64_C(1000000);
    assert_true(alerts(w, "scheduler_incomplete/s3"));
    assert_false(alerts(w, "data_lost"));
    report(1)->chunks_lost = 2;
    (void)snprintf(h->lost_owners, sizeof h->lost_owners, "function f");
    assert_true(alerts(w, "no scheduler has 2 chunks of function f"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_removal_needs_a_healthy_quorum_of_the_rest),
        TEST(an_old_report_does_not_count),
        TEST(a_stopping_scheduler_is_alive_without_reports),
        TEST(new_data_has_a_grace_period_except_for_removals),
        TEST(a_new_member_has_no_grace_period),
        TEST(data_is_lost_only_if_the_leader_lacks_it_too),
        TEST(a_full_leader_hands_over_to_the_best_voter),
        TEST(equal_disks_do_not_pass_leadership_around),
        TEST(the_disk_alert_comes_before_refusals),
        TEST(missing_and_lost_data_raise_alerts),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
