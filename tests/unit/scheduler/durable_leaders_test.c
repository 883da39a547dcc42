#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/scheduler/durable_kit.h"

#include <string.h>

static void is_taken_over(struct world *w, uint32_t instance_state)
{
    spawn(w, 7, "x");
    world_follow(w, "");
    forget_lines(w);
    core_role(w->core, w->now, true, WORLD_TERM + 1, "s1", "127.0.0.1:1");
    world_tick(w, 100);
    struct instance_report i = report_n(w, 1, instance_state);
    i.inflight = 1;
    struct attempt_report a = {.invocation = invocation_n(w, 2),
                               .attempt = 1,
                               .attempt_term = WORLD_TERM,
                               .instance = instance_n(w, 1),
                               .durable = true};
    const struct message m = {.type = MESSAGE_NODE_REGISTER,
                              .term = WORLD_TERM + 1,
                              .node_register = {.boot = 1,
                                                .cpu_millis = WORLD_CPU,
                                                .memory_bytes = WORLD_MEMORY,
                                                .instances = &i,
                                                .instances_count = 1,
                                                .attempts = &a,
                                                .attempts_count = 1}};
    core_receive(w->core, w->now, 101, &m);
    world_run(w, 1500);
    assert_null(strstr(w->text, "invoke"));
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
}

static void a_new_leader_takes_over_what_agents_report(void **state)
{
    is_taken_over(warm(state), INSTANCE_READY);
}

/* It takes nothing new, and what runs there must not run twice. */
static void a_new_leader_takes_over_what_runs_in_an_ending_instance(void **state)
{
    is_taken_over(warm(state), INSTANCE_STOPPING);
}

/* Its process is still there, beside which no other attempt may run. */
static void an_attempt_in_an_ending_instance_is_not_given_up(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    w->alive[1] = true;
    warm_with(w, 3);
    struct spawn s = payload("x");
    s.timeout_ms = 1000;
    user_spawn(w, 1, 7, &s);
    agent_event(w, 1, 1, INSTANCE_STOPPING, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 60000);
    expect(w, "");
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    expect(w, "a1 ack v2.1\n");
}

static void a_new_leader_waits_for_reports_before_it_runs_anything_again(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    world_follow(w, "");
    forget_lines(w);
    core_role(w->core, w->now, true, WORLD_TERM, "s1", "127.0.0.1:1");
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    const struct node_register r = {.instances = &i, .instances_count = 1};
    agent_register(w, 1, &r); /* The only node has reported: nothing runs there. */
    assert_non_null(strstr(w->text, "a1 invoke v2.2 i1 x\n"));
    core_check(w->core);
}

/* An attempt was sent to n1, and this scheduler has followed another leader since. */
static struct world *following_with_n2(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_up(w, 2);
    world_follow(w, "");
    return w;
}

static void admit_unseen(struct world *w, const char *name)
{
    const struct command admit = {
        .type = COMMAND_NODE_ADMIT, .by = "scheduler", .command_node_admit = {.name = name}};
    assert_true(status_is_ok(world_apply(w, &admit)));
}

/* n1 reports that the attempt does not run there. Does the leader run it again at once? */
static bool runs_again_after_n1_reports(struct world *w)
{
    forget_lines(w);
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    agent_register(w, 1, &(struct node_register){.instances = &i, .instances_count = 1});
    core_check(w->core);
    return strstr(w->text, "a1 invoke") != nullptr;
}

static void lead_after(struct world *w, uint64_t ms)
{
    world_tick(w, ms);
    core_role(w->core, w->now, true, WORLD_TERM, "s1", "127.0.0.1:1");
}

static void a_new_leader_does_not_wait_for_a_node_that_left_a_lease_ago(void **state)
{
    struct world *w = following_with_n2(state);
    agent_close(w, 2);
    lead_after(w, 3001);
    assert_true(runs_again_after_n1_reports(w));
}

static void a_new_leader_does_not_wait_for_a_node_that_it_has_never_seen(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    world_follow(w, "");
    admit_unseen(w, "n2");
    lead_after(w, 3001);
    assert_true(runs_again_after_n1_reports(w));
}

static void a_new_leader_waits_for_a_node_that_left_within_a_lease(void **state)
{
    struct world *w = following_with_n2(state);
    world_tick(w, 5000);
    agent_close(w, 2);
    lead_after(w, 3000);
    assert_false(runs_again_after_n1_reports(w));
}

static void a_new_leader_waits_for_a_connected_node_beside_an_absent_one(void **state)
{
    struct world *w = following_with_n2(state);
    admit_unseen(w, "n3");
    lead_after(w, 3001);
    assert_false(runs_again_after_n1_reports(w));
}

static void a_new_leader_waits_for_a_node_that_was_just_admitted(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    world_follow(w, "");
    world_tick(w, 5000);
    admit_unseen(w, "n2");
    lead_after(w, 100);
    assert_false(runs_again_after_n1_reports(w));
}

/* The scheduler was cut off, not the nodes: n2 may be next to connect. */
static void a_new_leader_waits_for_all_nodes_while_absent_ones_return(void **state)
{
    struct world *w = following_with_n2(state);
    agent_close(w, 1);
    agent_close(w, 2);
    world_tick(w, 5000);
    agent_open(w, 1);
    lead_after(w, 100);
    assert_false(runs_again_after_n1_reports(w));
}

static void a_node_that_returns_to_a_new_leader_is_waited_for(void **state)
{
    struct world *w = following_with_n2(state);
    agent_close(w, 2);
    lead_after(w, 3001);
    agent_open(w, 2);
    assert_false(runs_again_after_n1_reports(w));
}

/* The leader may have been replaced without knowing it, and its successor may hold the
 * invocation. */
static void a_replaced_leader_does_not_deny_an_invocation(void **state)
{
    struct world *w = *state;
    w->hold = true;
    user_outcome(w, 1, 8, 3, 0);
    expect(w, "");
    assert_int_equal(w->pending_count, 1);
    world_follow(w, "");
    core_proposed(w->core, w->now, w->pending[0].ticket, status_of(STATUS_UNKNOWN), 0);
    assert_non_null(strstr(w->text, "u1 outcome 8 NOT_LEADER"));
}

/* The log has counted the attempt as lost, so it refuses the attempt's real end. */
static void an_adopted_attempt_that_was_counted_as_lost_is_retried(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    warm_with(w, 3);
    spawn(w, 7, "x");
    agent_close(w, 1);
    world_run(w, 3300);
    assert_int_equal(core_stats(w->core).attempts_lost, 1);
    agent_open(w, 1);
    forget_lines(w);
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    i.revision = catalog_function_find(core_catalog(w->core), "f")->current;
    i.inflight = 1;
    struct attempt_report a = {.invocation = invocation_n(w, 2),
                               .attempt = 1,
                               .attempt_term = WORLD_TERM,
                               .instance = instance_n(w, 1),
                               .durable = true};
    agent_register(w, 1,
                   &(struct node_register){
                       .instances = &i, .instances_count = 1, .attempts = &a, .attempts_count = 1});
    w->alive[1] = true;
    world_run(w, 1000);
    assert_null(strstr(w->text, "invoke"));
    agent_durable_result(w, 1, 2, 1, 1, STATUS_FAILED, "no");
    world_run(w, 1000);
    assert_non_null(strstr(w->text, "a1 ack v2.1\n"));
    assert_non_null(strstr(w->text, "a1 invoke v2.2 i1 x\n"));
    core_check(w->core);
}

/* n1 is lost with the first attempt of v2, and the second attempt runs on n2. */
static struct world *retried_elsewhere(void **state)
{
    struct world *w = warm(state);
    spawn(w, 7, "x");
    agent_up(w, 2);
    agent_close(w, 1);
    world_run(w, 3300);
    agent_ready(w, 2, 2);
    assert_non_null(strstr(w->text, "a2 invoke v2.2 i2 x\n"));
    return w;
}

static void first_attempt_report(struct world *w)
{
    struct instance_report i = report_n(w, 1, INSTANCE_READY);
    i.inflight = 1;
    struct attempt_report a = {.invocation = invocation_n(w, 2),
                               .attempt = 1,
                               .attempt_term = WORLD_TERM,
                               .instance = instance_n(w, 1),
                               .durable = true};
    agent_open(w, 1);
    forget_lines(w);
    agent_register(w, 1,
                   &(struct node_register){
                       .instances = &i, .instances_count = 1, .attempts = &a, .attempts_count = 1});
}

static void a_cancel_also_ends_the_attempt_on_a_returned_node(void **state)
{
    struct world *w = retried_elsewhere(state);
    first_attempt_report(w);
    assert_null(strstr(w->text, "cancel"));
    forget_lines(w);
    user_on_invocation(w, 8, "invocation.cancel", 2);
    expect(w, "a2 cancel v2.2 i2 the invocation has finished\n"
              "a1 cancel v2.1 i1 the invocation has finished\nu1 reply 8 OK\n");
}

static void a_node_that_returns_after_the_end_gets_a_cancel(void **state)
{
    struct world *w = retried_elsewhere(state);
    agent_durable_result(w, 2, 2, 2, 2, STATUS_OK, "y");
    first_attempt_report(w);
    assert_non_null(strstr(w->text, "a1 cancel v2.1 i1 the invocation has finished\n"));
    core_check(w->core);
}

static void a_node_that_returns_after_the_deletion_gets_a_cancel(void **state)
{
    struct world *w = retried_elsewhere(state);
    user_on_invocation(w, 8, "invocation.cancel", 2);
    user_admin(w, 9, "function.delete", "f", nullptr, nullptr);
    assert_null(catalog_function_find(core_catalog(w->core), "f"));
    first_attempt_report(w);
    assert_non_null(strstr(w->text, "a1 cancel v2.1 i1 the invocation has finished\n"));
    core_check(w->core);
}

static void a_snapshot_holds_every_invocation(void **state)
{
    struct world *w = *state;
    warm_with(w, 3);
    struct spawn s = payload("keyed");
    s.key = "k";
    user_spawn(w, 1, 1, &s);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "result");
    spawn(w, 2, "waits");
    agent_durable_result(w, 1, 3, 1, 1, STATUS_FAILED, "again");
    s = payload("late");
    s.delay_ms = 100000;
    user_spawn(w, 1, 3, &s);
    struct buffer whole = {};
    world_snapshot(w, &whole);
    const struct core_config config = {};
    struct world *other = world_new(&config);
    const struct bytes bytes = bytes_of(whole.data, whole.size);
    assert_int_equal(core_restore(other->core, other->now, bytes, nullptr).code, STATUS_OK);
    assert_int_equal(catalog_digest(core_catalog(other->core)),
                     catalog_digest(core_catalog(w->core)));
    other->index = w->index;
    core_check(other->core);
    for (size_t cut = 1; cut < whole.size; cut += 7) {
        const struct bytes part = bytes_of(whole.data, whole.size - cut);
        assert_int_equal(core_restore(other->core, other->now, part, nullptr).code, STATUS_CORRUPT);
    }
    buffer_close(&whole);
    void *its_state = other;
    (void)world_teardown(&its_state);
}

static void a_snapshot_keeps_the_order_of_the_queue(void **state)
{
    struct world *w = *state;
    spawn(w, 1, "gone");
    spawn(w, 2, "first");
    user_on_invocation(w, 3, "invocation.cancel", 1);
    user_on_invocation(w, 4, "dead.purge", 1);
    spawn(w, 5, "second");
    struct buffer whole = {};
    world_snapshot(w, &whole);
    const struct core_config config = {};
    struct world *other = world_new(&config);
    const struct bytes bytes = bytes_of(whole.data, whole.size);
    assert_int_equal(core_restore(other->core, other->now, bytes, nullptr).code, STATUS_OK);
    other->index = w->index;
    world_lead(other, WORLD_TERM);
    agent_up(other, 1);
    world_run(other, 200);
    forget_lines(other);
    agent_ready(other, 1, 1);
    expect(other, "a1 invoke v1.1 i1 first\n");
    buffer_close(&whole);
    void *its_state = other;
    (void)world_teardown(&its_state);
}

static void what_changes_while_a_snapshot_is_pinned_is_not_in_it(void **state)
{
    struct world *w = warm(state);
    spawn(w, 1, "x");
    struct buffer before = {};
    world_snapshot(w, &before);
    struct core_pin *pin = core_pin(w->core);
    assert_non_null(pin);
    assert_null(core_pin(w->core));
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "y");
    spawn(w, 2, "more");
    user_on_invocation(w, 3, "dead.purge", 2);
    core_check(w->core);
    struct parts parts = {};
    assert_int_equal(core_pin_encode(pin, &parts).code, STATUS_OK);
    core_unpin(w->core, pin);
    assert_int_equal(parts.count, 1);
    assert_true(bytes_equal(bytes_of(parts.items[0].data, parts.items[0].size),
                            bytes_of(before.data, before.size)));
    parts_close(&parts);
    buffer_close(&before);
    world_run(w, 100);
}

static void payloads_are_dropped_when_nothing_names_them(void **state)
{
    struct world *w = warm(state);
    struct spawn s = {.payload_ref = {{0xaa, 1}}, .payload_bytes = 100000};
    user_spawn(w, 1, 1, &s);
    user_spawn(w, 1, 2, &s);
    forget_lines(w);
    agent_durable_result(w, 1, 2, 1, 1, STATUS_OK, "");
    assert_null(strstr(w->text, "dropped"));
    agent_durable_result(w, 1, 3, 1, 1, STATUS_OK, "");
    assert_non_null(strstr(w->text, "dropped aa\n"));
}

#define LED(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(a_new_leader_takes_over_what_agents_report),
        LED(a_new_leader_takes_over_what_runs_in_an_ending_instance),
        LED(an_attempt_in_an_ending_instance_is_not_given_up),
        LED(a_new_leader_waits_for_reports_before_it_runs_anything_again),
        LED(a_new_leader_does_not_wait_for_a_node_that_left_a_lease_ago),
        LED(a_new_leader_does_not_wait_for_a_node_that_it_has_never_seen),
        LED(a_new_leader_waits_for_a_node_that_left_within_a_lease),
        LED(a_new_leader_waits_for_a_connected_node_beside_an_absent_one),
        LED(a_new_leader_waits_for_a_node_that_was_just_admitted),
        LED(a_new_leader_waits_for_all_nodes_while_absent_ones_return),
        LED(a_node_that_returns_to_a_new_leader_is_waited_for),
        LED(a_replaced_leader_does_not_deny_an_invocation),
        LED(an_adopted_attempt_that_was_counted_as_lost_is_retried),
        LED(a_cancel_also_ends_the_attempt_on_a_returned_node),
        LED(a_node_that_returns_after_the_end_gets_a_cancel),
        LED(a_node_that_returns_after_the_deletion_gets_a_cancel),
        LED(a_snapshot_holds_every_invocation),
        LED(a_snapshot_keeps_the_order_of_the_queue),
        LED(what_changes_while_a_snapshot_is_pinned_is_not_in_it),
        LED(payloads_are_dropped_when_nothing_names_them),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
