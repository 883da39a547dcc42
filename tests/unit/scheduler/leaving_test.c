/* How a busy instance leaves: for a deploy, an eviction or a drain. */
#include "tests/unit/scheduler/server_kit.h"

#define POST "POST / HTTP/1.1\r\n\r\n"

static void after_a_deploy_a_session_stays_whole_until_the_timeout(void **)
{
    w->spec.web_affinity = true;
    serve(2, 1, 1);
    const struct id128 socket = stream_begin(send_get(), UPGRADED)->id;
    serve(3, 2, 1);
    assert_int_equal(finish(send_get(), STATUS_OK), 2);
    world_run(w, TIMEOUT_MS - 1000);
    assert_int_equal(finish(send_as(GET, instance_n(w, 1), 0), STATUS_OK), 1);
    user_query(w, 9, "why", "f");
    expect_records(w, "its revision is not current; its streams end in at most 1 s");
    world_run(w, 1100);
    assert_true(said("UNKNOWN the stream was ended, because its instance stops"));
    assert_int_equal(finish(send_as(GET, instance_n(w, 1), 0), STATUS_OK), 2);
    result_send(socket, instance_n(w, 1), STATUS_CANCELED);
    world_run(w, 100);
    assert_true(said("stop i1 its revision is not current"));
}

/* Returns the WebSocket of an instance that fills the only node. */
static struct id128 node_fill(void)
{
    w->spec.memory_bytes = WORLD_MEMORY;
    serve(2, 1, 1);
    run_with_traffic(2000);
    return stream_begin(send_get(), UPGRADED)->id;
}

static void stream_ends_after_the_grace(struct id128 socket)
{
    run_with_traffic(GRACE_MS - 2000);
    assert_non_null(attempt_find(w->core, socket));
    world_run(w, 3000);
    assert_null(attempt_find(w->core, socket));
    result_send(socket, instance_n(w, 1), STATUS_CANCELED);
    assert_true(said("stop i1"));
}

static void a_replacement_that_needs_the_place_ends_streams(void **)
{
    const struct id128 socket = node_fill();
    world_deploy(w, "f", 3);
    stream_ends_after_the_grace(socket);
}

/* An answer that streams for longer than the grace period outlasts the change, and a WebSocket
 * beside it does not. */
static void answer_outlasts(const char *request, void (*change)(void))
{
    const struct id128 socket = node_fill();
    struct attempt *answer = stream_begin(send_as(request, (struct id128){}, 0), EVENTS);
    const struct id128 id = answer->id;
    change();
    world_run(w, TIMEOUT_MS - 1000);
    assert_non_null(attempt_find(w->core, id));
    (void)finish(answer, STATUS_OK);
    world_run(w, GRACE_MS + 3000);
    assert_null(attempt_find(w->core, socket));
    assert_true(said("stop i1 evicted for"));
}

static void deploy_again(void)
{
    world_deploy(w, "f", 3);
}

static void restart(void)
{
    user_admin(w, 9, "function.restart", "f", nullptr, nullptr);
}

static void a_deploy_does_not_cut_an_answer(void **)
{
    answer_outlasts(POST, deploy_again);
}

static void a_restart_does_not_cut_an_answer(void **)
{
    answer_outlasts(POST, restart);
}

static void a_deploy_does_not_cut_the_event_stream_of_a_get_within_the_timeout(void **)
{
    answer_outlasts(GET, deploy_again);
}

static void an_event_stream_that_never_ends_does_not_hold_up_a_deploy(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY;
    serve(2, 1, 1);
    const struct id128 feed = stream_begin(send_get(), EVENTS)->id;
    deploy_again();
    world_run(w, TIMEOUT_MS + GRACE_MS + 10000);
    assert_null(attempt_find(w->core, feed));
    assert_true(said("stop i1"));
}

static void a_handler_that_ignores_the_end_of_its_stream_does_not_hold_up_a_deploy(void **)
{
    (void)node_fill();
    world_deploy(w, "f", 3);
    world_run(w, GRACE_MS + 1000);
    assert_true(said("the stream was ended"));
    assert_false(said("stop i1"));
    world_run(w, 2000);
    assert_true(said("stop i1 evicted for the new revision"));
}

static void a_higher_priority_ends_streams(void **)
{
    const struct id128 socket = node_fill();
    w->spec.priority = 9;
    world_deploy(w, "g", 3);
    stream_ends_after_the_grace(socket);
}

static void a_higher_priority_ends_the_answers_of_an_instance_that_is_being_replaced(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY;
    serve(2, 1, 1);
    run_with_traffic(2000);
    const struct id128 answer = stream_begin(send_as(POST, (struct id128){}, 0), EVENTS)->id;
    world_deploy(w, "f", 3);
    w->spec.priority = 9;
    world_deploy(w, "g", 4);
    world_run(w, GRACE_MS - 2000);
    assert_non_null(attempt_find(w->core, answer));
    world_run(w, 4000);
    assert_null(attempt_find(w->core, answer));
}

static void an_equal_priority_waits_for_the_timeout_of_a_last_instance_with_a_stream(void **)
{
    const struct id128 socket = node_fill();
    user_admin(w, 9, "function.scale", "f", "min", "0");
    w->spec.scale_min = 0;
    world_deploy(w, "g", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "g"});
    run_with_traffic(TIMEOUT_MS);
    stream_ends_after_the_grace(socket);
}

static void a_replaced_instance_ends_its_streams_for_a_function_that_has_none(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    serve(2, 1, 1);
    const struct id128 socket = stream_begin(send_get(), UPGRADED)->id;
    serve(3, 2, 1);
    w->spec.scale_min = 0;
    world_deploy(w, "g", 4);
    user_spawn(w, 2, 1, &(struct spawn){.function = "g"});
    stream_ends_after_the_grace(socket);
}

static void a_closed_instance_ends_its_streams_for_a_claim_that_has_waited_long(void **)
{
    const struct id128 socket = node_fill();
    user_admin(w, 9, "function.scale", "f", "min", "0");
    w->spec.scale_min = 0;
    world_deploy(w, "g", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "g"});
    run_with_traffic(TIMEOUT_MS - 1000);
    leaving_order(w->core, attempt_find(w->core, socket)->instance, LEAVE_CPU, false);
    world_run(w, GRACE_MS + 3000);
    assert_null(attempt_find(w->core, socket));
}

static void a_streaming_victim_serves_while_the_claim_waits_for_a_long_job(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    serve(2, 1, 1);
    struct attempt *slow = send_get(); /* Short work would pass anyway. */
    world_run(w, TIMEOUT_MS - 1000);
    (void)finish(slow, STATUS_OK);
    const struct id128 socket = stream_begin(send_get(), UPGRADED)->id;
    user_admin(w, 9, "function.scale", "f", "min", "0");
    w->spec.scale_min = 0;
    w->spec.concurrency = 1;
    w->spec.timeout_ms = 3600000;
    world_deploy(w, "h", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "h"});
    world_run(w, 100);
    agent_ready(w, 1, 2);
    w->spec.memory_bytes = WORLD_MEMORY;
    world_deploy(w, "g", 4);
    user_spawn(w, 2, 2, &(struct spawn){.function = "g"});
    world_run(w, TIMEOUT_MS + 2 * GRACE_MS);
    assert_non_null(function_state_find(w->core, "g")->claim.reserved);
    assert_int_equal(place_of(send_get()), 1);
    assert_non_null(attempt_find(w->core, socket));
}

static void an_instance_that_was_closed_for_the_quota_serves_instead_of_a_new_one(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY;
    serve(2, 1, 1);
    (void)send_get();
    user_admin(w, 9, "setting.set", "namespace.default.memory", "value", "0");
    world_run(w, 5000);
    const struct attempt *waiting = send_get();
    assert_int_equal(place_of(waiting), 0);
    user_admin(w, 10, "setting.set", "namespace.default.memory", "value", "1Gi");
    world_run(w, 1500);
    assert_int_equal(place_of(waiting), 1);
    assert_false(said("start i2"));
}

/* g has reserved the node, and waits for a long job of h. */
static void replace_beside_a_reservation(uint64_t job_bytes)
{
    w->spec.memory_bytes = WORLD_MEMORY / 4;
    w->spec.timeout_ms = 3600000;
    serve(2, 1, 1);
    w->spec.scale_min = 0;
    w->spec.concurrency = 1;
    w->spec.memory_bytes = job_bytes;
    world_deploy(w, "h", 3);
    w->spec.memory_bytes = 3 * WORLD_MEMORY / 4;
    world_deploy(w, "g", 4);
    user_spawn(w, 2, 1, &(struct spawn){.function = "h"});
    world_run(w, 100);
    agent_ready(w, 1, 2);
    user_spawn(w, 2, 2, &(struct spawn){.function = "g"});
    world_run(w, 35000);
    assert_non_null(function_state_find(w->core, "g")->claim.reserved);
    user_admin(w, 9, "function.restart", "f", nullptr, nullptr);
    for (unsigned k = 0; k < 150 && !said("stop i1 evicted for its replacement"); k++) {
        world_run(w, 100);
    }
    assert_true(said("stop i1 evicted for its replacement"));
    world_run(w, 1000);
    agent_ended(w, 1, 1, STATUS_OK, "");
    assert_true(said("start i3 f"));
    assert_non_null(function_state_find(w->core, "g")->claim.reserved);
}

static void a_replacement_in_place_passes_the_reservation_of_another_function(void **)
{
    replace_beside_a_reservation(3 * WORLD_MEMORY / 4);
}

static void a_replacement_in_place_leaves_the_free_capacity_to_the_reservation(void **)
{
    replace_beside_a_reservation(WORLD_MEMORY / 2);
}

/* f gives up one of its two instances for a deploy, and a higher priority takes that capacity. */
static void replacement_is_displaced(bool while_starting)
{
    w->spec.memory_bytes = WORLD_MEMORY / 3;
    w->spec.priority = 9;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "g", 4);
    w->spec.scale_min = 1;
    world_deploy(w, "h", 5);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    w->spec.priority = 0;
    serve(2, 2, 2);
    world_deploy(w, "f", 3);
    for (unsigned k = 0; k < 150 && !said("evicted for the new revision"); k++) {
        world_run(w, 100);
    }
    const unsigned given = said("stop i2 evicted for the new revision") ? 2 : 3;
    if (while_starting) {
        agent_ended(w, 1, given, STATUS_OK, "");
        assert_true(said("start i4 f"));
    }
    forget_lines(w);
    const struct attempt *busy = send_get(); /* The other old instance is no easy victim. */
    user_call(w, 1, ++requests, "g", GET, 600000);
    world_run(w, 1000);
    result_send(busy->id, busy->instance->id, STATUS_OK);
    agent_ended(w, 1, while_starting ? 4 : given, STATUS_OK, "");
    for (unsigned k = 0; k < 150; k++) {
        world_run(w, 100);
    }
    assert_int_equal(function_state_find(w->core, "g")->instances_count, 1);
    assert_true(said("evicted for the new revision"));
}

static void a_deploy_goes_on_if_a_higher_priority_takes_the_capacity_that_it_freed(void **)
{
    replacement_is_displaced(false);
}

static void a_deploy_goes_on_if_a_higher_priority_evicts_its_first_start(void **)
{
    replacement_is_displaced(true);
}

static void a_start_beside_the_freed_capacity_does_not_displace_a_deploy(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY / 10;
    w->spec.priority = 9;
    world_deploy(w, "g", 4);
    w->spec.memory_bytes = 2 * WORLD_MEMORY / 5;
    w->spec.priority = 0;
    serve(2, 1, 2);
    world_deploy(w, "f", 3);
    for (unsigned k = 0; k < 150 && !said("evicted for the new revision"); k++) {
        world_run(w, 100);
    }
    user_call(w, 1, ++requests, "g", GET, 600000);
    world_run(w, 100);
    assert_true(said("start i3 g"));
    assert_true(function()->replacing);
}

static void a_replacement_keeps_its_paused_victim_when_another_looks_a_little_sooner(void **)
{
    serve(2, 1, 2);
    struct instance *first = function()->instances;
    const struct victim paused = {.instance = first, .paused = true, .ready_us = 8000000};
    struct victim other = {.instance = first->next, .ready_us = 6000000};
    assert_true(victim_compare(&paused, &other) < 0);
    other.ready_us = 1000000;
    assert_true(victim_compare(&paused, &other) > 0);
}

static void a_claim_does_not_wait_for_an_instance_that_never_stops(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY;
    agent_up(w, 2);
    serve(2, 1, 1);
    user_admin(w, 9, "function.scale", "f", "min", "2");
    world_run(w, 100);
    agent_ready(w, 2, 2);
    w->spec.priority = 9;
    world_deploy(w, "g", 3);
    world_run(w, 300000);
    assert_true(said("stop i1") != said("stop i2"));
    world_run(w, 60000);
    assert_true(said("stop i1") && said("stop i2"));
}

static void fair_sharing_does_not_pause_the_only_ready_instance_while_others_start(void **)
{
    w->spec.memory_bytes = 3 * WORLD_MEMORY / 4;
    w->spec.startup_timeout_ms = TIMEOUT_MS;
    serve(2, 1, 1);
    (void)send_get();
    agent_up(w, 2);
    user_admin(w, 9, "function.scale", "f", "min", "2");
    world_run(w, 100);
    assert_int_equal(function()->side->starting, 1);
    user_admin(w, 9, "node.cordon", "n2", nullptr, nullptr);
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    w->spec.scale_min = 0;
    const struct command shop = {.type = COMMAND_NAMESPACE_PUT,
                                 .by = "user/user1",
                                 .command_namespace_put = {.name = "shop", .owner = "user2"}};
    assert_true(status_is_ok(world_apply(w, &shop)));
    world_deploy(w, "shop/g", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "shop/g"});
    world_run(w, 5000);
    assert_int_equal(place_of(send_get()), 1);
    agent_ready(w, 2, 2);
    world_run(w, 1000);
    assert_non_null(function_state_find(w->core, "shop/g")->claim.target);
}

static void a_start_does_not_make_the_only_ready_instance_of_a_minimum_spare(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY / 4;
    w->spec.startup_timeout_ms = w->spec.idle_ms = TIMEOUT_MS;
    serve(2, 1, 1);
    for (unsigned k = 0; k < 100; k++) {
        world_run(w, 100);
    }
    user_admin(w, 9, "function.scale", "f", "min", "2");
    world_run(w, 100);
    user_admin(w, 9, "function.scale", "f", "min", "1");
    w->spec.memory_bytes = 2 * WORLD_MEMORY / 3;
    w->spec.scale_min = 0;
    w->spec.priority = 1;
    world_deploy(w, "g", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "g"});
    world_run(w, 2000);
    assert_int_equal(function()->side->starting, 1);
    assert_false(said("stop i1"));
}

static void a_load_that_has_passed_starts_no_instance(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY / 4;
    serve(2, 1, 1);
    const struct attempt *open[7];
    for (unsigned k = 0; k < 7; k++) {
        open[k] = send_get();
    }
    user_admin(w, 9, "node.cordon", "n1", nullptr, nullptr);
    for (unsigned k = 0; k < 100; k++) {
        world_run(w, 100);
    }
    for (unsigned k = 0; k < 7; k++) {
        result_send(open[k]->id, open[k]->instance->id, STATUS_OK);
    }
    user_admin(w, 9, "node.uncordon", "n1", nullptr, nullptr);
    for (unsigned k = 0; k < 60; k++) {
        world_run(w, 100);
    }
    assert_int_equal(function()->load.instances, 2);
    assert_int_equal(function()->instances_count, 1);
}

static void a_deploy_does_not_block_calls_behind_one_long_job(void **)
{
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.timeout_ms = 3600000;
    serve(2, 1, 1);
    user_spawn(w, 2, 1, &(struct spawn){});
    world_run(w, 100000);
    world_deploy(w, "f", 3);
    run_with_traffic(20000);
}

static void a_drain_ends_a_websocket_after_the_timeout(void **)
{
    serve(2, 1, 1);
    const struct id128 socket = stream_begin(send_get(), UPGRADED)->id;
    world_run(w, 2 * TIMEOUT_MS);
    user_admin(w, 9, "node.drain", "n1", nullptr, nullptr);
    world_run(w, TIMEOUT_MS - 1000);
    assert_non_null(attempt_find(w->core, socket));
    world_run(w, GRACE_MS + 2000);
    assert_null(attempt_find(w->core, socket));
}

static void a_new_leader_counts_and_ends_the_connections_that_it_finds(void **)
{
    w->spec.concurrency = w->spec.web_connections = 2;
    serve(2, 1, 1);
    struct instance_report report = report_n(w, 1, INSTANCE_READY);
    struct attempt_report attempts[2];
    for (unsigned k = 0; k < 2; k++) {
        attempts[k] = (struct attempt_report){.invocation = {7, k},
                                              .attempt = 1,
                                              .instance = report.instance,
                                              .stream = true,
                                              .connection = true};
    }
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(
        w, 1,
        &(struct node_register){
            .instances = &report, .instances_count = 1, .attempts = attempts, .attempts_count = 2});
    assert_int_equal(finish(send_get(), STATUS_OK), 1);
    serve(3, 2, 1);
    world_run(w, TIMEOUT_MS + 1000);
    assert_true(said("i1 the stream was ended"));
}

static void why_promises_no_grace_period_behind_the_call_of_a_former_leader(void **)
{
    const struct attempt_report former = {.invocation = {7, 1}, .attempt = 1};
    serve(2, 1, 1);
    instance_foreign_add(stream_begin(send_get(), EVENTS)->instance, &former);
    world_run(w, TIMEOUT_MS / 2);
    w->spec.priority = 9;
    w->spec.memory_bytes = WORLD_MEMORY;
    world_deploy(w, "urgent", 1);
    world_run(w, 1000);
    user_query(w, 1, "why", "urgent");
    expect_records(w, "waits for an attempt of f to end");
    result_send(former.invocation, instance_n(w, 1), STATUS_OK);
    world_run(w, 10500);
    user_query(w, 1, "why", "urgent");
    expect_records(w, "has at most 20 s left");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(after_a_deploy_a_session_stays_whole_until_the_timeout),
        TEST(a_replacement_that_needs_the_place_ends_streams),
        TEST(a_handler_that_ignores_the_end_of_its_stream_does_not_hold_up_a_deploy),
        TEST(a_deploy_does_not_cut_an_answer),
        TEST(a_restart_does_not_cut_an_answer),
        TEST(a_deploy_does_not_cut_the_event_stream_of_a_get_within_the_timeout),
        TEST(an_event_stream_that_never_ends_does_not_hold_up_a_deploy),
        TEST(a_higher_priority_ends_streams),
        TEST(a_higher_priority_ends_the_answers_of_an_instance_that_is_being_replaced),
        TEST(an_equal_priority_waits_for_the_timeout_of_a_last_instance_with_a_stream),
        TEST(a_replaced_instance_ends_its_streams_for_a_function_that_has_none),
        TEST(a_closed_instance_ends_its_streams_for_a_claim_that_has_waited_long),
        TEST(a_streaming_victim_serves_while_the_claim_waits_for_a_long_job),
        TEST(an_instance_that_was_closed_for_the_quota_serves_instead_of_a_new_one),
        TEST(a_replacement_in_place_passes_the_reservation_of_another_function),
        TEST(a_replacement_in_place_leaves_the_free_capacity_to_the_reservation),
        TEST(a_deploy_goes_on_if_a_higher_priority_takes_the_capacity_that_it_freed),
        TEST(a_deploy_goes_on_if_a_higher_priority_evicts_its_first_start),
        TEST(a_start_beside_the_freed_capacity_does_not_displace_a_deploy),
        TEST(a_replacement_keeps_its_paused_victim_when_another_looks_a_little_sooner),
        TEST(a_claim_does_not_wait_for_an_instance_that_never_stops),
        TEST(fair_sharing_does_not_pause_the_only_ready_instance_while_others_start),
        TEST(a_start_does_not_make_the_only_ready_instance_of_a_minimum_spare),
        TEST(a_load_that_has_passed_starts_no_instance),
        TEST(a_deploy_does_not_block_calls_behind_one_long_job),
        TEST(a_drain_ends_a_websocket_after_the_timeout),
        TEST(a_new_leader_counts_and_ends_the_connections_that_it_finds),
        TEST(why_promises_no_grace_period_behind_the_call_of_a_former_leader),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
