/* Crowds at the listener, of strangers and of members: who gets in, who waits, who has to go. */
#include "common/log.h"
#include "common/net/link_internal.h"
#include "tests/component/net/net_fixture.h"
#include "tests/security/net/raw_client.h"

#include <arpa/inet.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

enum { PLACES = 8, CONNECTIONS = 10, RESERVE = 2, STRANGERS = 64 };

static struct raw_client strangers[STRANGERS];
static const char *first_words; /* of the first stranger; the others say one byte */

static int crowd_setup(void **state)
{
    struct net_fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    first_words = "\x16";
    const struct link_limits limits = {.handshake_ms = 60000,
                                       .dead_ms = 60000,
                                       .half_open_max = PLACES,
                                       .connections_max = CONNECTIONS};
    net_fixture_open(f, &limits);
    log_open("test", LOG_LEVEL_ERROR + 1, LOG_FORMAT_KV, 2);
    *state = f;
    return 0;
}

static int crowd_teardown(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_close(f);
    free(f);
    return 0;
}

/* ---- Strangers ---- */

static void strangers_open(struct net_fixture *f, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        assert_true(raw_open(&strangers[i], f->port));
    }
}

static void strangers_close(struct net_fixture *f, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        raw_close(&strangers[i]);
    }
    RUN_UNTIL(f, f->server.hub->lobby.count == 0 && f->server.hub->lobby.crowd == nullptr);
}

/* Of links that are not secured. */
static unsigned letters_in(const struct link_hub *hub)
{
    unsigned count = 0;
    for (const struct letter *at = atomic_load(&hub->mailbox.newest); at != nullptr;
         at = at->next) {
        count += !((const struct link_letter *)(const void *)at)->link->secured;
    }
    return count;
}

/* The loop stands still until the server's threads have heard of all. */
static void letters_await(const struct link_hub *hub, unsigned count)
{
    uint64_t deadline_ns = uv_hrtime() + UINT64_C(1000000) * FIXTURE_WAIT_MS;
    while (letters_in(hub) < count) {
        assert_true(uv_hrtime() < deadline_ns);
        (void)sched_yield();
    }
}

static void strangers_speak(const struct net_fixture *f, unsigned count)
{
    assert_true(raw_write(&strangers[0], first_words, strlen(first_words)));
    letters_await(f->server.hub, 1);
    for (unsigned i = 1; i < count; i++) {
        assert_true(raw_write(&strangers[i], "\x16", 1));
    }
    letters_await(f->server.hub, count);
}

static unsigned later_in(const struct link_hub *hub)
{
    unsigned count = 0;
    for (const struct link *l = hub->lobby.later; l != nullptr; l = l->place.later_next) {
        count++;
    }
    return count;
}

static void silent_connections_make_way(void **state)
{
    struct net_fixture *f = *state;
    struct link_hub *hub = f->server.hub;
    strangers_open(f, 3 * PLACES);
    RUN_UNTIL(f, hub->lobby.count == PLACES && hub->lobby.crowd != nullptr);
    assert_int_equal(link_hub_stats(hub).refused_limit, 0);
    net_fixture_dial(f, nullptr);
    assert_int_equal(f->client.dial_failures, 0);
    assert_true(link_hub_stats(hub).refused_limit > 2 * PLACES);
    strangers_close(f, 3 * PLACES);
}

/* When all places are taken by peers that wait for us, others wait outside, and nobody goes. */
static void who_waits_for_us_keeps_the_place(void **state)
{
    struct net_fixture *f = *state;
    struct link_hub *hub = f->server.hub;
    struct slot slot = {.listener = hub->listeners};
    strangers_open(f, PLACES);
    RUN_UNTIL(f, hub->lobby.count == PLACES);
    for (struct link *l = hub->lobby.first; l != nullptr; l = l->place.next) {
        l->place.step_ms -= 2 * QUIET_MS;
        lobby_wait(l);
    }
    lobby_crowd(&slot);
    lobby_admit(hub);
    assert_ptr_equal(hub->lobby.crowd, &slot);
    assert_int_equal(hub->lobby.count, PLACES);
    assert_int_equal(link_hub_stats(hub).refused_limit, 0);
    hub->lobby.crowd = nullptr;
    hub->lobby.crowd_end = &hub->lobby.crowd;
    strangers_close(f, PLACES);
}

/* ---- Handshakes ---- */

/* A millisecond passes with each look. */
static uint64_t slow_us(const struct clock *clock)
{
    struct clock_virtual *v = (struct clock_virtual *)(void *)(uintptr_t)clock;
    v->us += 1000;
    return v->us;
}

static struct clock_virtual slow;

static void slow_crowd(struct net_fixture *f)
{
    struct link_hub *hub = f->server.hub;
    slow = (struct clock_virtual){.clock = {.monotonic_us = slow_us}, .us = 1};
    hub->limits.half_open_max = STRANGERS;
    strangers_open(f, STRANGERS);
    RUN_UNTIL(f, hub->lobby.count == STRANGERS);
    hub->lobby.work = &slow.clock;
    strangers_speak(f, STRANGERS);
}

static void handshakes_take_their_part_of_a_turn(void **state)
{
    enum { TURN_MAX = HANDSHAKES_US_MIN / 1000 };
    struct net_fixture *f = *state;
    struct link_hub *hub = f->server.hub;
    slow_crowd(f);
    RUN_UNTIL(f, later_in(hub) > 0);
    unsigned left = later_in(hub);
    assert_true(left >= STRANGERS - TURN_MAX);
    while (left > STRANGERS / 2) {
        (void)uv_run(&f->loop, UV_RUN_NOWAIT);
        unsigned now = later_in(hub);
        assert_true(now < left && left - now <= TURN_MAX);
        left = now;
    }
    slow.us += 39000; /* The rest of this turn took that long: handshakes get half of it. */
    lobby_handshakes(hub);
    assert_int_equal(later_in(hub), left - 20);
    strangers_close(f, STRANGERS);
}

/* Who gave up while it waited is not worth a handshake. */
static void who_has_left_is_not_greeted(void **state)
{
    struct net_fixture *f = *state;
    struct link_hub *hub = f->server.hub;
    slow_crowd(f);
    RUN_UNTIL(f, later_in(hub) > 0);
    unsigned left = later_in(hub);
    uint64_t before_us = slow.us;
    for (size_t i = 0; i < STRANGERS; i++) {
        raw_close(&strangers[i]);
    }
    letters_await(hub, left);
    RUN_UNTIL(f, hub->lobby.count == 0);
    assert_true(slow.us - before_us < 1000 * STRANGERS / 2);
}

/* The oldest of all, and so the last one otherwise. */
static void who_is_urgent_goes_first(void **state)
{
    struct net_fixture *f = *state;
    struct link_hub *hub = f->server.hub;
    first_words = TLS_NAME_URGENT;
    slow_crowd(f);
    RUN_UNTIL(f, hub->lobby.urgent != nullptr);
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    assert_null(hub->lobby.urgent);
    assert_true(later_in(hub) > STRANGERS / 2);
    for (const struct link *l = hub->lobby.later; l != nullptr; l = l->place.later_next) {
        assert_false(link_urgent(l));
    }
    strangers_close(f, STRANGERS);
}

/* Is the name in the greeting of a hub with that certificate? */
static bool says_urgent(struct net_fixture *f, const char *uri)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr = {.s_addr = htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof at;
    struct test_certificate c;
    char hello[4096];
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(listener, (const struct sockaddr *)&at, sizeof at), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &size), 0);
    test_certificate_for(&c, &f->ca, uri);
    end_open(f, &f->client, &f->ca, &c, nullptr);
    (void)snprintf(f->address, sizeof f->address, "127.0.0.1:%u", ntohs(at.sin_port));
    end_dial(&f->client);
    RUN_UNTIL(f, link_hub_stats(f->client.hub).dialled == 1);
    int fd = accept(listener, nullptr, nullptr);
    assert_true(fd >= 0);
    ssize_t count = -1;
    RUN_UNTIL(f, (count = recv(fd, hello, sizeof hello, MSG_DONTWAIT)) > 0);
    (void)close(fd);
    (void)close(listener);
    end_close(&f->client);
    test_certificate_close(&c);
    return memmem(hello, (size_t)count, TLS_NAME_URGENT, sizeof TLS_NAME_URGENT - 1) != nullptr;
}

static void users_and_schedulers_are_urgent(void **state)
{
    struct net_fixture *f = *state;
    assert_true(says_urgent(f, "skep://test/user/alice"));
    assert_true(says_urgent(f, "skep://test/scheduler/s2"));
    assert_false(says_urgent(f, "skep://test/agent/a1"));
}

/* ---- Members ---- */

static void dial_many(struct end *e, unsigned count)
{
    const struct identity expect = {.role = ROLE_SCHEDULER};
    for (uint64_t i = 0; i < count; i++) {
        assert_true(status_is_ok(link_hub_dial(e->hub, e->f->address, &expect, i, nullptr)));
    }
}

static void agents_leave_room_for_people(void **state)
{
    struct net_fixture *f = *state;
    struct test_certificate certificate;
    struct end user;
    const struct link_limits fast = {.redial_ms_min = 5, .redial_ms_max = 10};
    end_open(f, &f->client, &f->ca, &f->client_certificate, &fast);
    dial_many(&f->client, CONNECTIONS + 3);
    RUN_UNTIL(f, f->client.dial_failures >= 3 && f->server.opens == CONNECTIONS &&
                     f->client.opens >= CONNECTIONS);
    assert_string_equal(f->client.last_reason,
                        "closed by the peer: all 10 connections are in use (limits.connections)");
    assert_int_equal(f->client.opens, CONNECTIONS);
    test_certificate_for(&certificate, &f->ca, "skep://test/user/alice");
    end_open(f, &user, &f->ca, &certificate, &fast);
    dial_many(&user, RESERVE + 1);
    RUN_UNTIL(f, user.opens == RESERVE && user.dial_failures >= 1);
    assert_string_equal(user.last_reason,
                        "closed by the peer: all 10 connections are in use, and the 2 reserved for "
                        "users and schedulers (limits.connections)");
    assert_int_equal(f->server.opens, CONNECTIONS + RESERVE);
    /* One leaves, and the next one gets in. */
    link_hub_undial(user.hub, f->address, user.last_tag);
    RUN_UNTIL(f, user.opens == RESERVE + 1);
    end_close(&user);
    test_certificate_close(&certificate);
}

int main(int argc, char **argv)
{
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]); /* to run one by hand */
    }
    (void)signal(SIGPIPE, SIG_IGN);
#define CROWD(test) cmocka_unit_test_setup_teardown(test, crowd_setup, crowd_teardown)
    const struct CMUnitTest tests[] = {
        CROWD(silent_connections_make_way),
        CROWD(who_waits_for_us_keeps_the_place),
        CROWD(handshakes_take_their_part_of_a_turn),
        CROWD(who_has_left_is_not_greeted),
        CROWD(who_is_urgent_goes_first),
        CROWD(users_and_schedulers_are_urgent),
        CROWD(agents_leave_room_for_people),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
