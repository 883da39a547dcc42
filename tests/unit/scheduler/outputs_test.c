/* Outputs that cannot be stored, and outputs that are released. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/evictions.h"
#include "scheduler/core/invocations/unstored.h"
#include "scheduler/core/model/blockages.h"
#include "tests/unit/scheduler/durable_kit.h"

static struct world *latest(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 600000;
    w->spec.scale_max = 1;
    warm_with(w, 0);
    return w;
}

/* A success of the first attempt in i1, whose output is a file named after the invocation. */
static struct result large(struct world *w, unsigned invocation)
{
    return (struct result){.invocation = invocation_n(w, invocation),
                           .attempt = 1,
                           .attempt_term = WORLD_TERM,
                           .instance = instance_n(w, 1),
                           .message = "",
                           .durable = true,
                           .output_ref = {{(uint8_t)invocation}},
                           .output_bytes = EVICTION_BYTES_MAX / 2};
}

static void stored(struct world *w, unsigned invocation)
{
    core_receive(w->core, w->now, 101,
                 &(struct message){.type = MESSAGE_RESULT, .result = large(w, invocation)});
    world_commit(w);
}

static void refused(struct world *w, unsigned invocation)
{
    const struct result r = large(w, invocation);
    core_output_refused(w->core, w->now, 101, &r, "the store is full");
}

static void release(struct world *w, unsigned invocation, const char *lazy)
{
    char id[ID_STRING_BYTES];
    id_format(invocation_n(w, invocation), INVOCATION_PREFIX, id);
    user_admin(w, 9, "invocation.release", id, "lazy", lazy);
}

/* v2 has run and its output was refused; v3 is queued. */
static struct world *blocked(void **state)
{
    struct world *w = latest(state);
    spawn(w, 7, "x");
    spawn(w, 8, "next");
    forget_lines(w);
    refused(w, 2);
    return w;
}

static void no_attempt_starts_until_the_refused_output_is_stored(void **state)
{
    struct world *w = blocked(state);
    for (int i = 0; i < 10; i++) {
        world_run(w, 5000);
        refused(w, 2);
    }
    expect(w, "");
    user_query(w, 9, "alerts", "");
    expect_records(w, "alert=outputs_blocked/default");
    user_query(w, 9, "why", "f");
    expect_records(
        w,
        "outputs of namespace default cannot be stored, so no attempt starts: the store is full");
    forget_lines(w);
    stored(w, 2);
    world_tick(w, 50);
    expect(w, "a1 ack v2.1\na1 invoke v3.1 i1 next\n");
    user_query(w, 9, "alerts", "");
    assert_null(strstr(w->records, "outputs_blocked"));
}

static void calls_and_other_namespaces_go_on(void **state)
{
    struct world *w = blocked(state);
    user_call(w, 1, 9, "f", "call", 0);
    expect(w, "a1 invoke v4.1 i1 call\n");
    user_admin(w, 9, "namespace.create", "team", nullptr, nullptr);
    world_deploy(w, "team/g", 3);
    user_spawn(w, 1, 9, &(struct spawn){.function = "team/g"});
    forget_lines(w);
    agent_ready(w, 1, 2);
    expect(w, "a1 invoke v5.1 i2 \n");
}

/* Otherwise a store that is full of inputs would stay full. */
static void attempts_go_on_while_they_may_free_the_space_of_inputs(void **state)
{
    struct world *w = latest(state);
    for (unsigned n = 2; n <= UNSTORED_REFUSED_MAX + 2; n++) {
        user_spawn(w, 1, n, &(struct spawn){.payload_ref = {{0xff}}, .payload_bytes = 1 << 20});
    }
    for (unsigned n = 2; n <= UNSTORED_REFUSED_MAX + 1; n++) {
        assert_non_null(strstr(w->text, "a1 invoke"));
        forget_lines(w);
        refused(w, n);
    }
    world_run(w, 1000);
    expect(w, "");
    stored(w, 2);
    world_tick(w, 50);
    assert_non_null(strstr(w->text, "a1 invoke"));
    forget_lines(w);
}

static void a_canceled_invocation_no_longer_blocks(void **state)
{
    struct world *w = blocked(state);
    user_on_invocation(w, 9, "invocation.cancel", 2);
    forget_lines(w);
    refused(w, 2);
    world_tick(w, 50);
    expect(w, "a1 ack v2.1\na1 invoke v3.1 i1 next\n");
}

static void an_attempt_that_is_registered_as_finished_does_not_run_again(void **state)
{
    struct world *w = latest(state);
    spawn(w, 7, "x");
    struct instance_report instance = report_n(w, 1, INSTANCE_READY);
    instance.revision = world_revision(2);
    struct attempt_report finished = {.invocation = invocation_n(w, 2),
                                      .attempt = 1,
                                      .attempt_term = WORLD_TERM,
                                      .instance = instance_n(w, 1),
                                      .durable = true};
    const struct node_register r = {.cpu_millis = WORLD_CPU,
                                    .memory_bytes = WORLD_MEMORY,
                                    .instances = &instance,
                                    .instances_count = 1,
                                    .finished = &finished,
                                    .finished_count = 1};
    for (uint64_t term = WORLD_TERM; term <= WORLD_TERM + 1; term++) {
        world_lead(w, term);
        forget_lines(w);
        core_receive(
            w->core, w->now, 101,
            &(struct message){.type = MESSAGE_NODE_REGISTER, .term = term, .node_register = r});
        world_run(w, 2000);
        assert_null(strstr(w->text, "invoke"));
    }
    stored(w, 2);
    assert_int_equal(core_stats(w->core).jobs_done, 1);
    assert_int_equal(core_stats(w->core).attempts_lost, 0);
}

static void a_release_deletes_the_output_and_keeps_the_key(void **state)
{
    struct world *w = latest(state);
    user_spawn(w, 1, 7, &(struct spawn){.key = "k"});
    forget_lines(w);
    release(w, 2, "");
    expect(w, "u1 reply 9 CONFLICT the invocation has no output: it has not finished\n");
    stored(w, 2);
    forget_lines(w);
    release(w, 2, "");
    release(w, 2, "");
    release(w, 2, "yes");
    expect(w, "dropped 02\nu1 reply 9 OK\nu1 reply 9 OK\nu1 reply 9 OK\n");
    user_spawn(w, 1, 7, &(struct spawn){.key = "k"});
    expect(w, "u1 spawn_reply 7 OK v2 existing\n");
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 NOT_FOUND the invocation is done, and its output was released\n");
}

/* v2 to v5 are done; all but v2 are evictable. */
static struct world *with_evictable(void **state)
{
    struct world *w = latest(state);
    for (unsigned n = 2; n <= 5; n++) {
        spawn(w, n, "x");
        stored(w, n);
        if (n > 2) {
            release(w, n, "yes");
        }
    }
    world_run(w, 1000);
    assert_null(strstr(w->text, "dropped"));
    forget_lines(w);
    return w;
}

static void the_oldest_evictable_outputs_go_when_space_is_needed(void **state)
{
    struct world *w = with_evictable(state);
    user_outcome(w, 1, 8, 3, 0);
    assert_non_null(strstr(w->text, "v3 done OK"));
    spawn(w, 7, "x");
    forget_lines(w);
    refused(w, 6);
    world_run(w, 1000);
    refused(w, 6); /* The files are not deleted yet. */
    world_run(w, EVICTION_PAUSE_US / 1000);
    expect(w, "dropped 03\ndropped 04\n");
    core_input_refused(w->core, "f");
    world_run(w, 1000);
    expect(w, "dropped 05\n");
}

static void another_namespace_evicts_only_from_full_stores(void **state)
{
    struct world *w = with_evictable(state);
    user_admin(w, 9, "namespace.create", "team", nullptr, nullptr);
    world_deploy(w, "team/g", 3);
    forget_lines(w);
    uint64_t used = core_catalog(w->core)->jobs.file_bytes;
    w->core->config.payload_files_bytes_max = 2 * used;
    core_input_refused(w->core, "team/g");
    world_run(w, 1000);
    expect(w, "");
    w->core->config.payload_files_bytes_max = used;
    core_input_refused(w->core, "team/g");
    world_run(w, 1000);
    expect(w, "dropped 03\ndropped 04\n");
}

static void releases_survive_a_snapshot(void **state)
{
    struct world *w = with_evictable(state), *other = world_new(&(struct core_config){});
    struct buffer snapshot = {};
    release(w, 3, "");
    world_snapshot(w, &snapshot);
    assert_int_equal(
        core_restore(other->core, w->now, bytes_of(snapshot.data, snapshot.size), nullptr).code,
        STATUS_OK);
    buffer_close(&snapshot);
    assert_int_equal(core_catalog(other->core)->jobs.sum, core_catalog(w->core)->jobs.sum);
    other->index = w->index;
    other->now = w->now;
    world_lead(other, WORLD_TERM + 1);
    core_input_refused(other->core, "f");
    world_run(other, 100);
    expect(other, "dropped 04\ndropped 05\n");
    (void)world_teardown((void **)&other);
}

static void a_functions_outputs_are_released_together(void **state)
{
    struct world *w = with_evictable(state);
    user_admin(w, 9, "invocation.release", "", "function", "f");
    expect(w, "dropped 03\ndropped 04\ndropped 05\ndropped 02\nu1 reply 9 OK 4 done, 0 failed\n");
}

static void failure_send(struct world *w, uint32_t attempt, struct result r)
{
    r.attempt = attempt;
    r.code = STATUS_FAILED;
    r.message = "no, ";
    core_receive(w->core, w->now, 101, &(struct message){.type = MESSAGE_RESULT, .result = r});
    world_commit(w);
}

static void a_dead_letter_keeps_its_output_until_it_is_redriven(void **state)
{
    struct world *w = latest(state);
    world_replay_as(w, VERSION_19);
    user_spawn(w, 1, 7, &(struct spawn){});
    struct result small = large(w, 2);
    small.output_ref = (struct digest){};
    small.output = bytes_of("because", 7);
    failure_send(w, 1, small);
    forget_lines(w);
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 dead FAILED no, \n"); /* Version 19 did not keep it. */
    world_raise(w, VERSION_20);
    user_on_invocation(w, 9, "dead.redrive", 2);
    failure_send(w, 2, small);
    forget_lines(w);
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 dead FAILED no, because\n");
    user_on_invocation(w, 9, "dead.redrive", 2);
    forget_lines(w);
    user_outcome(w, 1, 8, 2, 0);
    expect(w, "u1 outcome 8 v2 queued FAILED no, \n");
    failure_send(w, 3, large(w, 2));
    assert_null(strstr(w->text, "dropped"));
    user_on_invocation(w, 9, "dead.redrive", 2);
    assert_non_null(strstr(w->text, "dropped 02"));
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(no_attempt_starts_until_the_refused_output_is_stored),
        LED(calls_and_other_namespaces_go_on),
        LED(attempts_go_on_while_they_may_free_the_space_of_inputs),
        LED(a_canceled_invocation_no_longer_blocks),
        LED(an_attempt_that_is_registered_as_finished_does_not_run_again),
        LED(a_release_deletes_the_output_and_keeps_the_key),
        LED(the_oldest_evictable_outputs_go_when_space_is_needed),
        LED(another_namespace_evicts_only_from_full_stores),
        LED(releases_survive_a_snapshot),
        LED(a_functions_outputs_are_released_together),
        LED(a_dead_letter_keeps_its_output_until_it_is_redriven),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
