/* The server, a scheduler, answers a request with a pattern of the requested size, or echoes the
 * chunk of a put. The client, an agent, blocks on a thread while the test runs the loop. */
#include "common/net/lane.h"
#include "common/net/link_fault.h"
#include "tests/component/net/net_fixture.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

enum { REFUSED_OFFSET = 1000, UNANSWERED_OFFSET = 1001, PIPELINED = 64 };

struct rig {
    struct net_fixture f;
    struct lanes *lanes;
    struct lane_target target;
    struct lane *lane;
    struct errmsg msg;
    struct status result;
    struct status (*step)(struct rig *r);
    pthread_t thread;
    atomic_bool is_done, canceled, admits_nobody;
    atomic_int serving, unanswered, server_nice;
};

static bool admits(void *data, const struct identity *peer)
{
    const struct rig *r = data;
    return peer->role == ROLE_AGENT && !r->admits_nobody;
}

static struct status request_serve(struct rig *r, struct lane *l, struct buffer *chunk)
{
    struct lane_request request;
    TRY(lane_request_read(l, &request, chunk, nullptr));
    if (request.offset == UNANSWERED_OFFSET) {
        r->unanswered++;
        return status_ok();
    }
    if (request.offset == REFUSED_OFFSET) {
        return lane_answer_write(l, STATUS_NOT_FOUND, LANE_WAIT_OWN, bytes_of("no\033such", 7),
                                 nullptr);
    }
    if (request.kind != LANE_PUT) {
        chunk->size = 0;
        TRY(buffer_reserve(chunk, request.size));
        pattern_fill(chunk->data, request.size, (uint32_t)request.offset);
    }
    return lane_answer_write(l, STATUS_OK, LANE_WAIT_NONE, bytes_of(chunk->data, request.size),
                             nullptr);
}

static void serve(void *data, struct lane *l)
{
    struct rig *r = data;
    struct buffer chunk = {};
    r->server_nice = getpriority(PRIO_PROCESS, (id_t)gettid());
    r->serving++;
    struct status s = status_ok();
    while (status_is_ok(s)) {
        s = request_serve(r, l, &chunk);
    }
    buffer_close(&chunk);
    r->serving--;
}

static int setup_without_service(void **state)
{
    struct rig *r = calloc(1, sizeof *r);
    assert_non_null(r);
    net_fixture_open(&r->f, nullptr);
    end_open(&r->f, &r->f.client, &r->f.ca, &r->f.client_certificate, nullptr);
    r->lanes = link_hub_lanes(r->f.client.hub);
    r->target = (struct lane_target){.address = r->f.address,
                                     .expect = {.role = ROLE_SCHEDULER, .name = {"s1"}},
                                     .silence_ms = 600000,
                                     .canceled = &r->canceled};
    *state = r;
    return 0;
}

static int setup(void **state)
{
    (void)setup_without_service(state);
    struct rig *r = *state;
    link_hub_serve_lanes(r->f.server.hub, &(struct lane_service){r, admits, serve});
    return 0;
}

static int teardown(void **state)
{
    struct rig *r = *state;
    link_fault_end();
    lane_close(r->lane);
    net_fixture_close(&r->f);
    assert_int_equal(r->serving, 0);
    lanes_release(r->lanes);
    free(r);
    return 0;
}

/* ---- Steps of the client ---- */

static void *step_run(void *data)
{
    struct rig *r = data;
    r->result = r->step(r);
    r->is_done = true;
    return nullptr;
}

static void step_start(struct rig *r, struct status (*step)(struct rig *r))
{
    r->step = step;
    r->is_done = false;
    assert_int_equal(pthread_create(&r->thread, nullptr, step_run, r), 0);
}

static enum status_code step_finish(struct rig *r)
{
    RUN_UNTIL(&r->f, r->is_done);
    assert_int_equal(pthread_join(r->thread, nullptr), 0);
    return r->result.code;
}

static enum status_code step(struct rig *r, struct status (*fn)(struct rig *r))
{
    step_start(r, fn);
    return step_finish(r);
}

static struct status dial(struct rig *r)
{
    return lane_dial(&r->lane, r->lanes, &r->target, &r->msg);
}

static struct status ask(struct rig *r, uint64_t offset, uint32_t size)
{
    const struct lane_request request = {.kind = LANE_GET_STORED, .size = size, .offset = offset};
    return lane_request_write(r->lane, &request, bytes_of(nullptr, 0), &r->msg);
}

static struct status pattern_expect(struct rig *r, uint32_t seed, uint32_t size)
{
    static uint8_t expected[LANE_CHUNK_BYTES_MAX];
    struct buffer chunk = {};
    struct lane_answer answer;
    pattern_fill(expected, size, seed);
    const struct status s = lane_answer_read(r->lane, &answer, &chunk, &r->msg);
    const bool is_right = bytes_equal(bytes_of(chunk.data, chunk.size), bytes_of(expected, size));
    buffer_close(&chunk);
    TRY(s);
    TRY(status_of(answer.code));
    return status_of(is_right ? STATUS_OK : STATUS_CORRUPT);
}

static struct status get_one(struct rig *r)
{
    TRY(ask(r, 7, 100));
    return pattern_expect(r, 7, 100);
}

static struct status get_many(struct rig *r)
{
    for (uint32_t i = 0; i < PIPELINED; i++) {
        TRY(ask(r, i, LANE_CHUNK_BYTES_MAX - i));
    }
    for (uint32_t i = 0; i < PIPELINED; i++) {
        TRY(pattern_expect(r, i, LANE_CHUNK_BYTES_MAX - i));
    }
    return status_ok();
}

static struct status put_one(struct rig *r)
{
    static uint8_t chunk[LANE_CHUNK_BYTES_MAX];
    pattern_fill(chunk, sizeof chunk, 9);
    const struct lane_request request = {.kind = LANE_PUT, .size = sizeof chunk};
    TRY(lane_request_write(r->lane, &request, bytes_of(chunk, sizeof chunk), &r->msg));
    return pattern_expect(r, 9, sizeof chunk);
}

static struct status get_refused(struct rig *r)
{
    TRY(ask(r, REFUSED_OFFSET, 100));
    return pattern_expect(r, 0, 100);
}

static struct status get_unanswered(struct rig *r)
{
    TRY(ask(r, UNANSWERED_OFFSET, 100));
    return pattern_expect(r, 0, 100);
}

/* Leaves the client blocked in a read. */
static void block(struct rig *r)
{
    assert_int_equal(step(r, dial), STATUS_OK);
    step_start(r, get_unanswered);
    RUN_UNTIL(&r->f, r->unanswered == 1);
}

/* ---- Tests ---- */

static void chunks_travel_in_both_directions_without_a_link(void **state)
{
    struct rig *r = *state;
    assert_int_equal(step(r, dial), STATUS_OK);
    assert_string_equal(lane_peer(r->lane)->name.text, "s1");
    assert_int_equal(step(r, get_many), STATUS_OK);
    assert_int_equal(step(r, put_one), STATUS_OK);
    assert_int_equal(r->f.server.opens, 0);
    assert_int_equal(link_hub_stats(r->f.server.hub).bytes_sent, 0);
}

static void a_served_lane_has_a_lower_priority_than_the_loop(void **state)
{
    struct rig *r = *state;
    assert_int_equal(step(r, dial), STATUS_OK);
    RUN_UNTIL(&r->f, r->serving == 1);
    assert_true(r->server_nice > getpriority(PRIO_PROCESS, 0) || r->server_nice == PRIO_MAX - 1);
}

static void a_refusal_has_a_printable_text_and_keeps_the_lane(void **state)
{
    struct rig *r = *state;
    assert_int_equal(step(r, dial), STATUS_OK);
    assert_int_equal(step(r, get_refused), STATUS_NOT_FOUND);
    assert_string_equal(r->msg.text, "no?such");
    assert_int_equal(step(r, get_one), STATUS_OK);
}

static void a_peer_with_another_name_is_refused(void **state)
{
    struct rig *r = *state;
    r->target.expect.name = (struct name){"s2"};
    assert_int_equal(step(r, dial), STATUS_DENIED);
    assert_non_null(strstr(r->msg.text, "where scheduler s2 was expected"));
}

static void a_hub_without_a_service_offers_no_lane(void **state)
{
    assert_int_equal(step(*state, dial), STATUS_UNSUPPORTED);
}

static void a_peer_that_is_not_admitted_gets_no_lane(void **state)
{
    struct rig *r = *state;
    r->admits_nobody = true;
    assert_int_equal(step(r, dial), STATUS_UNSUPPORTED);
    assert_non_null(strstr(r->msg.text, "may not have a lane"));
    assert_int_equal(link_hub_stats(r->f.server.hub).refused_identity, 1);
    assert_int_equal(link_hub_stats(r->f.server.hub).refused_limit, 0);
    assert_int_equal(r->serving, 0);
}

static void a_revoked_server_is_not_used(void **state)
{
    struct rig *r = *state;
    r->f.client.refuse_all = true;
    assert_int_equal(step(r, dial), STATUS_DENIED);
}

static void revoking_the_client_closes_its_lane(void **state)
{
    struct rig *r = *state;
    block(r);
    r->f.server.refuse_all = true;
    assert_int_equal(step_finish(r), STATUS_UNAVAILABLE);
    RUN_UNTIL(&r->f, r->serving == 0);
}

static void revoking_the_server_closes_its_lane(void **state)
{
    struct rig *r = *state;
    block(r);
    r->f.client.refuse_all = true;
    assert_int_equal(step_finish(r), STATUS_DENIED);
}

static void a_cancellation_ends_a_read(void **state)
{
    struct rig *r = *state;
    block(r);
    r->canceled = true;
    assert_int_equal(step_finish(r), STATUS_CANCELED);
}

static void a_silent_peer_times_out(void **state)
{
    struct rig *r = *state;
    r->target.silence_ms = 2000;
    block(r);
    assert_int_equal(step_finish(r), STATUS_TIMEOUT);
}

static void a_closing_server_waits_for_its_lanes(void **state)
{
    struct rig *r = *state;
    block(r);
    end_close(&r->f.server);
    assert_int_equal(r->serving, 0);
    assert_int_equal(step_finish(r), STATUS_UNAVAILABLE);
}

static void a_closing_client_ends_its_lanes_and_dials_no_more(void **state)
{
    struct rig *r = *state;
    block(r);
    end_close(&r->f.client);
    assert_int_equal(step_finish(r), STATUS_CANCELED);
    assert_int_equal(step(r, dial), STATUS_CANCELED);
}

static bool affects_schedulers(void *, const struct identity *peer)
{
    return peer->role == ROLE_SCHEDULER;
}

static void a_cut_silences_lanes_until_it_ends(void **state)
{
    struct rig *r = *state;
    static struct link_fault cut = {.affects = affects_schedulers};
    link_fault_start(&cut);
    r->target.silence_ms = 2000;
    assert_int_equal(step(r, dial), STATUS_TIMEOUT);
    r->target.silence_ms = 600000;
    step_start(r, dial);
    link_fault_end();
    assert_int_equal(step_finish(r), STATUS_OK);
    assert_int_equal(step(r, get_one), STATUS_OK);
}

static void a_peer_has_a_bounded_number_of_lanes(void **state)
{
    struct rig *r = *state;
    struct lane *open[LANES_OF_PEER_MAX];
    for (size_t i = 0; i < LANES_OF_PEER_MAX; i++) {
        assert_int_equal(step(r, dial), STATUS_OK);
        open[i] = r->lane;
    }
    r->lane = nullptr;
    assert_int_equal(step(r, dial), STATUS_UNSUPPORTED);
    assert_string_equal(r->msg.text, "scheduler s1 offers no lane: too many lanes are open");
    assert_int_equal(link_hub_stats(r->f.server.hub).refused_limit, 1);
    for (size_t i = 0; i < LANES_OF_PEER_MAX; i++) {
        lane_close(open[i]);
    }
    RUN_UNTIL(&r->f, link_hub_stats(r->f.server.hub).connections == 0);
    assert_int_equal(step(r, dial), STATUS_OK);
}

static void names_and_ipv6_addresses_are_dialled(void **state)
{
    struct rig *r = *state;
    char address[64];
    r->target.address = address;
    (void)snprintf(address, sizeof address, "localhost:%u", r->f.port);
    assert_int_equal(step(r, dial), STATUS_OK);
    lane_close(r->lane);
    r->lane = nullptr;
    uint16_t port = 0;
    if (!status_is_ok(link_hub_listen(r->f.server.hub, "[::1]:0", &port, nullptr))) {
        return; /* This machine has no IPv6. */
    }
    (void)snprintf(address, sizeof address, "[::1]:%u", port);
    assert_int_equal(step(r, dial), STATUS_OK);
    assert_int_equal(step(r, get_one), STATUS_OK);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(chunks_travel_in_both_directions_without_a_link),
        TEST(a_served_lane_has_a_lower_priority_than_the_loop),
        TEST(a_refusal_has_a_printable_text_and_keeps_the_lane),
        TEST(a_peer_with_another_name_is_refused),
        cmocka_unit_test_setup_teardown(a_hub_without_a_service_offers_no_lane,
                                        setup_without_service, teardown),
        TEST(a_peer_that_is_not_admitted_gets_no_lane),
        TEST(a_revoked_server_is_not_used),
        TEST(revoking_the_client_closes_its_lane),
        TEST(revoking_the_server_closes_its_lane),
        TEST(a_cancellation_ends_a_read),
        TEST(a_silent_peer_times_out),
        TEST(a_closing_server_waits_for_its_lanes),
        TEST(a_closing_client_ends_its_lanes_and_dials_no_more),
        TEST(a_cut_silences_lanes_until_it_ends),
        TEST(a_peer_has_a_bounded_number_of_lanes),
        TEST(names_and_ipv6_addresses_are_dialled),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
