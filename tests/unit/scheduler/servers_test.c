/* Functions that are never idle: load balancing, health, connections and affinity. */
#include "proto/http_caller.h"
#include "tests/unit/scheduler/server_kit.h"

/* ---- Balancing ---- */

static void needed_instances_take_turns_and_share_the_load(void **)
{
    unsigned sequential[5] = {}, concurrent[5] = {};
    serve(2, 1, 4);
    for (unsigned k = 0; k < 20; k++) {
        sequential[finish(send_get(), STATUS_OK)]++;
    }
    for (unsigned k = 0; k < 16; k++) {
        concurrent[place_of(send_get())]++;
    }
    for (unsigned n = 1; n <= 4; n++) {
        assert_int_equal(sequential[n], 5);
        assert_int_equal(concurrent[n], 4);
    }
}

static void a_batch_still_fills(void **)
{
    w->spec.web = false;
    w->spec.batch_max = 8;
    serve(2, 1, 2);
    const unsigned first = place_of(send_get());
    for (unsigned k = 1; k < 8; k++) {
        assert_int_equal(place_of(send_get()), first);
    }
}

static void lasting_load_adds_an_instance_that_becomes_surplus_and_stops(void **)
{
    struct attempt *open[7];
    serve(2, 1, 1);
    for (unsigned k = 0; k < 7; k++) {
        open[k] = send_get();
    }
    world_run(w, 1000);
    assert_false(said("start i2"));
    world_run(w, 9000);
    assert_true(said("start i2"));
    agent_ready(w, 1, 2);
    assert_int_equal(finish(send_get(), STATUS_OK), 2);
    for (unsigned k = 0; k < 7; k++) {
        (void)finish(open[k], STATUS_OK);
    }
    run_with_traffic(20000);
    assert_int_equal(function()->side->ready, 1);
    assert_false(function()->awake);
}

static void cpu_report(uint64_t cpu_us)
{
    struct instance_usage usage = {.instance = instance_n(w, 1), .cpu_us = cpu_us};
    core_receive(w->core, w->now, AGENT_1,
                 &(struct message){.type = MESSAGE_HEARTBEAT,
                                   .heartbeat = {.instances = &usage, .instances_count = 1}});
}

static void an_instance_at_its_cpu_request_gets_help_if_work_can_be_shared(void **)
{
    uint64_t cpu_us = 0;
    serve(2, 1, 1);
    for (unsigned open = 1; open <= 2; open++) {
        assert_false(said("start i2"));
        (void)send_get();
        for (unsigned s = 0; s < 15; s++) {
            world_run(w, 1000);
            cpu_report(cpu_us += 100000);
        }
    }
    assert_true(said("start i2"));
    assert_false(said("start i3"));
}

/* Each ready instance uses so many thousandths of a CPU for that time, and reports every 200 ms. */
static void cpu_use(uint64_t millis, unsigned ms)
{
    for (unsigned at = 0; at < ms; at += 200) {
        world_run(w, 100);
        for (const struct instance *i = function()->instances; i != nullptr; i = i->next) {
            struct instance_usage usage = {.instance = i->id,
                                           .cpu_us = i->usage.cpu_us + millis * 200};
            core_receive(
                w->core, w->now, AGENT_1,
                &(struct message){.type = MESSAGE_HEARTBEAT,
                                  .heartbeat = {.instances = &usage, .instances_count = 1}});
        }
        world_run(w, 100);
    }
}

/* Serves a function of 64 slots that has answered once. */
static void model_serve(uint32_t cpu_millis)
{
    w->spec.concurrency = 64;
    w->spec.cpu_millis = cpu_millis;
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
}

static void requests_open(unsigned count)
{
    for (unsigned k = 0; k < count; k++) {
        (void)send_get();
    }
}

static void a_burst_gets_its_instances_after_two_reports(void **)
{
    model_serve(100);
    requests_open(32);
    cpu_use(200, 400);
    assert_true(said("start i4"));
    assert_false(said("start i5"));
}

static void instances_start_only_where_they_fit(void **)
{
    model_serve(400);
    requests_open(32);
    cpu_use(1000, 400);
    assert_int_equal(function()->load.instances, 4);
    assert_true(said("start i2"));
    assert_false(said("start i3"));
}

static void python_is_saturated_at_one_cpu_unless_it_uses_more(void **)
{
    model_serve(1000);
    requests_open(32);
    struct instance *i = function()->instances;
    i->cpu_millis = 4000;
    cpu_load_note(w->core, w->now, i, 0, 0);
    cpu_load_note(w->core, w->now, i, 1000, 0);
    assert_int_equal(i->cpu_load.percent, 100);
    cpu_load_note(w->core, w->now, i, 2000, 0);
    assert_int_equal(i->cpu_load.percent, 50);
    i->cpu_millis = 1000;
}

static void an_instance_that_always_waits_for_a_cpu_is_saturated(void **)
{
    model_serve(500);
    requests_open(32);
    const uint64_t waits_us[] = {9000000, 9060000, 9220000};
    for (unsigned k = 0; k < 3; k++) {
        struct instance_usage usage = {.instance = instance_n(w, 1),
                                       .cpu_us = k * UINT64_C(40000),
                                       .cpu_wait_us = waits_us[k]};
        assert_false(said("start i2"));
        core_receive(w->core, w->now, AGENT_1,
                     &(struct message){.type = MESSAGE_HEARTBEAT,
                                       .heartbeat = {.instances = &usage, .instances_count = 1}});
        world_run(w, 200);
    }
    assert_true(said("start i2"));
}

static void a_gpu_instance_is_never_short_of_cpu(void **)
{
    model_serve(1000);
    requests_open(32);
    struct instance *i = function()->instances;
    i->gpus = 1;
    cpu_load_note(w->core, w->now, i, 0, 0);
    cpu_load_note(w->core, w->now, i, 1000, 0);
    assert_int_equal(i->cpu_load.percent, 0);
    i->gpus = 0;
}

static void requests_that_wait_for_input_add_no_instance(void **)
{
    model_serve(100);
    requests_open(40);
    cpu_use(1000, 200); /* the start */
    cpu_use(20, 10000);
    assert_false(said("start i2"));
}

static void a_first_request_that_loads_a_model_adds_no_instance(void **)
{
    serve(2, 1, 1);
    requests_open(4);
    cpu_use(1000, 4000);
    assert_false(said("start i2"));
    cpu_use(1000, 2000);
    assert_true(said("start i2"));
}

static void a_burst_much_shorter_than_a_start_adds_no_instance(void **)
{
    model_serve(100);
    function()->instances->startup_us = 6000000;
    requests_open(8);
    cpu_use(1000, 2600);
    assert_false(said("start i2"));
    cpu_use(1000, 1200);
    assert_true(said("start i2"));
}

static void a_thread_that_spins_adds_no_instance_until_it_has_ended(void **)
{
    model_serve(100);
    cpu_use(1000, 3000);
    requests_open(8);
    cpu_use(10, 200); /* Other processes had the CPU. */
    cpu_use(1000, 10000);
    assert_false(said("start i2"));
    cpu_use(10, 1000);
    cpu_use(1000, 200);
    assert_true(said("start i2"));
}

/* ---- Health ---- */

/* Sends requests in turn for so many seconds. Returns how many failed in that instance. */
static unsigned fail_in(unsigned broken, unsigned seconds)
{
    unsigned failed = 0;
    for (unsigned k = 0; k < 4 * seconds; k++) {
        struct attempt *a = send_get();
        const bool fails = place_of(a) == broken;
        failed += fails;
        (void)finish(a, fails ? STATUS_FAILED : STATUS_OK);
        world_run(w, 250);
        if (function()->side->starting > 0) {
            break;
        }
    }
    return failed;
}

static void a_broken_instance_fails_five_calls_and_is_replaced(void **)
{
    serve(2, 1, 4);
    assert_int_equal(fail_in(2, 60), HEALTH_FAILURES_MAX);
    assert_true(said("start i5"));
    assert_false(said("stop i2"));
    agent_ready(w, 1, 5);
    world_run(w, 100);
    assert_true(said("stop i2 its invocations keep failing"));
}

static void a_failure_comes_last_with_one_slot_too(void **)
{
    w->spec.concurrency = 1;
    serve(2, 1, 2);
    const unsigned failed = finish(send_get(), STATUS_FAILED);
    assert_int_not_equal(finish(send_get(), STATUS_OK), failed);
}

static void a_revision_that_never_succeeds_is_not_restarted(void **)
{
    serve(2, 1, 1);
    assert_int_equal(fail_in(1, 10), 40);
}

static void bad_inputs_cause_replacements_with_a_backoff(void **)
{
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    assert_int_equal(fail_in(1, 10), HEALTH_FAILURES_MAX);
    agent_ready(w, 1, 2);
    (void)finish(send_get(), STATUS_OK);
    assert_int_equal(fail_in(2, 20), 80);
    user_query(w, 9, "why", "f");
    expect_records(w, "an earlier replacement did not help");
    assert_in_range(fail_in(2, 20), 1, 79);
    assert_true(said("start i3"));
}

static void a_success_acquits_an_instance_that_awaits_its_replacement(void **)
{
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    (void)fail_in(1, 10);
    assert_int_equal(finish(send_get(), STATUS_OK), 1);
    assert_false(instance_is_leaving(instance_find(w->core, instance_n(w, 1))));
}

static void an_idle_instance_serves_until_its_replacement_is_ready(void **)
{
    w->spec.idle_ms = 60000;
    serve(2, 1, 1);
    user_admin(w, 9, "function.scale", "f", "min", "0");
    (void)finish(send_get(), STATUS_OK);
    (void)fail_in(1, 10);
    world_run(w, 4000);
    assert_int_equal(finish(send_get(), STATUS_OK), 1);
}

static void an_acquittal_keeps_scaling_max_and_the_backoff(void **)
{
    w->spec.scale_max = 1;
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    (void)fail_in(1, 10);
    (void)finish(send_get(), STATUS_OK);
    assert_true(said("stop i2"));
    assert_int_equal(fail_in(1, 10), 40);
}

static void an_instance_whose_callers_give_up_is_replaced(void **)
{
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    for (unsigned k = 0; k < HEALTH_FAILURES_MAX; k++) {
        user_call(w, 1, ++requests, "f", "", 6000);
    }
    world_run(w, 12000);
    assert_true(said("start i2"));
}

/* Returns the failures of an instance after an upload has timed out there. The last item of the
 * body comes after so long, if at all. */
static uint32_t upload_times_out(uint64_t body_ms, bool ends)
{
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    const struct message call = {
        .type = MESSAGE_CALL,
        .request = ++requests,
        .call = {
            .function = "f", .kind = ITEM_KIND_HTTP, .stream = STREAM_ALL, .body_follows = true}};
    core_receive(w->core, w->now, 1, &call);
    const struct id128 id = w->core->attempts->id;
    const struct message credit = {
        .type = MESSAGE_CREDIT,
        .credit = {.invocation = id, .attempt = 1, .until = ITEM_WINDOW_BYTES}};
    core_receive(w->core, w->now, AGENT_1, &credit);
    world_run(w, body_ms);
    struct stream_item body[] = {{.data = bytes_of("x", 1)}, {.kind = ITEM_KIND_END}};
    const struct message items = {
        .type = MESSAGE_ITEMS,
        .items = {.invocation = id, .items = body, .items_count = ends ? 2 : 1}};
    core_receive(w->core, w->now, 1, &items);
    assert_true(said("a1 items"));
    world_run(w, TIMEOUT_MS - body_ms);
    result_send(id, instance_n(w, 1), STATUS_TIMEOUT);
    assert_true(said(" TIMEOUT "));
    return instance_find(w->core, instance_n(w, 1))->health.failures;
}

static void a_handler_that_hangs_after_a_complete_upload_has_failed(void **)
{
    assert_int_equal(upload_times_out(1000, true), 1);
}

static void an_upload_that_stalls_is_not_the_handlers_failure(void **)
{
    assert_int_equal(upload_times_out(1000, false), 0);
}

static void an_upload_that_ends_just_before_the_timeout_is_not_the_handlers_failure(void **)
{
    assert_int_equal(upload_times_out(TIMEOUT_MS - 1000, true), 0);
}

/* ---- The caller's name ---- */

/* ---- Connections ---- */

static void connections_give_up_their_slots_up_to_their_bound(void **)
{
    w->spec.concurrency = w->spec.web_connections = 2;
    w->spec.scale_max = 1;
    serve(2, 1, 1);
    struct attempt *socket = stream_begin(send_get(), UPGRADED);
    (void)stream_begin(send_get(), DOWNLOAD);
    struct attempt *third = send_get(), *fourth = send_get(), *fifth = send_get();
    world_run(w, 100);
    assert_true(place_of(third) == 1 && place_of(fourth) == 0);
    world_run(w, 1000);
    assert_int_equal(place_of(fourth), 1);
    (void)stream_begin(third, UPGRADED);
    world_run(w, 2000);
    assert_int_equal(place_of(fifth), 0);
    (void)finish(socket, STATUS_CANCELED);
    assert_int_equal(function()->connections, 1);
}

static void the_timeout_spares_websockets_and_event_streams_of_a_get(void **)
{
    serve(2, 1, 1);
    const struct id128 spared[] = {stream_begin(send_get(), UPGRADED)->id,
                                   stream_begin(send_get(), EVENTS)->id};
    (void)stream_begin(send_get(), DOWNLOAD);
    (void)stream_begin(send_as("POST / HTTP/1.1\r\n\r\n", (struct id128){}, 0), EVENTS);
    world_run(w, 2 * TIMEOUT_MS);
    assert_int_equal(HASH_COUNT(w->core->attempts), 2);
    assert_true(attempt_find(w->core, spared[0]) && attempt_find(w->core, spared[1]));
}

/* ---- Affinity ---- */

static void a_call_waits_for_the_instance_that_it_names(void **)
{
    w->spec.web_affinity = true;
    w->spec.concurrency = 1;
    serve(2, 1, 2);
    struct attempt *first = send_as(GET, instance_n(w, 1), 0);
    struct attempt *second = send_as(GET, instance_n(w, 1), 0);
    const struct attempt *third = send_as(GET, instance_n(w, 1), 0);
    assert_true(place_of(first) == 1 && place_of(second) == 0);
    (void)finish(first, STATUS_OK);
    assert_int_equal(place_of(second), 1);
    agent_ended(w, 1, 1, STATUS_CRASHED, "");
    world_run(w, 100);
    assert_int_equal(place_of(third), 2);
}

static void an_older_call_comes_before_those_that_name_the_instance(void **)
{
    w->spec.web_affinity = true;
    w->spec.concurrency = w->spec.scale_max = 1;
    serve(2, 1, 1);
    struct attempt *first = send_as(GET, instance_n(w, 1), 0);
    const struct attempt *visitor = send_get();
    world_run(w, 50);
    const struct attempt *named = send_as(GET, instance_n(w, 1), 0);
    (void)finish(first, STATUS_OK);
    assert_true(place_of(visitor) == 1 && place_of(named) == 0);
}

static void a_session_waits_while_its_node_reconnects(void **)
{
    w->spec.web_affinity = true;
    serve(2, 1, 1);
    agent_up(w, 2);
    agent_close(w, 1);
    const struct attempt *a = send_as(GET, instance_n(w, 1), 0);
    world_run(w, 100);
    assert_non_null(a->named);
    struct instance_report report = report_n(w, 1, INSTANCE_READY);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.instances = &report, .instances_count = 1});
    world_run(w, 100);
    assert_int_equal(place_of(a), 1);
}

static void without_the_key_a_named_instance_means_nothing(void **)
{
    serve(2, 1, 2);
    const unsigned first = place_of(send_as(GET, instance_n(w, 1), 7));
    assert_int_not_equal(place_of(send_as(GET, instance_n(w, 1), 7)), first);
}

static void a_session_keeps_its_instance_when_others_come(void **)
{
    unsigned places[30], used[4] = {};
    w->spec.web_affinity = true;
    serve(2, 1, 3);
    for (unsigned k = 0; k < 30; k++) {
        places[k] = finish(send_as(GET, (struct id128){}, k + 1), STATUS_OK);
        used[places[k]]++;
    }
    assert_true(used[1] > 0 && used[2] > 0 && used[3] > 0);
    user_admin(w, 9, "function.scale", "f", "min", "4");
    world_run(w, 100);
    agent_ready(w, 1, 4);
    assert_int_equal(function()->side->ready, 4);
    for (unsigned k = 0; k < 30; k++) {
        assert_int_equal(finish(send_as(GET, (struct id128){}, k + 1), STATUS_OK), places[k]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(needed_instances_take_turns_and_share_the_load),
        TEST(a_batch_still_fills),
        TEST(lasting_load_adds_an_instance_that_becomes_surplus_and_stops),
        TEST(an_instance_at_its_cpu_request_gets_help_if_work_can_be_shared),
        TEST(a_burst_gets_its_instances_after_two_reports),
        TEST(instances_start_only_where_they_fit),
        TEST(python_is_saturated_at_one_cpu_unless_it_uses_more),
        TEST(an_instance_that_always_waits_for_a_cpu_is_saturated),
        TEST(a_gpu_instance_is_never_short_of_cpu),
        TEST(requests_that_wait_for_input_add_no_instance),
        TEST(a_first_request_that_loads_a_model_adds_no_instance),
        TEST(a_burst_much_shorter_than_a_start_adds_no_instance),
        TEST(a_thread_that_spins_adds_no_instance_until_it_has_ended),
        TEST(a_broken_instance_fails_five_calls_and_is_replaced),
        TEST(a_failure_comes_last_with_one_slot_too),
        TEST(a_revision_that_never_succeeds_is_not_restarted),
        TEST(bad_inputs_cause_replacements_with_a_backoff),
        TEST(a_success_acquits_an_instance_that_awaits_its_replacement),
        TEST(an_idle_instance_serves_until_its_replacement_is_ready),
        TEST(an_acquittal_keeps_scaling_max_and_the_backoff),
        TEST(an_instance_whose_callers_give_up_is_replaced),
        TEST(a_handler_that_hangs_after_a_complete_upload_has_failed),
        TEST(an_upload_that_stalls_is_not_the_handlers_failure),
        TEST(an_upload_that_ends_just_before_the_timeout_is_not_the_handlers_failure),
        TEST(connections_give_up_their_slots_up_to_their_bound),
        TEST(the_timeout_spares_websockets_and_event_streams_of_a_get),
        TEST(a_call_waits_for_the_instance_that_it_names),
        TEST(an_older_call_comes_before_those_that_name_the_instance),
        TEST(a_session_waits_while_its_node_reconnects),
        TEST(without_the_key_a_named_instance_means_nothing),
        TEST(a_session_keeps_its_instance_when_others_come),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
