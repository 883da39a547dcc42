/* The faults apply to the client, an agent: they affect its peers of role scheduler. */
#include "common/net/link_fault.h"
#include "common/net/link_internal.h"
#include "tests/component/net/net_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

/* No link times out, however slow the machine is. */
static const struct link_limits patient = {.dead_ms = 600000, .handshake_ms = 600000};

static struct link_fault fault;
static unsigned recalls;

static bool affects(void *, const struct identity *peer)
{
    return peer->role == ROLE_SCHEDULER;
}

static void on_recall(void *)
{
    recalls++;
    link_fault_end();
}

static void fault_start(struct net_fixture *f, uint32_t delay_ms)
{
    fault = (struct link_fault){.run = id_make(1, 2, 3),
                                .delay_ms = delay_ms,
                                .affects = affects,
                                .on_recall = on_recall,
                                .started_ms = (int64_t)uv_now(&f->loop)};
    link_fault_start(&fault);
}

static int setup(void **state)
{
    struct net_fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    net_fixture_open(f, &patient);
    recalls = 0;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    link_fault_end();
    net_fixture_close(*state);
    free(*state);
    return 0;
}

/* Runs until the server has read more bytes: during a cut, those of a poll. */
static void wait_for_poll(struct net_fixture *f)
{
    uint64_t before = link_hub_stats(f->server.hub).bytes_received;
    RUN_UNTIL(f, link_hub_stats(f->server.hub).bytes_received > before);
}

static void a_cut_holds_both_directions_and_releases_them_in_order(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    fault_start(f, 0);
    end_send(&f->client, "a", 1);
    end_send(&f->server, "b", 1);
    RUN_UNTIL(f, fault.frames >= 2);
    wait_for_poll(f);
    assert_int_equal(f->client.messages + f->server.messages, 0);
    link_fault_end();
    end_send(&f->client, "c", 1);
    end_send(&f->server, "d", 1);
    RUN_UNTIL(f, f->client.messages == 2 && f->server.messages == 2);
    assert_memory_equal(f->server.last_message.data, "c", 1);
    assert_memory_equal(f->client.last_message.data, "d", 1);
    RUN_UNTIL(f, f->client.last->hold == nullptr && link_queued_bytes(f->client.last) == 0);
    assert_int_equal(f->client.closes + f->server.closes, 0);
}

static void a_link_that_ends_during_a_cut_looks_silent_and_not_closed(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    fault_start(f, 0);
    link_close(f->client.last, false, "given up");
    RUN_UNTIL(f, f->client.closes == 1);
    wait_for_poll(f); /* of the next link, so a close of the first would have arrived */
    assert_int_equal(f->server.closes, 0);
    assert_int_equal(f->client.opens + f->server.opens, 2);
    link_fault_end();
    RUN_UNTIL(f, f->server.closes == 1 && f->client.opens == 2 && f->server.opens == 2);
}

static void the_close_of_a_peer_is_held_behind_its_frames(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    fault_start(f, 0);
    end_send(&f->server, "a", 1);
    RUN_UNTIL(f, link_queued_bytes(f->server.last) == 0);
    link_close(f->server.last, false, "given up");
    RUN_UNTIL(f, !uv_is_active((uv_handle_t *)&f->client.last->watch.poll));
    assert_int_equal(f->client.closes + f->client.messages, 0);
    link_fault_end();
    RUN_UNTIL(f, f->client.closes == 1);
    assert_int_equal(f->client.messages, 1);
}

static void polls_are_no_sign_of_life(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    fault_start(f, 0);
    end_send(&f->client, "a", 1);
    wait_for_poll(f);
    int64_t heard_ms = f->server.last->heard_ms;
    wait_for_poll(f);
    assert_int_equal(f->server.last->heard_ms, heard_ms);
}

static void a_cut_link_holds_a_bounded_amount_and_loses_nothing(void **state)
{
    enum { SIZE = 64 << 10, COUNT = 4 * LINK_HOLD_BYTES_MAX / SIZE };
    static const uint8_t data[SIZE];
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    fault_start(f, 0);
    for (int i = 0; i < COUNT; i++) {
        end_send(&f->server, data, SIZE);
    }
    RUN_UNTIL(f, !uv_is_active((uv_handle_t *)&f->client.last->watch.poll));
    assert_in_range(link_hub_stats(f->client.hub).bytes_received, LINK_HOLD_BYTES_MAX,
                    LINK_HOLD_BYTES_MAX + SIZE + 2 * RECV_BYTES_MAX);
    const struct bytes part = bytes_of(data, SIZE);
    struct status s = status_ok();
    while (status_is_ok(s)) {
        s = link_send(f->client.last, &part, 1);
    }
    assert_int_equal(s.code, STATUS_LIMIT);
    link_close(f->client.last, true, "done");
    link_fault_end();
    RUN_UNTIL(f, f->server.closes == 1);
    assert_int_equal(f->server.messages, LINK_SEND_QUEUE_BYTES_MAX / (SIZE + FRAME_HEADER_BYTES));
}

static void a_delay_applies_in_each_direction_and_reading_resumes(void **state)
{
    enum { DELAY_MS = 40, SIZE = 64 << 10, COUNT = 3 * LINK_HOLD_BYTES_MAX / SIZE };
    static const uint8_t data[SIZE];
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    f->server.echo = true;
    fault_start(f, DELAY_MS);
    for (int i = 0; i < COUNT; i++) {
        end_send(&f->client, data, SIZE);
    }
    RUN_UNTIL(f, f->client.messages > 0);
    assert_true((int64_t)uv_now(&f->loop) >= fault.started_ms + 2 * DELAY_MS);
    RUN_UNTIL(f, f->client.messages == COUNT);
    assert_true(fault.frames >= 2 * COUNT);
}

static void a_recall_reaches_a_link_that_never_opened(void **state)
{
    struct net_fixture *f = *state;
    fault_start(f, 0);
    end_open(f, &f->client, &f->ca, &f->client_certificate, &patient);
    end_dial(&f->client);
    link_fault_recall(f->server.hub, id_make(4, 5, 6));
    wait_for_poll(f);
    wait_for_poll(f);
    assert_int_equal(f->client.opens + f->server.opens + recalls, 0);
    link_fault_recall(f->server.hub, fault.run);
    RUN_UNTIL(f, f->client.opens == 1 && f->server.opens == 1);
    assert_int_equal(recalls, 1);
}

static void a_recall_of_everything_spares_later_faults(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_dial(f, &patient);
    link_fault_recall(f->server.hub, (struct id128){});
    fault_start(f, 0);
    f->server.hub->recall_ms = fault.started_ms - 1;
    end_send(&f->client, "a", 1);
    wait_for_poll(f);
    wait_for_poll(f);
    assert_int_equal(recalls, 0);
    link_fault_recall(f->server.hub, (struct id128){});
    RUN_UNTIL(f, f->server.messages == 1);
}

#define WITH_FIXTURE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_FIXTURE(a_cut_holds_both_directions_and_releases_them_in_order),
        WITH_FIXTURE(a_link_that_ends_during_a_cut_looks_silent_and_not_closed),
        WITH_FIXTURE(the_close_of_a_peer_is_held_behind_its_frames),
        WITH_FIXTURE(polls_are_no_sign_of_life),
        WITH_FIXTURE(a_cut_link_holds_a_bounded_amount_and_loses_nothing),
        WITH_FIXTURE(a_delay_applies_in_each_direction_and_reading_resumes),
        WITH_FIXTURE(a_recall_reaches_a_link_that_never_opened),
        WITH_FIXTURE(a_recall_of_everything_spares_later_faults),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
