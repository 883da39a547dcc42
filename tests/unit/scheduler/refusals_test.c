/* Durable attempts that do not run, or whose output does not come: no room, refused, input lost,
 * output not stored yet. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/model/functions.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static void spawn(struct world *w, uint64_t request, const char *text)
{
    const struct spawn s = {.payload = bytes_of(text, strlen(text))};
    user_spawn(w, 1, request, &s);
}

/* As have_warm; the warm call was v1. */
static struct world *warm(void **state)
{
    struct world *w = *state;
    have_warm(w);
    return w;
}

/* Likewise, with "f" as w->spec says and so many retries. */
static void warm_with(struct world *w, uint32_t retries_max)
{
    w->spec.retries_max = retries_max;
    world_deploy(w, "f", 2);
    have_warm(w);
}

static void what_is_refused_waits_behind_the_others(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "refused");
    spawn(w, 8, "next");
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_UNAVAILABLE, "no");
    world_run(w, 150);
    assert_non_null(strstr(w->text, "a1 invoke v3.1 i1 next\n"));
    assert_null(strstr(w->text, " i1 refused\n"));
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "y");
    assert_non_null(strstr(w->text, " i1 refused\n"));
}

static void refusals_do_not_use_up_the_attempts(void **state)
{
    struct world *w = *state;
    warm_with(w, 9);
    spawn(w, 7, "x");
    for (unsigned n = 0; n <= JOB_ATTEMPTS_MAX; n++) {
        forget_lines(w);
        agent_durable_result(w, 1, 2, 1, 1, STATUS_LIMIT, "busy");
        world_run(w, 150);
        assert_string_equal(w->text, "a1 invoke v2.1 i1 x\n");
    }
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    forget_lines(w);
    world_run(w, 150);
    expect(w, "a1 invoke v2.2 i1 x\n"); /* The first of nine retries. */
}

static void durable_work_waits_for_room_towards_the_node(void **state)
{
    struct world *w = warm(state);
    w->full = true;
    spawn(w, 7, "x");
    world_run(w, 200);
    expect(w, "u1 spawn_reply 7 OK v2\n");
    w->full = false;
    world_run(w, 200);
    expect(w, "a1 invoke v2.1 i1 x\n");
}

static void an_invocation_whose_input_is_lost_is_dead_at_once(void **state)
{
    struct world *w = *state;
    warm_with(w, 9);
    const struct spawn s = {.payload_ref = {{0xaa, 1}}, .payload_bytes = 100000};
    user_spawn(w, 1, 7, &s);
    spawn(w, 8, "next");
    forget_lines(w);
    const struct result r = {.invocation = invocation_n(w, 2),
                             .attempt = 1,
                             .instance = instance_n(w, 1),
                             .code = STATUS_UNAVAILABLE,
                             .message = "its input is lost",
                             .attempt_term = WORLD_TERM,
                             .durable = true};
    core_input_lost(w->core, w->now, 101, &r);
    world_commit(w);
    expect(w, "a1 invoke v3.1 i1 next\n");
    user_outcome(w, 1, 9, 2, 0);
    expect(w, "u1 outcome 9 v2 dead CORRUPT its input is lost\n");
    core_input_lost(w->core, w->now, 101, &r); /* Late: it changes nothing. */
    expect(w, "a1 ack v2.1\n");
}

static void output_waits(struct world *w, unsigned invocation, uint32_t attempt)
{
    const struct result r = {.invocation = invocation_n(w, invocation),
                             .attempt = attempt,
                             .instance = instance_n(w, 1),
                             .code = STATUS_OK,
                             .message = "",
                             .attempt_term = WORLD_TERM,
                             .durable = true};
    core_output_waits(w->core, w->now, 101, &r, "the store is full");
}

static void an_attempt_whose_output_goes_to_the_store_counts_once(void **state)
{
    struct world *w = warm(state);
    const struct run_times before = function_state_find(w->core, "f")->times;
    spawn(w, 7, "x");
    world_run(w, 500);
    output_waits(w, 2, 1);
    output_waits(w, 2, 1);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "stored");
    forget_lines(w);
    const struct run_times after = function_state_find(w->core, "f")->times;
    assert_in_range(after.sum - before.sum, 490000, 510000);
}

static void done_work_waits_for_its_output_and_frees_its_slot(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 600000;
    warm_with(w, 0);
    spawn(w, 7, "x");
    spawn(w, 8, "next");
    forget_lines(w);
    output_waits(w, 2, 1);
    expect(w, "a1 invoke v3.1 i1 next\n");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "y");
    forget_lines(w);
    for (int i = 0; i < 10; i++) { /* Sent again and again: it is not done over. */
        world_run(w, 5000);
        output_waits(w, 2, 1);
    }
    assert_null(strstr(w->text, "invoke"));
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "stored");
    expect(w, "a1 ack v2.1\n");
    user_outcome(w, 1, 9, 2, 0);
    expect(w, "u1 outcome 9 v2 done OK stored\n");
}

static void done_work_whose_output_never_comes_is_done_again(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 600000;
    warm_with(w, 0);
    spawn(w, 7, "x");
    output_waits(w, 2, 1);
    forget_lines(w);
    world_run(w, 11000);
    assert_null(strstr(w->text, "invoke"));
    world_run(w, 10000);
    assert_non_null(strstr(w->text, "invoke v2.2"));
}

static void a_new_leader_does_not_do_over_what_waits_for_its_output(void **state)
{
    struct world *w = warm(state);
    w->hold = true;
    spawn(w, 7, "x");
    world_commit(w);
    world_follow(w, "");
    world_lead(w, WORLD_TERM + 1);
    w->hold = false;
    output_waits(w, 2, 1);
    forget_lines(w);
    agent_register_empty(w, 1);
    world_run(w, 3000);
    assert_null(strstr(w->text, "start")); /* Nothing waits for a slot. */
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(what_is_refused_waits_behind_the_others),
        LED(refusals_do_not_use_up_the_attempts),
        LED(durable_work_waits_for_room_towards_the_node),
        LED(an_invocation_whose_input_is_lost_is_dead_at_once),
        LED(an_attempt_whose_output_goes_to_the_store_counts_once),
        LED(done_work_waits_for_its_output_and_frees_its_slot),
        LED(done_work_whose_output_never_comes_is_done_again),
        LED(a_new_leader_does_not_do_over_what_waits_for_its_output),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
