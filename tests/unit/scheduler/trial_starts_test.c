/* The instance that a deploy asks for, to learn whether its revision starts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/builders.h"
#include "scheduler/core/health/trial_starts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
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

static void expect_start(struct world *w, const char *line)
{
    assert_non_null(strstr(w->text, line));
    forget_lines(w);
}

/* Revision 2 of "g" serves as i1, and stays. */
static void have_serving(struct world *w)
{
    w->spec.idle_ms = 3600000;
    deploy(w, "g", 2);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    world_run(w, 100);
    forget_lines(w);
}

static void a_failed_deploy_is_undone_although_an_old_instance_serves(void **state)
{
    struct world *w = *state;
    have_serving(w);
    deploy(w, "g", 3);
    fail_three_starts(w, 2);
    expect_function(w, "g", " revision=02ab");
    world_run(w, 60000);
    user_call(w, 1, 1, "g", "a", 0);
    expect(w, "a1 invoke v1.1 i1 a\n");
}

/* Revisions 2 and 3 of "g" have served as i1 and i2, and "g" is scaled to zero. */
static void have_served_twice(struct world *w)
{
    have_served(w);
    deploy(w, "g", 3);
    world_run(w, 100);
    agent_ready(w, 1, 2);
    world_run(w, 1500);
    agent_ended(w, 1, 2, STATUS_OK, "");
    forget_lines(w);
}

static void an_earlier_revision_that_is_deployed_again_must_start_again(void **state)
{
    struct world *w = *state;
    have_served_twice(w);
    deploy(w, "g", 2);
    fail_three_starts(w, 3);
    expect_function(w, "g", " revision=03ab");
}

static void a_failed_deploy_returns_to_a_revision_that_was_never_tried(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 2);
    deploy(w, "g", 3);
    fail_three_starts(w, 1);
    expect_function(w, "g", " revision=02ab");
}

static void a_rollback_to_a_revision_that_did_not_start_is_tried_and_undone(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 3);
    fail_three_starts(w, 2);
    user_admin(w, 7, "function.rollback", "g", "revision", "03ab");
    expect_function(w, "g", " revision=03ab");
    fail_three_starts(w, 5);
    expect_function(w, "g", " revision=02ab");
}

/* ---- Applications ---- */

/* Stages the revision in that deploy. Only the last of its functions gives their number. */
static void stage(struct world *w, const char *function, unsigned revision, uint64_t application,
                  uint32_t functions)
{
    struct function_spec spec = w->spec;
    spec.name = function;
    const struct command cmd = {.type = COMMAND_DEPLOY,
                                .by = "user/alice",
                                .command_deploy = {.spec = &spec,
                                                   .revision = world_revision(revision),
                                                   .application = application,
                                                   .functions = functions,
                                                   .staged = true}};
    assert_int_equal(world_apply(w, &cmd).code, STATUS_OK);
    request(w, function, revision);
}

/* For 30 s, each instance stops when it is told to, and starts unless it is of that revision. */
static void run_with_broken(struct world *w, unsigned revision)
{
    const struct digest broken = world_revision(revision);
    for (unsigned round = 0; round < 300; round++) {
        world_run(w, 100);
        for (unsigned n = 1; n <= w->instances.count; n++) {
            const struct instance *i = instance_find(w->core, instance_n(w, n));
            if (i == nullptr || i->state == INSTANCE_READY) {
                continue;
            }
            if (i->state == INSTANCE_STARTING && digest_compare(&i->side->id, &broken) != 0) {
                agent_ready(w, 1, n);
            } else {
                agent_ended(w, 1, n, i->state == INSTANCE_STARTING ? STATUS_CRASHED : STATUS_OK,
                            "");
            }
        }
        forget_lines(w);
    }
}

static void the_others_of_a_deploy_wait_for_the_trial_of_a_new_function(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.timeout_ms = w->spec.startup_timeout_ms = 600000;
    have_serving(w);
    user_call(w, 1, 1, "g", "a", 600000);
    stage(w, "g", 3, 11, 0);
    stage(w, "h", 4, 11, 2);
    world_run(w, 5000);
    expect_function(w, "g", " revision=02ab");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    run_with_broken(w, 4);
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "h", "start=failed");
}

static const char *const models[] = {"a", "b", "c"};

/* The node holds two of the three functions. Their revisions 2 to 4 have served. */
static void have_models(struct world *w)
{
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    w->spec.idle_ms = 3600000;
    w->spec.timeout_ms = 600000;
    w->spec.startup_timeout_ms = 60000;
    for (unsigned n = 0; n < 3; n++) {
        deploy(w, models[n], 2 + n);
    }
    run_with_broken(w, 0);
}

static void models_stage(struct world *w)
{
    for (unsigned n = 0; n < 3; n++) {
        stage(w, models[n], 5 + n, 11, n == 2 ? 3 : 0);
    }
}

static void expect_models(struct world *w, unsigned first_revision)
{
    for (unsigned n = 0; n < 3; n++) {
        const struct digest id = world_revision(first_revision + n);
        assert_memory_equal(&function_state_find(w->core, models[n])->current->id, &id, sizeof id);
    }
}

static void more_models_than_fit_are_tried_in_turn_and_then_switch(void **state)
{
    struct world *w = *state;
    have_models(w);
    models_stage(w);
    world_run(w, 20000);
    expect_models(w, 2);
    run_with_broken(w, 0);
    expect_models(w, 5);
    for (unsigned n = 0; n < 3; n++) {
        expect_function(w, models[n], "trial=passed");
    }
}

static void a_new_leader_goes_on_with_the_trials_of_a_deploy(void **state)
{
    struct world *w = *state;
    have_models(w);
    models_stage(w);
    world_run(w, 20000);
    world_follow(w, "127.0.0.1:2");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    world_run(w, 20000);
    expect_models(w, 2);
    run_with_broken(w, 0);
    expect_models(w, 5);
}

static void no_model_becomes_current_if_one_does_not_start(void **state)
{
    struct world *w = *state;
    have_models(w);
    models_stage(w);
    run_with_broken(w, 7);
    expect_models(w, 2);
    user_query(w, 3, "history", "a");
    expect_records(w, "current=false state=started");
    forget_lines(w);
}

static void a_deploy_that_others_keep_from_its_trials_is_tried_and_undone_later(void **state)
{
    struct world *w = *state;
    have_models(w);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.scale_min = 1;
    w->spec.priority++;
    deploy(w, "other", 8);
    run_with_broken(w, 0);
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    w->spec.scale_min = 0;
    w->spec.priority--;
    models_stage(w);
    world_run(w, 55000);
    expect_models(w, 2);
    world_run(w, 10000);
    expect_models(w, 5);
    user_admin(w, 7, "function.delete", "other", nullptr, nullptr);
    run_with_broken(w, 7);
    expect_models(w, 2);
}

/* ---- Without capacity ---- */

static void a_revision_that_fits_no_node_is_undone(void **state)
{
    struct world *w = *state;
    have_served(w);
    w->spec.gpu_count = 1;
    deploy(w, "g", 3);
    world_run(w, 2500);
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "g", "failed_revision=03ab");
    expect_function(w, "g", "failed_starts=0 failed_why=1 node");
    user_admin(w, 7, "function.rollback", "g", "revision", "03ab");
    expect_start(w, "CONFLICT revision 03ab");
}

static void a_new_function_that_fits_no_node_is_untested(void **state)
{
    struct world *w = *state;
    w->spec.gpu_count = 1;
    deploy(w, "g", 2);
    world_run(w, 2500);
    expect_function(w, "g", "start=idle start_why= trial=skipped trial_why=1 node");
    w->spec.gpu_count = 0;
    world_deploy(w, "g", 3);
    user_admin(w, 7, "function.rollback", "g", nullptr, nullptr);
    assert_non_null(strstr(w->text, "fits on no node"));
}

static void a_deploy_is_undone_if_no_node_is_in_use(void **state)
{
    struct world *w = *state;
    w->spec.startup_timeout_ms = 20000;
    have_served(w);
    user_admin(w, 7, "node.cordon", "n1", nullptr, nullptr);
    deploy(w, "g", 3);
    world_run(w, 19000);
    expect_function(w, "g", "trial=running");
    world_run(w, 2000);
    expect_function(w, "g", " revision=02ab");
}

/* i1 of "f" has just answered, and a trial of "g" needs its capacity. */
static void have_neighbor(struct world *w, uint32_t priority)
{
    w->spec.idle_ms = w->spec.timeout_ms = 3600000;
    w->spec.startup_timeout_ms = 20000;
    world_deploy(w, "f", 9);
    have_warm(w);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.priority = priority;
    w->spec.scale_min = 0;
    deploy(w, "g", 2);
}

static void a_trial_evicts_an_instance_that_has_idled_for_a_second(void **state)
{
    struct world *w = *state;
    have_neighbor(w, 0);
    world_run(w, 900);
    expect(w, "");
    world_run(w, 500);
    expect(w, "a1 stop i1 evicted for g\n");
    agent_ended(w, 1, 1, STATUS_OK, "");
    expect(w, "a1 start i2 g\n");
}

static void a_trial_leaves_a_minimum_alone(void **state)
{
    struct world *w = *state;
    w->spec.scale_min = 1;
    have_neighbor(w, 9);
    world_run(w, 21000);
    expect(w, "");
    expect_function(w, "g", "trial=skipped");
}

static void a_trial_waits_for_the_work_of_others_for_the_startup_timeout(void **state)
{
    struct world *w = *state;
    have_neighbor(w, 9);
    user_spawn(w, 1, 7, &(struct spawn){});
    forget_lines(w);
    world_run(w, 19000);
    expect(w, "");
    expect_function(w, "g", "trial=running");
    user_query(w, 3, "why", "g");
    expect_records(w, "in use, which a trial does not disturb");
    world_run(w, 2000);
    expect_function(w, "g", "start=idle start_why= trial=skipped trial_why=1 node");
}

static void have_builder(struct world *w)
{
    w->spec.timeout_ms = w->spec.startup_timeout_ms = 600000;
    w->spec.builder = BUILDER_DEPLOY;
    world_deploy(w, "skep.deploy", 9);
    user_spawn(w, 1, 7, &(struct spawn){.function = "skep.deploy", .hold = HOLD_EXEC});
    world_run(w, 100);
    expect_start(w, "a1 start i1 skep.deploy");
    w->spec.builder = BUILDER_NONE;
    w->spec.memory_bytes = WORLD_MEMORY;
}

/* The deploy's own builder ends only when it learns that it is in the way. */
static void stage_beside_builder(struct world *w, bool h_is_new)
{
    have_builder(w);
    world_deploy(w, "g", 2);
    if (!h_is_new) {
        world_deploy(w, "h", 3);
    }
    stage(w, "g", 4, 11, 0);
    stage(w, "h", 5, 11, 2);
    world_run(w, 60000);
    expect_function(w, "g", " revision=02ab");
    user_query(w, 3, "releases", "g");
    expect_records(w, "awaits_builder=true");
    agent_ended(w, 1, 1, STATUS_OK, "");
}

static void a_staged_deploy_is_tried_once_its_builder_has_ended(void **state)
{
    struct world *w = *state;
    stage_beside_builder(w, false);
    run_with_broken(w, 0);
    expect_function(w, "g", " revision=04ab");
}

static void a_builder_does_not_let_a_broken_sibling_pass(void **state)
{
    struct world *w = *state;
    stage_beside_builder(w, false);
    run_with_broken(w, 5);
    expect_function(w, "g", " revision=02ab");
}

static void a_builder_does_not_let_a_broken_new_function_pass(void **state)
{
    struct world *w = *state;
    stage_beside_builder(w, true);
    run_with_broken(w, 5);
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "h", "start=failed");
}

static void a_trial_says_that_it_waits_for_a_builder(void **state)
{
    struct world *w = *state;
    have_builder(w);
    deploy(w, "g", 2);
    world_run(w, 16000);
    expect_function(w, "g", "trial=running trial_why=a builder holds the capacity");
    world_run(w, 60000);
    expect_function(w, "g", "trial=running");
}

static void trials_take_turns_for_longer_than_one_startup_timeout(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.idle_ms = 3600000;
    w->spec.startup_timeout_ms = 20000;
    const char *const names[] = {"a", "b", "c", "d"};
    for (unsigned n = 0; n < 4; n++) {
        deploy(w, names[n], 2 + n);
    }
    for (unsigned n = 1; n <= 4; n++) {
        world_run(w, 15000);
        expect_start(w, "a1 start");
        agent_ready(w, 1, n);
        world_run(w, 1500);
        agent_ended(w, 1, n, STATUS_OK, "");
    }
    for (unsigned n = 0; n < 4; n++) {
        expect_function(w, names[n], "trial=passed");
    }
}

static void a_trial_waits_for_the_work_of_its_own_old_instance(void **state)
{
    struct world *w = *state;
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.startup_timeout_ms = 20000;
    w->spec.timeout_ms = 600000;
    w->spec.concurrency = 8;
    have_serving(w);
    user_spawn(w, 1, 7, &(struct spawn){.function = "g"});
    world_run(w, 60000);
    deploy(w, "g", 3);
    world_run(w, 300000);
    expect_function(w, "g", "start=starting");
    expect_function(w, "g", "trial=running");
    agent_durable_result(w, 1, 1, 1, 1, STATUS_OK, "");
    world_run(w, 1500);
    expect_start(w, "a1 stop i1 evicted for the new revision");
    agent_ended(w, 1, 1, STATUS_OK, "");
    fail_three_starts(w, 2);
    expect_start(w, "a1 start i5 g");
    expect_function(w, "g", " revision=02ab");
}

static void a_restart_shows_whether_a_function_at_zero_starts(void **state)
{
    struct world *w = *state;
    have_served(w);
    user_admin(w, 7, "function.restart", "g", nullptr, nullptr);
    expect_function(w, "g", "trial=running");
    fail_three_starts(w, 2);
    expect_function(w, "g", "start=failed");
    expect_function(w, "g", " revision=02ab");
}

static void a_restart_fails_if_no_node_takes_an_instance(void **state)
{
    struct world *w = *state;
    w->spec.startup_timeout_ms = 20000;
    have_serving(w);
    user_admin(w, 7, "node.cordon", "n1", nullptr, nullptr);
    user_admin(w, 8, "function.restart", "g", nullptr, nullptr);
    world_run(w, 19000);
    expect_function(w, "g", "restart=running");
    world_run(w, 2000);
    expect_function(w, "g", "restart=failed");
    expect_function(w, "g", "serving=1");
}

static void a_node_that_keeps_refusing_ends_the_trial(void **state)
{
    struct world *w = *state;
    w->spec.startup_timeout_ms = 5000;
    deploy(w, "g", 2);
    for (unsigned n = 1, rounds = 0; rounds < 200; rounds++) {
        world_run(w, 50);
        if (w->instances.count == n) {
            agent_ended(w, 1, n++, STATUS_LIMIT, "the disk is full");
        }
    }
    expect_function(w, "g", "trial=failed");
    expect_function(w, "g", "failed_why=n1: the disk is full");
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

static void a_new_leader_says_that_it_knows_of_no_trial(void **state)
{
    struct world *w = *state;
    const struct digest id = world_revision(2);
    have_served(w);
    world_follow(w, "127.0.0.1:2");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    world_run(w, 500);
    expect_function(w, "g", "trial=passed");
    expect_function(w, "g", "trial_inherited=");
    trial_start_resume(w->core, "g", &id);
    assert_false(function_state_find(w->core, "g")->trial_start.is_inherited);
    world_run(w, 100);
    expect(w, "a1 start i2 g\n");
}

/* The leader changes after the deploy of that revision, whose trial then fails. */
static void fail_under_a_new_leader(struct world *w, unsigned revision)
{
    const struct digest id = world_revision(revision);
    have_served_twice(w);
    world_deploy(w, "g", revision);
    world_follow(w, "127.0.0.1:2");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    world_run(w, 500);
    trial_start_resume(w->core, "g", &id);
    fail_three_starts(w, 3);
}

static void a_new_leader_undoes_the_deploy_of_an_earlier_revision(void **state)
{
    fail_under_a_new_leader(*state, 2);
    expect_function(*state, "g", " revision=03ab");
}

static void a_new_leader_does_not_undo_a_deploy_that_changed_nothing(void **state)
{
    fail_under_a_new_leader(*state, 3);
    expect_function(*state, "g", " revision=03ab");
    expect_function(*state, "g", "start=failed");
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
    expect_function(w, "g", "trial=running");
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

static void the_deploy_is_undone_when_the_node_is_lost(void **state)
{
    struct world *w = *state;
    have_evicted(w);
    w->alive[2] = false;
    agent_close(w, 2);
    world_run(w, 60000);
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "g", "failed_revision=03ab");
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
        TEST(a_failed_deploy_is_undone_although_an_old_instance_serves),
        TEST(an_earlier_revision_that_is_deployed_again_must_start_again),
        TEST(a_failed_deploy_returns_to_a_revision_that_was_never_tried),
        TEST(a_rollback_to_a_revision_that_did_not_start_is_tried_and_undone),
        TEST(the_others_of_a_deploy_wait_for_the_trial_of_a_new_function),
        TEST(more_models_than_fit_are_tried_in_turn_and_then_switch),
        TEST(a_new_leader_goes_on_with_the_trials_of_a_deploy),
        TEST(no_model_becomes_current_if_one_does_not_start),
        TEST(a_deploy_that_others_keep_from_its_trials_is_tried_and_undone_later),
        TEST(a_revision_that_fits_no_node_is_undone),
        TEST(a_new_function_that_fits_no_node_is_untested),
        TEST(a_deploy_is_undone_if_no_node_is_in_use),
        TEST(a_trial_evicts_an_instance_that_has_idled_for_a_second),
        TEST(a_trial_leaves_a_minimum_alone),
        TEST(a_trial_waits_for_the_work_of_others_for_the_startup_timeout),
        TEST(a_staged_deploy_is_tried_once_its_builder_has_ended),
        TEST(a_builder_does_not_let_a_broken_sibling_pass),
        TEST(a_builder_does_not_let_a_broken_new_function_pass),
        TEST(a_trial_says_that_it_waits_for_a_builder),
        TEST(trials_take_turns_for_longer_than_one_startup_timeout),
        TEST(a_trial_waits_for_the_work_of_its_own_old_instance),
        TEST(a_restart_shows_whether_a_function_at_zero_starts),
        TEST(a_restart_fails_if_no_node_takes_an_instance),
        TEST(a_node_that_keeps_refusing_ends_the_trial),
        TEST(a_new_leader_must_be_asked_again),
        TEST(a_new_leader_says_that_it_knows_of_no_trial),
        TEST(a_new_leader_undoes_the_deploy_of_an_earlier_revision),
        TEST(a_new_leader_does_not_undo_a_deploy_that_changed_nothing),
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
        TEST(the_deploy_is_undone_when_the_node_is_lost),
        TEST(the_trial_waits_for_a_gpu_that_a_snapshot_gives_back),
    };
    return cmocka_run_group_tests_name("trial_starts", tests, nullptr, nullptr);
}
