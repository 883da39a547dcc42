/* The exit code and the output of a sandbox's entry point. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/hold_ends.h"
#include "proto/holds.h"
#include "scheduler/core/base/core_internal.h"
#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

enum { AGENT = 101 };

static void event_send(struct world *w, struct instance_report *r)
{
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT,
                                   .term = WORLD_TERM,
                                   .instance_event = {.report = r}});
}

static void exit_expect(struct world *w)
{
    const struct job_table *jobs = &w->core->catalog.jobs;
    struct arena a = {};
    struct state_job stored;
    jobs_content(jobs, jobs_find(jobs, invocation_n(w, 1)), &a, &stored);
    assert_int_equal(stored.state, INVOCATION_CANCELED);
    assert_int_equal(stored.hold_end, HOLD_END_EXIT);
    assert_int_equal(stored.exit_code, 3);
    arena_close(&a);
}

/* Hold 1 runs commands in instance 1. Returns the result of its entry point's exit. */
static struct result have_entry_point(struct world *w)
{
    w->alive[1] = true;
    user_spawn(w, 1, 7, &(struct spawn){.hold = HOLD_EXEC});
    world_run(w, 100);
    for (int confirms = 0; confirms < 2; confirms++) {
        struct instance_report r = report_n(w, 1, INSTANCE_READY);
        r.hold = HOLD_EXEC;
        r.holder = confirms != 0 ? invocation_n(w, 1) : (struct id128){};
        r.concurrency = 2;
        event_send(w, &r);
    }
    forget_lines(w);
    return (struct result){.invocation = invocation_n(w, 1),
                           .attempt = 1,
                           .attempt_term = WORLD_TERM,
                           .instance = instance_n(w, 1),
                           .message = "exited",
                           .durable = true,
                           .hold_end = HOLD_END_EXIT,
                           .exit_code = 3,
                           .output_ref = {{1}},
                           .output_bytes = PAYLOAD_BYTES_MAX};
}

static void result_send(struct world *w, struct result r)
{
    core_receive(w->core, w->now, AGENT, &(struct message){.type = MESSAGE_RESULT, .result = r});
    world_commit(w);
}

static void an_exit_code_may_follow_the_end_of_its_instance(void **state)
{
    struct world *w = *state;
    const struct result exited = have_entry_point(w);
    struct instance_report ended = report_n(w, 1, INSTANCE_ENDED);
    event_send(w, &ended);
    world_run(w, 2000);
    result_send(w, exited);
    exit_expect(w);
    assert_true(w->core->catalog.jobs.file_bytes > 0);
}

static void a_hold_ends_if_no_result_follows_the_end_of_its_instance(void **state)
{
    struct world *w = *state;
    (void)have_entry_point(w);
    struct instance_report ended = report_n(w, 1, INSTANCE_ENDED);
    event_send(w, &ended);
    world_run(w, 20000);
    assert_null(strstr(w->text, "invoke"));
    assert_int_not_equal(jobs_find(&w->core->catalog.jobs, invocation_n(w, 1))->state,
                         INVOCATION_QUEUED);
}

static void full_stores_cost_a_hold_only_its_output(void **state)
{
    struct world *w = *state;
    const struct result exited = have_entry_point(w);
    core_output_refused(w->core, w->now, AGENT, &exited, "the store is full");
    world_commit(w);
    exit_expect(w);
    assert_int_equal(w->core->catalog.jobs.file_bytes, 0);
    assert_null(w->core->blockages);
}

static void the_output_of_a_hold_is_evicted_when_space_is_needed(void **state)
{
    struct world *w = *state, *other = world_new(&(struct core_config){});
    struct buffer snapshot = {};
    result_send(w, have_entry_point(w));
    world_snapshot(w, &snapshot);
    assert_int_equal(
        core_restore(other->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    assert_int_equal(core_catalog(other->core)->jobs.sum, core_catalog(w->core)->jobs.sum);
    buffer_close(&snapshot);
    (void)world_teardown((void **)&other);

    assert_true(w->core->catalog.jobs.file_bytes > 0);
    core_input_refused(w->core, "f");
    world_run(w, 1000);
    assert_int_equal(w->core->catalog.jobs.file_bytes, 0);
    exit_expect(w);
    forget_lines(w);
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "v1 canceled"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_exit_code_may_follow_the_end_of_its_instance),
        TEST(a_hold_ends_if_no_result_follows_the_end_of_its_instance),
        TEST(full_stores_cost_a_hold_only_its_output),
        TEST(the_output_of_a_hold_is_evicted_when_space_is_needed),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
