/* The leader's plans for the snapshots and standby instances of agents. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/placement/tier_plan.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

#define S UINT64_C(1000000)
constexpr uint64_t SNAPSHOT_BYTES = UINT64_C(100) << 20;

/* ---- The plan ---- */

static bool holds(const struct tier_windows *w, uint64_t at_s)
{
    for (size_t k = 0; k < w->count; k++) {
        if (w->items[k].from_ms <= at_s * 1000 && at_s * 1000 < w->items[k].to_ms) {
            return true;
        }
    }
    return false;
}

/* The plan right after so many calls, 10 minutes apart. */
static struct tier_plan plan_after(unsigned calls, const char *warm, uint64_t schedule_in_us)
{
    struct auto_idle a;
    uint64_t now_us = S;
    const bool schedules = schedule_in_us != 0;
    auto_idle_init(
        &a, &(struct auto_idle_config){.floor_us = 60 * S, .warm = warm, .schedules = schedules},
        now_us);
    for (unsigned k = 0; k < calls; k++) {
        now_us += 600 * S;
        auto_idle_note_invocation(&a, now_us);
        auto_idle_note_load(&a, 0, now_us);
    }
    const struct tier_plan p =
        tier_plan_of(&a, &(struct tier_view){.now_us = now_us,
                                             .used_us = now_us,
                                             .schedule_us = schedules ? now_us + schedule_in_us
                                                                      : AUTO_IDLE_NEVER,
                                             .snapshot_bytes = SNAPSHOT_BYTES,
                                             .shares_memory = true});
    auto_idle_close(&a);
    return p;
}

static void a_new_function_keeps_its_snapshot_by_scaling_warm(void **)
{
    const struct tier_plan normal = plan_after(1, "", 0), high = plan_after(1, "high", 0);
    assert_true(holds(&normal.open, 0) && holds(&normal.open, 100) && holds(&normal.standby, 100));
    assert_false(holds(&normal.open, 500) || holds(&normal.standby, 500));
    assert_true(holds(&high.open, 500));
}

static void a_snapshot_returns_before_a_periodic_call(void **)
{
    const struct tier_plan p = plan_after(20, "", 0);
    assert_false(holds(&p.open, 300) || holds(&p.standby, 300));
    assert_true(holds(&p.open, 600) && holds(&p.standby, 600));
    assert_false(holds(&p.open, 3600));
}

static void a_schedule_needs_the_snapshot_only_for_its_run(void **)
{
    const struct tier_plan far = plan_after(0, "", 300 * S), near = plan_after(0, "", 10 * S);
    assert_false(holds(&far.open, 0) || holds(&far.open, 290));
    assert_true(holds(&far.open, 298) && holds(&far.open, 300));
    assert_int_equal(far.standby.count, 0);
    assert_true(holds(&near.open, 0) && holds(&near.open, 10));
}

/* ---- The message ---- */

/* Whether a plan follows the end of the second of two instances; none follows the first. */
static bool is_planned(struct world *w, bool idle_auto)
{
    struct snapshot_report report = {.revision = world_revision(2),
                                     .function = "f",
                                     .state = SNAPSHOT_OFFERED,
                                     .why = "",
                                     .memory_bytes = SNAPSHOT_BYTES};
    struct snapshot_inventory all = {.snapshots = &report, .snapshots_count = 1};
    w->spec.idle_auto = idle_auto;
    w->spec.snapshot = "memory";
    world_deploy(w, "f", 2);
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.snapshots = &all, .snapshots_count = 1});
    user_call(w, 1, 1, "f", "", 0);
    user_call(w, 1, 2, "f", "", 0);
    world_run(w, 100);
    for (unsigned k = 1; k <= 2; k++) {
        agent_ready(w, 1, k);
    }
    for (unsigned k = 1; k <= 2; k++) {
        agent_result(w, 1, k, 1, k, STATUS_OK, "");
    }
    agent_ended(w, 1, 1, STATUS_CRASHED, "");
    assert_null(strstr(w->text, "snapshot_keep"));
    agent_ended(w, 1, 2, STATUS_CRASHED, "");
    return strstr(w->text, "a1 snapshot_keep") != nullptr;
}

static void a_plan_follows_the_last_instance_of_a_node(void **state)
{
    assert_true(is_planned(*state, true));
    user_query(*state, 9, "why", "f");
    expect_records(*state, "unload the idle memory snapshot on n1 in ");
}

static void a_fixed_idle_time_has_no_plan(void **state)
{
    assert_false(is_planned(*state, false));
}

static bool is_unloaded_after(struct world *w, uint64_t uses)
{
    struct snapshot_report report = {.revision = world_revision(2),
                                     .function = "f",
                                     .state = SNAPSHOT_OFFERED,
                                     .why = "",
                                     .uses = uses};
    struct snapshot_inventory all = {.snapshots = &report, .snapshots_count = 1};
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .heartbeat = {.snapshots = &all, .snapshots_count = 1}};
    forget_lines(w);
    core_receive(w->core, w->now, 101, &m);
    return strstr(w->text, "a1 snapshot_keep") != nullptr;
}

static void a_superseded_snapshot_is_unloaded_once_per_use_and_leader(void **state)
{
    struct world *w = *state;
    assert_false(is_planned(w, false));
    world_deploy(w, "f", 3);
    assert_non_null(strstr(w->text, "a1 snapshot_keep"));
    assert_false(is_unloaded_after(w, 0));
    assert_true(is_unloaded_after(w, 1));
    world_lead(w, WORLD_TERM + 1);
    const struct message registration = {
        .type = MESSAGE_NODE_REGISTER,
        .term = WORLD_TERM + 1,
        .node_register = {.boot = 1, .cpu_millis = WORLD_CPU, .memory_bytes = WORLD_MEMORY}};
    core_receive(w->core, w->now, 101, &registration);
    assert_true(is_unloaded_after(w, 1));
    assert_false(is_unloaded_after(w, 1));
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_function_keeps_its_snapshot_by_scaling_warm),
        cmocka_unit_test(a_snapshot_returns_before_a_periodic_call),
        cmocka_unit_test(a_schedule_needs_the_snapshot_only_for_its_run),
        LED(a_plan_follows_the_last_instance_of_a_node),
        LED(a_superseded_snapshot_is_unloaded_once_per_use_and_leader),
        LED(a_fixed_idle_time_has_no_plan),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
