/* Trace contexts in the leader's core. The world notes one as " [CONTEXT QUEUE_MS cold|warm]". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/durable_kit.h"

#define TRACE "0123456789abcdef0123456789abcdef"
#define PARENT "00-" TRACE "-00000000000000a1-01"
#define CONTEXT PARENT "a=1"

static void said(struct world *w, const char *text)
{
    if (strstr(w->text, text) == nullptr) {
        fail_msg("\"%s\" is not in:\n%s", text, w->text);
    }
    forget_lines(w);
    core_check(w->core);
}

static void call_traced(struct world *w, uint64_t request, const char *context)
{
    const struct message m = {
        .type = MESSAGE_CALL,
        .request = request,
        .call = {.function = "f", .trace = bytes_of(context, strlen(context))}};
    core_receive(w->core, w->now, 1, &m);
}

static void spawn_traced(struct world *w, const char *key, const char *context)
{
    user_spawn(w, 1, 7, &(struct spawn){.key = key, .trace = bytes_of(context, strlen(context))});
}

static size_t stored_bytes(struct world *w, unsigned invocation)
{
    const struct job_table *t = &core_catalog(w->core)->jobs;
    struct arena a = {};
    struct state_job s;
    jobs_content(t, jobs_find(t, invocation_n(w, invocation)), &a, &s);
    arena_close(&a);
    return s.trace.size;
}

static void a_call_keeps_its_context_in_the_queue_and_tells_of_its_wait(void **state)
{
    struct world *w = *state;
    call_traced(w, 7, CONTEXT);
    world_run(w, 200);
    said(w, "start i1");
    agent_ready(w, 1, 1);
    said(w, "invoke v1.1 i1  [" CONTEXT " 200 cold]\n");
    agent_result(w, 1, 1, 1, 1, STATUS_OK, "");
    call_traced(w, 8, PARENT);
    said(w, "invoke v2.1 i1  [" PARENT " 0 warm]\n");
}

static void an_invalid_context_is_dropped(void **state)
{
    struct world *w = warm(state);
    call_traced(w, 7, PARENT "a=1\r\nhost: other");
    said(w, "invoke v2.1 i1 \n");
    agent_result(w, 1, 2, 1, 1, STATUS_OK, "");
    spawn_traced(w, "", "nonsense");
    said(w, "invoke v3.1 i1 \n");
}

static void each_attempt_has_the_context_of_the_first_spawn(void **state)
{
    struct world *w = *state;
    warm_with(w, 1);
    spawn_traced(w, "k", CONTEXT);
    said(w, "invoke v2.1 i1  [" CONTEXT " ");
    spawn_traced(w, "k", "00-" TRACE "-00000000000000b2-00");
    said(w, "spawn_reply 7 OK v2 existing");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    world_run(w, 150);
    said(w, "invoke v2.2 i1  [" CONTEXT " ");
    agent_durable_result(w, 1, 2, 2, 1, STATUS_FAILED, "no");
    user_on_invocation(w, 9, "dead.redrive", 2);
    said(w, "invoke v2.3 i1  [" CONTEXT " ");
    assert_int_equal(stored_bytes(w, 2), strlen(CONTEXT));
    agent_durable_result(w, 1, 2, 3, 1, STATUS_OK, "");
    assert_int_equal(stored_bytes(w, 2), strlen(PARENT));
    user_query(w, 10, "invocations", "f");
    expect_records(w, "trace_id=" TRACE);
}

static void a_leader_from_a_snapshot_has_the_context(void **state)
{
    struct world *w = *state;
    spawn_traced(w, "", CONTEXT);
    struct buffer whole = {};
    world_snapshot(w, &whole);
    struct world *other = world_new(&(struct core_config){});
    assert_int_equal(
        core_restore(other->core, other->now, bytes_of(whole.data, whole.size), nullptr).code,
        STATUS_OK);
    other->index = w->index;
    world_lead(other, WORLD_TERM);
    agent_up(other, 1);
    world_run(other, 200);
    agent_ready(other, 1, 1);
    said(other, "[" CONTEXT " ");
    buffer_close(&whole);
    void *its_state = other;
    (void)world_teardown(&its_state);
}

#define LED(test) cmocka_unit_test_setup_teardown(test, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_call_keeps_its_context_in_the_queue_and_tells_of_its_wait),
        LED(an_invalid_context_is_dropped),
        LED(each_attempt_has_the_context_of_the_first_spawn),
        LED(a_leader_from_a_snapshot_has_the_context),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
