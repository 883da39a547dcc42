/* Functions that are never idle: load balancing, health, connections, affinity, and instances that
 * leave. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/version.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/victims.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
#define GET "GET / HTTP/1.1\r\n\r\n"
#define UPGRADED "HTTP/1.1 101 Switching Protocols\r\n\r\n"
#define EVENTS "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
#define DOWNLOAD "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\r\n"

enum { AGENT_1 = 101, TIMEOUT_MS = 120000, GRACE_MS = 30000 };

static struct world *w;
static uint64_t requests;

static void version_set(uint32_t version)
{
    const struct command cmd = {
        .type = COMMAND_CLUSTER_VERSION, .by = "", .command_cluster_version = {.version = version}};
    assert_true(status_is_ok(world_apply(w, &cmd)));
}

static int setup_version_11(void **state)
{
    const int rc = world_setup_led(state);
    w = *state;
    version_set(11);
    w->unnamed = true;
    w->spec.web = true;
    w->spec.concurrency = 8;
    w->spec.queue_max = 100;
    w->spec.timeout_ms = TIMEOUT_MS;
    return rc;
}

static int setup(void **state)
{
    const int rc = setup_version_11(state);
    version_set(VERSION_LATEST);
    return rc;
}

static struct function_state *function(void)
{
    return function_state_find(w->core, "f");
}

static bool said(const char *text)
{
    return memmem(w->text, w->size, text, strlen(text)) != NULL;
}

/* Deploys that revision with so many ready instances, numbered from `first`. */
static void serve(unsigned revision, unsigned first, unsigned count)
{
    w->spec.scale_min = count;
    w->offered = w->spec.concurrency + w->spec.web_connections;
    world_deploy(w, "f", revision);
    for (unsigned n = first; n < first + count; n++) {
        world_run(w, 100);
        agent_ready(w, 1, n);
    }
    world_run(w, 100);
    forget_lines(w);
}

static struct attempt *send_as(const char *payload, struct id128 instance, uint64_t session)
{
    const struct message m = {.type = MESSAGE_CALL,
                              .request = ++requests,
                              .call = {.function = "f",
                                       .payload = bytes_of(payload, strlen(payload)),
                                       .kind = ITEM_KIND_HTTP,
                                       .stream = STREAM_ALL,
                                       .instance = instance,
                                       .session = session}};
    core_receive(w->core, w->now, 1, &m);
    struct attempt *a = w->core->attempts;
    while (a != NULL && a->request != requests) {
        a = a->hh.next;
    }
    assert_non_null(a);
    core_check(w->core);
    return a;
}

static struct attempt *send_get(void)
{
    return send_as(GET, (struct id128){0}, 0);
}

/* The number of the attempt's instance; 0 while it waits. */
static unsigned place_of(const struct attempt *a)
{
    for (unsigned n = 1; a->instance != NULL && n <= w->instances.count; n++) {
        if (id_compare(instance_n(w, n), a->instance->id) == 0) {
            return n;
        }
    }
    return 0;
}

static void result_send(struct id128 invocation, struct id128 instance, enum status_code code)
{
    const struct message m = {.type = MESSAGE_RESULT,
                              .term = WORLD_TERM,
                              .result = {.invocation = invocation,
                                         .attempt = 1,
                                         .instance = instance,
                                         .code = code,
                                         .message = ""}};
    core_receive(w->core, w->now, AGENT_1, &m);
    core_check(w->core);
}

static unsigned finish(struct attempt *a, enum status_code code)
{
    const unsigned n = place_of(a);
    result_send(a->id, a->ran_on, code);
    return n;
}

static struct attempt *stream_begin(struct attempt *a, const char *head)
{
    struct stream_item one = {.data = bytes_of(head, strlen(head))};
    const struct message m = {
        .type = MESSAGE_ITEMS,
        .items = {.invocation = a->id, .attempt = 1, .items = &one, .items_count = 1}};
    core_receive(w->core, w->now, AGENT_1, &m);
    return a;
}

/* Runs with a request of 50 ms every 100 ms. None may have to wait. */
static void run_with_traffic(uint64_t ms)
{
    for (uint64_t at = 0; at < ms; at += 100) {
        struct attempt *a = send_get();
        assert_non_null(a->instance);
        world_run(w, 50);
        (void)finish(a, STATUS_OK);
        world_run(w, 50);
        forget_lines(w);
    }
}

/* ---- Balancing ---- */

static void needed_instances_take_turns_and_share_the_load(void **state)
{
    unsigned sequential[5] = {0}, concurrent[5] = {0};
    (void)state;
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

static void a_batch_still_fills(void **state)
{
    (void)state;
    w->spec.web = false;
    w->spec.batch_max = 8;
    serve(2, 1, 2);
    const unsigned first = place_of(send_get());
    for (unsigned k = 1; k < 8; k++) {
        assert_int_equal(place_of(send_get()), first);
    }
}

static void instances_from_before_version_12_are_packed_until_it_is_finalized(void **state)
{
    (void)state;
    serve(2, 1, 2);
    const unsigned first = finish(send_get(), STATUS_OK);
    assert_int_equal(finish(send_get(), STATUS_OK), first);
    version_set(12);
    const unsigned next = place_of(send_get());
    assert_int_not_equal(place_of(send_get()), next);
}

static void lasting_load_adds_an_instance_that_becomes_surplus_and_stops(void **state)
{
    struct attempt *open[7];
    (void)state;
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

static void an_instance_at_its_cpu_request_gets_help_if_work_can_be_shared(void **state)
{
    uint64_t cpu_us = 0;
    (void)state;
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

static void a_broken_instance_fails_five_calls_and_is_replaced(void **state)
{
    (void)state;
    serve(2, 1, 4);
    assert_int_equal(fail_in(2, 60), HEALTH_FAILURES_MAX);
    assert_true(said("start i5"));
    assert_false(said("stop i2"));
    agent_ready(w, 1, 5);
    world_run(w, 100);
    assert_true(said("stop i2 its invocations keep failing"));
}

static void a_failure_comes_last_with_one_slot_too(void **state)
{
    (void)state;
    w->spec.concurrency = 1;
    serve(2, 1, 2);
    const unsigned failed = finish(send_get(), STATUS_FAILED);
    assert_int_not_equal(finish(send_get(), STATUS_OK), failed);
}

static void a_revision_that_never_succeeds_is_not_restarted(void **state)
{
    (void)state;
    serve(2, 1, 1);
    assert_int_equal(fail_in(1, 10), 40);
}

static void bad_inputs_cause_replacements_with_a_backoff(void **state)
{
    (void)state;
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

static void a_success_acquits_an_instance_that_awaits_its_replacement(void **state)
{
    (void)state;
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    (void)fail_in(1, 10);
    assert_int_equal(finish(send_get(), STATUS_OK), 1);
    assert_false(instance_is_leaving(instance_find(w->core, instance_n(w, 1))));
}

static void an_idle_instance_serves_until_its_replacement_is_ready(void **state)
{
    (void)state;
    w->spec.idle_ms = 60000;
    serve(2, 1, 1);
    user_admin(w, 9, "function.scale", "f", "min", "0");
    (void)finish(send_get(), STATUS_OK);
    (void)fail_in(1, 10);
    world_run(w, 4000);
    assert_int_equal(finish(send_get(), STATUS_OK), 1);
}

static void an_acquittal_keeps_scaling_max_and_the_backoff(void **state)
{
    (void)state;
    w->spec.scale_max = 1;
    serve(2, 1, 1);
    (void)finish(send_get(), STATUS_OK);
    (void)fail_in(1, 10);
    (void)finish(send_get(), STATUS_OK);
    assert_true(said("stop i2"));
    assert_int_equal(fail_in(1, 10), 40);
}

static void an_instance_whose_callers_give_up_is_replaced(void **state)
{
    (void)state;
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
    core_agent_speaks(w->core, AGENT_1, VERSION_LATEST);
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

static void a_handler_that_hangs_after_a_complete_upload_has_failed(void **state)
{
    (void)state;
    assert_int_equal(upload_times_out(1000, true), 1);
}

static void an_upload_that_stalls_is_not_the_handlers_failure(void **state)
{
    (void)state;
    assert_int_equal(upload_times_out(1000, false), 0);
}

static void an_upload_that_ends_just_before_the_timeout_is_not_the_handlers_failure(void **state)
{
    (void)state;
    assert_int_equal(upload_times_out(TIMEOUT_MS - 1000, true), 0);
}

/* ---- Connections ---- */

static void connections_give_up_their_slots_up_to_their_bound(void **state)
{
    (void)state;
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

static void the_timeout_spares_websockets_and_event_streams_of_a_get(void **state)
{
    (void)state;
    serve(2, 1, 1);
    const struct id128 spared[] = {stream_begin(send_get(), UPGRADED)->id,
                                   stream_begin(send_get(), EVENTS)->id};
    (void)stream_begin(send_get(), DOWNLOAD);
    (void)stream_begin(send_as("POST / HTTP/1.1\r\n\r\n", (struct id128){0}, 0), EVENTS);
    world_run(w, 2 * TIMEOUT_MS);
    assert_int_equal(HASH_COUNT(w->core->attempts), 2);
    assert_true(attempt_find(w->core, spared[0]) && attempt_find(w->core, spared[1]));
}

/* ---- Affinity ---- */

static void a_call_waits_for_the_instance_that_it_names(void **state)
{
    (void)state;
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

static void an_older_call_comes_before_those_that_name_the_instance(void **state)
{
    (void)state;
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

static void a_session_waits_while_its_node_reconnects(void **state)
{
    (void)state;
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

static void without_the_key_a_named_instance_means_nothing(void **state)
{
    (void)state;
    serve(2, 1, 2);
    const unsigned first = place_of(send_as(GET, instance_n(w, 1), 7));
    assert_int_not_equal(place_of(send_as(GET, instance_n(w, 1), 7)), first);
}

static void a_session_keeps_its_instance_when_others_come(void **state)
{
    unsigned places[30], used[4] = {0};
    (void)state;
    w->spec.web_affinity = true;
    serve(2, 1, 3);
    for (unsigned k = 0; k < 30; k++) {
        places[k] = finish(send_as(GET, (struct id128){0}, k + 1), STATUS_OK);
        used[places[k]]++;
    }
    assert_true(used[1] > 0 && used[2] > 0 && used[3] > 0);
    user_admin(w, 9, "function.scale", "f", "min", "4");
    world_run(w, 100);
    agent_ready(w, 1, 4);
    assert_int_equal(function()->side->ready, 4);
    for (unsigned k = 0; k < 30; k++) {
        assert_int_equal(finish(send_as(GET, (struct id128){0}, k + 1), STATUS_OK), places[k]);
    }
}

/* ---- Leaving ---- */

static void after_a_deploy_a_session_stays_whole_until_the_timeout(void **state)
{
    (void)state;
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

static void a_replacement_that_needs_the_place_ends_streams(void **state)
{
    (void)state;
    const struct id128 socket = node_fill();
    world_deploy(w, "f", 3);
    stream_ends_after_the_grace(socket);
}

static void a_handler_that_ignores_the_end_of_its_stream_does_not_hold_up_a_deploy(void **state)
{
    (void)state;
    (void)node_fill();
    world_deploy(w, "f", 3);
    world_run(w, GRACE_MS + 1000);
    assert_true(said("the stream was ended"));
    assert_false(said("stop i1"));
    world_run(w, 2000);
    assert_true(said("stop i1 evicted for the new revision"));
}

static void a_higher_priority_ends_streams(void **state)
{
    (void)state;
    const struct id128 socket = node_fill();
    w->spec.priority = 9;
    world_deploy(w, "g", 3);
    stream_ends_after_the_grace(socket);
}

static void an_equal_priority_waits_for_the_timeout_of_a_last_instance_with_a_stream(void **state)
{
    (void)state;
    const struct id128 socket = node_fill();
    user_admin(w, 9, "function.scale", "f", "min", "0");
    w->spec.scale_min = 0;
    world_deploy(w, "g", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "g"});
    run_with_traffic(TIMEOUT_MS);
    stream_ends_after_the_grace(socket);
}

static void a_replaced_instance_ends_its_streams_for_a_function_that_has_none(void **state)
{
    (void)state;
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    serve(2, 1, 1);
    const struct id128 socket = stream_begin(send_get(), UPGRADED)->id;
    serve(3, 2, 1);
    w->spec.scale_min = 0;
    world_deploy(w, "g", 4);
    user_spawn(w, 2, 1, &(struct spawn){.function = "g"});
    stream_ends_after_the_grace(socket);
}

static void a_closed_instance_ends_its_streams_for_a_claim_that_has_waited_long(void **state)
{
    (void)state;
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

static void an_instance_that_was_closed_for_the_quota_serves_instead_of_a_new_one(void **state)
{
    (void)state;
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
    user_admin(w, 9, "function.restart", "f", NULL, NULL);
    for (unsigned k = 0; k < 150 && !said("stop i1 evicted for its replacement"); k++) {
        world_run(w, 100);
    }
    assert_true(said("stop i1 evicted for its replacement"));
    world_run(w, 1000);
    agent_ended(w, 1, 1, STATUS_OK, "");
    assert_true(said("start i3 f"));
    assert_non_null(function_state_find(w->core, "g")->claim.reserved);
}

static void a_replacement_in_place_passes_the_reservation_of_another_function(void **state)
{
    (void)state;
    replace_beside_a_reservation(3 * WORLD_MEMORY / 4);
}

static void a_replacement_in_place_leaves_the_free_capacity_to_the_reservation(void **state)
{
    (void)state;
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

static void a_deploy_goes_on_if_a_higher_priority_takes_the_capacity_that_it_freed(void **state)
{
    (void)state;
    replacement_is_displaced(false);
}

static void a_deploy_goes_on_if_a_higher_priority_evicts_its_first_start(void **state)
{
    (void)state;
    replacement_is_displaced(true);
}

static void a_start_beside_the_freed_capacity_does_not_displace_a_deploy(void **state)
{
    (void)state;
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

static void a_replacement_keeps_its_paused_victim_when_another_looks_a_little_sooner(void **state)
{
    (void)state;
    serve(2, 1, 2);
    struct instance *first = function()->instances;
    const struct victim paused = {.instance = first, .paused = true, .ready_us = 8000000};
    struct victim other = {.instance = first->next, .ready_us = 6000000};
    assert_true(victim_compare(&paused, &other) < 0);
    other.ready_us = 1000000;
    assert_true(victim_compare(&paused, &other) > 0);
}

static void a_claim_does_not_wait_for_an_instance_that_never_stops(void **state)
{
    (void)state;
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

static void fair_sharing_does_not_pause_the_only_ready_instance_while_others_start(void **state)
{
    (void)state;
    w->spec.memory_bytes = 3 * WORLD_MEMORY / 4;
    w->spec.startup_timeout_ms = TIMEOUT_MS;
    serve(2, 1, 1);
    (void)send_get();
    agent_up(w, 2);
    user_admin(w, 9, "function.scale", "f", "min", "2");
    world_run(w, 100);
    assert_int_equal(function()->side->starting, 1);
    user_admin(w, 9, "node.cordon", "n2", NULL, NULL);
    w->spec.memory_bytes = WORLD_MEMORY / 2;
    w->spec.scale_min = 0;
    const struct command shop = {.type = COMMAND_NAMESPACE_PUT,
                                 .by = "user/user1",
                                 .command_namespace_put = {.name = "shop", .owner = "user2"}};
    assert_true(status_is_ok(world_apply(w, &shop)));
    world_deploy(w, "shop/g", 3);
    user_spawn(w, 2, 1, &(struct spawn){.function = "shop/g"});
    world_run(w, 5000);
    assert_non_null(function_state_find(w->core, "shop/g")->claim.target);
    assert_int_equal(place_of(send_get()), 1);
}

static void a_start_does_not_make_the_only_ready_instance_of_a_minimum_spare(void **state)
{
    (void)state;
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

static void a_load_that_has_passed_starts_no_instance(void **state)
{
    (void)state;
    w->spec.memory_bytes = WORLD_MEMORY / 4;
    serve(2, 1, 1);
    const struct attempt *open[7];
    for (unsigned k = 0; k < 7; k++) {
        open[k] = send_get();
    }
    user_admin(w, 9, "node.cordon", "n1", NULL, NULL);
    for (unsigned k = 0; k < 100; k++) {
        world_run(w, 100);
    }
    for (unsigned k = 0; k < 7; k++) {
        result_send(open[k]->id, open[k]->instance->id, STATUS_OK);
    }
    user_admin(w, 9, "node.uncordon", "n1", NULL, NULL);
    for (unsigned k = 0; k < 60; k++) {
        world_run(w, 100);
    }
    assert_int_equal(function()->load.instances, 2);
    assert_int_equal(function()->instances_count, 1);
}

static void a_deploy_does_not_block_calls_behind_one_long_job(void **state)
{
    (void)state;
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.timeout_ms = 3600000;
    serve(2, 1, 1);
    user_spawn(w, 2, 1, &(struct spawn){0});
    world_run(w, 100000);
    world_deploy(w, "f", 3);
    run_with_traffic(20000);
}

static void a_drain_ends_a_websocket_after_the_timeout(void **state)
{
    (void)state;
    serve(2, 1, 1);
    const struct id128 socket = stream_begin(send_get(), UPGRADED)->id;
    world_run(w, 2 * TIMEOUT_MS);
    user_admin(w, 9, "node.drain", "n1", NULL, NULL);
    world_run(w, TIMEOUT_MS - 1000);
    assert_non_null(attempt_find(w->core, socket));
    world_run(w, GRACE_MS + 2000);
    assert_null(attempt_find(w->core, socket));
}

static void a_new_leader_counts_and_ends_the_connections_that_it_finds(void **state)
{
    (void)state;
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

static void why_promises_no_grace_period_behind_the_call_of_a_former_leader(void **state)
{
    const struct attempt_report former = {.invocation = {7, 1}, .attempt = 1};
    (void)state;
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
        TEST(needed_instances_take_turns_and_share_the_load),
        TEST(a_batch_still_fills),
        cmocka_unit_test_setup_teardown(
            instances_from_before_version_12_are_packed_until_it_is_finalized, setup_version_11,
            world_teardown),
        TEST(lasting_load_adds_an_instance_that_becomes_surplus_and_stops),
        TEST(an_instance_at_its_cpu_request_gets_help_if_work_can_be_shared),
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
        TEST(after_a_deploy_a_session_stays_whole_until_the_timeout),
        TEST(a_replacement_that_needs_the_place_ends_streams),
        TEST(a_handler_that_ignores_the_end_of_its_stream_does_not_hold_up_a_deploy),
        TEST(a_higher_priority_ends_streams),
        TEST(an_equal_priority_waits_for_the_timeout_of_a_last_instance_with_a_stream),
        TEST(a_replaced_instance_ends_its_streams_for_a_function_that_has_none),
        TEST(a_closed_instance_ends_its_streams_for_a_claim_that_has_waited_long),
        TEST(an_instance_that_was_closed_for_the_quota_serves_instead_of_a_new_one),
        TEST(a_replacement_in_place_passes_the_reservation_of_another_function),
        TEST(fair_sharing_does_not_pause_the_only_ready_instance_while_others_start),
        TEST(a_start_does_not_make_the_only_ready_instance_of_a_minimum_spare),
        TEST(a_load_that_has_passed_starts_no_instance),
        TEST(a_replacement_in_place_leaves_the_free_capacity_to_the_reservation),
        TEST(a_start_beside_the_freed_capacity_does_not_displace_a_deploy),
        TEST(a_deploy_goes_on_if_a_higher_priority_takes_the_capacity_that_it_freed),
        TEST(a_deploy_goes_on_if_a_higher_priority_evicts_its_first_start),
        TEST(a_replacement_keeps_its_paused_victim_when_another_looks_a_little_sooner),
        TEST(a_claim_does_not_wait_for_an_instance_that_never_stops),
        TEST(a_deploy_does_not_block_calls_behind_one_long_job),
        TEST(a_drain_ends_a_websocket_after_the_timeout),
        TEST(a_new_leader_counts_and_ends_the_connections_that_it_finds),
        TEST(why_promises_no_grace_period_behind_the_call_of_a_former_leader),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
