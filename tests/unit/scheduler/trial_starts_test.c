/* The instance that a deploy asks for, to learn whether its revision starts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/health/trial_starts.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static void request(struct world *w, const char *function, unsigned revision)
{
    const struct digest id = world_revision(revision);
    trial_start_request(w->core, function, &id);
}

static void deploy(struct world *w, const char *function, unsigned revision)
{
    world_deploy(w, function, revision);
    request(w, function, revision);
}

static void expect_function(struct world *w, const char *function, const char *text)
{
    user_query(w, 3, "function", function);
    expect_records(w, text);
    forget_lines(w);
}

/* Instances `first` and the next two start one after the other, and exit. */
static void fail_three_starts(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + 3; n++) {
        world_run(w, 1100);
        assert_non_null(strstr(w->text, "a1 start"));
        forget_lines(w);
        agent_ended(w, 1, n, STATUS_CRASHED, "exit code 1: no module");
    }
    world_run(w, 100);
}

/* Revision 2 of "g" has served as i1, and is scaled to zero. */
static void have_served(struct world *w)
{
    deploy(w, "g", 2);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    world_run(w, 1500);
    agent_ended(w, 1, 1, STATUS_OK, "");
    forget_lines(w);
}

static void one_instance_starts_and_stops_when_it_is_idle(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    expect_function(w, "g", "start=starting");
    world_run(w, 5000);
    expect(w, "a1 start i1 g\n");
    agent_ready(w, 1, 1);
    expect_function(w, "g", "trial=passed");
    world_run(w, 1500);
    assert_non_null(strstr(w->text, "a1 stop i1"));
    agent_ended(w, 1, 1, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 5000);
    expect(w, "");
}

static void nothing_starts_without_a_request_for_the_current_revision(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 2);
    request(w, "g", 3);
    request(w, "absent", 2);
    world_run(w, 500);
    expect(w, "");
    expect_function(w, "g", "trial=none");
}

static void a_revision_that_has_served_is_not_tried_again(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 2);
    world_run(w, 500);
    expect(w, "");
    expect_function(w, "g", "trial=passed");
}

static void an_only_revision_that_fails_stays_and_is_tried_by_the_next_deploy(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    fail_three_starts(w, 1);
    world_run(w, 60000);
    expect(w, "");
    expect_function(w, "g", "start=failed");
    expect_function(w, "g", "failed_starts=3 failed_why=exit code 1: no module failed_instance=i-");
    deploy(w, "g", 2);
    expect_function(w, "g", "start=starting");
    world_run(w, 100);
    expect(w, "a1 start i4 g\n");
}

static void a_function_at_zero_goes_back_to_the_revision_that_served(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 3);
    fail_three_starts(w, 2);
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "g", "failed_revision=03ab");
    world_run(w, 5000);
    expect(w, "");
}

static void the_trial_runs_until_the_rollback_is_committed(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 3);
    w->hold = true;
    fail_three_starts(w, 2);
    expect_function(w, "g", "trial=running");
    world_commit(w);
    expect_function(w, "g", "trial=passed");
}

static void a_rolling_update_needs_no_second_instance(void **state)
{
    struct world *w = *state;
    have_warm(w);
    deploy(w, "f", 2);
    world_run(w, 500);
    expect(w, "a1 start i2 f\n");
}

static void without_free_capacity_nothing_is_preempted(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "f", 9);
    have_warm(w);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.priority = 9;
    deploy(w, "g", 2);
    world_run(w, 60000);
    expect(w, "");
    expect_function(w, "g", "start=idle start_why= trial=skipped trial_why=1 node");
}

static void a_node_that_keeps_refusing_ends_the_trial(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    for (unsigned n = 1, rounds = 0; rounds < 200; rounds++) {
        world_run(w, 50);
        if (w->instances.count == n) {
            agent_ended(w, 1, n++, STATUS_LIMIT, "the disk is full");
        }
    }
    expect_function(w, "g", "trial=skipped trial_why=n1: the disk is full");
    world_run(w, 60000);
    expect(w, "");
}

static void a_new_leader_must_be_asked_again(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    world_follow(w, "127.0.0.1:2");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    world_run(w, 500);
    expect_function(w, "g", "start=idle start_why= trial=none");
    request(w, "g", 2);
    world_run(w, 100);
    expect(w, "a1 start i1 g\n");
}

static void an_outcome_says_when_starts_keep_failing(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 2);
    user_spawn(w, 1, 7, &(struct spawn){.function = "g"});
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "outcome 8 v1 queued"));
    fail_three_starts(w, 1);
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "(start_failed: g does not start: exit code 1: no module)"));
}

static void an_outcome_says_when_no_node_can_ever_fit(void **state)
{
    struct world *w = *state;
    w->spec.gpu_count = 1;
    world_deploy(w, "g", 2);
    user_spawn(w, 1, 7, &(struct spawn){.function = "g"});
    world_run(w, 100);
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "(no_fit: g fits on no node: 1 node"));
    expect_function(w, "g", "stalled=no_fit");
}

/* ---- After an eviction ---- */

static struct gpu_report gpu;
static struct gpu_inventory inventory = {.state = GPU_STATE_OK, .gpus = &gpu, .gpus_count = 1};

static void gpu_node_register(struct world *w, struct instance_report *instance)
{
    gpu = (struct gpu_report){.uuid = "GPU-1", .model = "NVIDIA H100", .dirty = ""};
    agent_register(w, 2,
                   &(struct node_register){.gpu = &inventory,
                                           .gpu_count = 1,
                                           .instances = instance,
                                           .instances_count = instance != nullptr});
    forget_lines(w);
}

static void gpu_report_send(struct world *w, const char *dirty)
{
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .heartbeat = {.gpu = &inventory, .gpu_count = 1}};
    gpu.dirty = dirty;
    core_receive(w->core, w->now, 102, &m);
}

static void have_gpu_node(struct world *w)
{
    agent_open(w, 2);
    gpu_node_register(w, nullptr);
    w->spec.gpu_count = 1;
    w->spec.idle_ms = 3600000;
    w->spec.startup_timeout_ms = 600000;
}

/* Revision 2 of "g" has held the only GPU as i1, which is evicted for revision 3. */
static void have_evicted(struct world *w)
{
    have_gpu_node(w);
    deploy(w, "g", 2);
    world_run(w, 100);
    agent_ready(w, 2, 1);
    world_run(w, 100);
    forget_lines(w);
    deploy(w, "g", 3);
    world_run(w, 1500);
    expect(w, "a2 stop i1 evicted for the new revision\n");
}

static void gpu_instance_end(struct world *w, unsigned n, enum status_code code, const char *why)
{
    agent_ended(w, 2, n, code, why);
    gpu_report_send(w, "");
    world_run(w, 2100);
}

static void expect_start(struct world *w, const char *line)
{
    assert_non_null(strstr(w->text, line));
    forget_lines(w);
}

static void the_trial_waits_for_the_evicted_instance_and_the_check_of_its_gpu(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    world_run(w, 200000);
    expect_function(w, "g",
                    "start=starting start_why=the instances that were evicted for it are stopping "
                    "start_evicted=true trial=running");
    agent_ended(w, 2, 1, STATUS_OK, "");
    gpu_report_send(w, "memory is in use");
    world_run(w, 8000);
    expect(w, "");
    expect_function(w, "g", "start=starting");
    gpu_report_send(w, "");
    world_run(w, 100);
    expect_start(w, "a2 start i2 g GPU-1\n");
    agent_ready(w, 2, 2);
    expect_function(w, "g", "start=ready start_why= trial=passed");
}

static void another_function_does_not_get_the_freed_gpu(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    world_deploy(w, "other", 4);
    user_call(w, 1, 1, "other", "", 60000);
    world_run(w, 5000);
    gpu_instance_end(w, 1, STATUS_OK, "");
    expect_start(w, "a2 start i2 g GPU-1\n");
}

static void an_evicted_instance_is_replaced_without_a_trial(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    world_deploy(w, "g", 4);
    world_run(w, 5000);
    gpu_instance_end(w, 1, STATUS_OK, "");
    expect_start(w, "a2 start i2 g GPU-1\n");
}

static void the_previous_revision_starts_again_after_a_rollback(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    world_run(w, 5000);
    gpu_instance_end(w, 1, STATUS_OK, "");
    for (unsigned n = 2; n <= 4; n++) {
        expect_start(w, "a2 start");
        world_run(w, 40000);
        gpu_instance_end(w, n, STATUS_CRASHED, "exit code 1");
    }
    expect_start(w, "a2 start i5 g GPU-1\n");
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "g", "failed_revision=03ab");
}

static void the_trial_waits_for_several_evicted_instances(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    w->spec.idle_ms = 3600000;
    w->spec.scale_min = 2;
    deploy(w, "g", 2);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    agent_ready(w, 1, 2);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.scale_min = 0;
    deploy(w, "g", 3);
    world_run(w, 5000);
    agent_ended(w, 1, 1, STATUS_OK, "");
    world_run(w, 60000);
    expect_function(w, "g", "start_evicted=true trial=running");
    agent_ended(w, 1, 2, STATUS_OK, "");
    world_run(w, 100);
    expect_start(w, "a1 start i3 g\n");
}

static void the_trial_waits_for_an_instance_of_another_function(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "f", 9);
    have_warm(w);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.priority = 9;
    w->spec.scale_min = 1;
    deploy(w, "g", 2);
    world_run(w, 60000);
    expect_start(w, "a1 stop i1 ");
    expect_function(w, "g", "start=starting");
    expect_function(w, "g", "start_evicted=true");
    agent_ended(w, 1, 1, STATUS_OK, "");
    expect_start(w, "a1 start i2 g\n");
}

static void a_new_leader_waits_for_the_evicted_instance(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    struct instance_report stopping = report_n(w, 1, INSTANCE_STOPPING);
    stopping.function = "g";
    stopping.revision = world_revision(2);
    stopping.gpus = &(struct text){"GPU-1"};
    stopping.gpus_count = 1;
    world_follow(w, "127.0.0.1:2");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    gpu_node_register(w, &stopping);
    request(w, "g", 3);
    world_run(w, 100000);
    expect_function(w, "g", "start_evicted=true trial=running");
    gpu_instance_end(w, 1, STATUS_OK, "");
    expect_start(w, "a2 start i2 g GPU-1\n");
}

static void an_idle_function_shows_that_its_evicted_instance_was_replaced(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    world_run(w, 5000);
    gpu_instance_end(w, 1, STATUS_OK, "");
    expect_start(w, "a2 start i2 g GPU-1\n");
    agent_ready(w, 2, 2);
    gpu_instance_end(w, 2, STATUS_OK, "");
    expect_function(w, "g", "start=idle start_why= start_evicted=false trial=passed");
}

static void the_wait_ends_when_the_node_is_lost(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    w->alive[2] = false;
    agent_close(w, 2);
    world_run(w, 60000);
    expect_function(w, "g", "start=idle start_why= start_evicted=true trial=skipped");
}

static void the_trial_waits_for_a_gpu_that_a_snapshot_gives_back(void **state)
{
    struct world *w = *state;
    have_gpu_node(w);
    deploy(w, "g", 2);
    world_run(w, 100);
    agent_ended(w, 2, 1, STATUS_LIMIT, "GPU GPU-1 is dirty");
    gpu_report_send(w, "memory is in use");
    world_run(w, 8000);
    expect_function(w, "g", "start=starting");
    gpu_report_send(w, "");
    world_run(w, 100);
    expect_start(w, "a2 start i2 g GPU-1\n");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(one_instance_starts_and_stops_when_it_is_idle),
        TEST(nothing_starts_without_a_request_for_the_current_revision),
        TEST(a_revision_that_has_served_is_not_tried_again),
        TEST(an_only_revision_that_fails_stays_and_is_tried_by_the_next_deploy),
        TEST(a_function_at_zero_goes_back_to_the_revision_that_served),
        TEST(the_trial_runs_until_the_rollback_is_committed),
        TEST(a_rolling_update_needs_no_second_instance),
        TEST(without_free_capacity_nothing_is_preempted),
        TEST(a_node_that_keeps_refusing_ends_the_trial),
        TEST(a_new_leader_must_be_asked_again),
        TEST(an_outcome_says_when_starts_keep_failing),
        TEST(an_outcome_says_when_no_node_can_ever_fit),
        TEST(the_trial_waits_for_the_evicted_instance_and_the_check_of_its_gpu),
        TEST(another_function_does_not_get_the_freed_gpu),
        TEST(an_evicted_instance_is_replaced_without_a_trial),
        TEST(the_previous_revision_starts_again_after_a_rollback),
        TEST(the_trial_waits_for_several_evicted_instances),
        TEST(the_trial_waits_for_an_instance_of_another_function),
        TEST(a_new_leader_waits_for_the_evicted_instance),
        TEST(an_idle_function_shows_that_its_evicted_instance_was_replaced),
        TEST(the_wait_ends_when_the_node_is_lost),
        TEST(the_trial_waits_for_a_gpu_that_a_snapshot_gives_back),
    };
    return cmocka_run_group_tests_name("trial_starts", tests, nullptr, nullptr);
}
