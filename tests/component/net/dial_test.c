/* Dialling names: every address is tried, and a name server that does not answer holds up nobody
 * else. The tests are the name server. */
#include "common/log.h"
#include "common/net/link_internal.h"
#include "tests/component/net/net_fixture.h"

#include <errno.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

/* 127.0.0.1 is where the fixture's server listens, and there alone. */
static const char nobody_there[] = "127.0.0.2", somebody_there[] = "127.0.0.1";

static int fixture_setup(void **state)
{
    struct net_fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    net_fixture_open(f, nullptr);
    const struct link_limits limits = {.redial_ms_min = 10, .redial_ms_max = 20};
    end_open(f, &f->client, &f->ca, &f->client_certificate, &limits);
    *state = f;
    return 0;
}

static int fixture_teardown(void **state)
{
    struct net_fixture *f = *state;
    net_fixture_close(f);
    free(f);
    return 0;
}

static void dial(struct net_fixture *f, const char *host, uint64_t tag)
{
    const struct identity expect = {.role = ROLE_SCHEDULER};
    char address[64];
    (void)snprintf(address, sizeof address, "%s:%u", host, f->port);
    assert_true(status_is_ok(link_hub_dial(f->client.hub, address, &expect, tag, nullptr)));
}

static int address_of(const char *host, const struct addrinfo *hints, struct addrinfo **out)
{
    struct addrinfo plain = *hints;
    plain.ai_flags = AI_NUMERICHOST;
    return getaddrinfo(host, nullptr, &plain, out);
}

static int answer_two(const char *, const char *, const struct addrinfo *hints,
                      struct addrinfo **out)
{
    int rv = address_of(nobody_there, hints, out);
    return rv != 0 ? rv : address_of(somebody_there, hints, &(*out)->ai_next);
}

static void all_addresses_of_a_name_are_tried(void **state)
{
    struct net_fixture *f = *state;
    f->client.hub->hosts = answer_two;
    dial(f, "two.example", 1);
    RUN_UNTIL(f, f->client.opens == 1);
    assert_int_equal(f->client.dial_failures, 0);
    /* The one that answered is the first to be tried again. */
    link_close(f->client.last, false, "again");
    RUN_UNTIL(f, f->client.opens == 2);
}

static int answer_nobody(const char *, const char *, const struct addrinfo *hints,
                         struct addrinfo **out)
{
    int rv = address_of(nobody_there, hints, out);
    return rv != 0 ? rv : address_of("127.0.0.3", hints, &(*out)->ai_next);
}

static void a_name_fails_when_all_its_addresses_did(void **state)
{
    struct net_fixture *f = *state;
    f->client.hub->hosts = answer_nobody;
    dial(f, "none.example", 1);
    RUN_UNTIL(f, f->client.dial_failures == 1);
    assert_int_equal(f->client.last_why, STATUS_UNAVAILABLE);
    assert_string_equal(f->client.last_reason,
                        "connection refused (127.0.0.3, the last of 2 addresses)");
}

static sem_t silence;

static int answer_never(const char *, const char *, const struct addrinfo *, struct addrinfo **)
{
    while (sem_wait(&silence) != 0) {
        assert_int_equal(errno, EINTR);
    }
    return EAI_AGAIN;
}

static void a_silent_name_server_holds_up_no_address(void **state)
{
    enum { NAMES = 20 };
    struct net_fixture *f = *state;
    assert_int_equal(sem_init(&silence, 0, 0), 0);
    f->client.hub->hosts = answer_never;
    for (uint64_t i = 0; i < NAMES; i++) {
        dial(f, "silent.example", i);
    }
    dial(f, somebody_there, NAMES);
    RUN_UNTIL(f, f->client.opens == 1);
    assert_int_equal(f->client.last_tag, NAMES);
    /* Nor does the hub wait for it to close. */
    end_close(&f->client);
    for (unsigned i = 0; i < NAMES; i++) {
        assert_int_equal(sem_post(&silence), 0);
    }
}

static atomic_uint answers;

/* Knows the name at first. */
static int answer_once(const char *, const char *, const struct addrinfo *hints,
                       struct addrinfo **out)
{
    return atomic_fetch_add(&answers, 1) == 0 ? address_of(somebody_there, hints, out) : EAI_AGAIN;
}

static void addresses_outlive_their_name_server(void **state)
{
    struct net_fixture *f = *state;
    atomic_store(&answers, 0);
    f->client.hub->hosts = answer_once;
    dial(f, "once.example", 1);
    RUN_UNTIL(f, f->client.opens == 1);
    link_close(f->client.last, false, "again");
    RUN_UNTIL(f, f->client.opens == 2);
    assert_true(atomic_load(&answers) >= 2);
    assert_int_equal(f->client.dial_failures, 0);
}

static int answer_later(const char *, const char *, const struct addrinfo *, struct addrinfo **)
{
    return EAI_AGAIN;
}

static int answer_no(const char *, const char *, const struct addrinfo *, struct addrinfo **)
{
    return EAI_NONAME;
}

static void an_unknown_name_is_told_from_a_failure(void **state)
{
    struct net_fixture *f = *state;
    f->client.hub->hosts = answer_later;
    dial(f, "later.example", 1);
    RUN_UNTIL(f, f->client.dial_failures == 1);
    assert_int_equal(f->client.last_why, STATUS_UNAVAILABLE);
    assert_string_equal(f->client.last_reason,
                        "no name server answers for later.example now: see /etc/resolv.conf, or "
                        "use an IP address");
    f->client.hub->hosts = answer_no;
    RUN_UNTIL(f, f->client.last_why == STATUS_INVALID);
    assert_string_equal(f->client.last_reason, "no such host or address");
}

static void an_ip_address_needs_no_name_server(void **)
{
    assert_true(host_numeric("10.0.0.1"));
    assert_true(host_numeric("[::1]"));
    assert_true(host_numeric("::1"));
    assert_false(host_numeric("[10.0.0.1]"));
    assert_false(host_numeric("10.0.0.1.example"));
    assert_false(host_numeric("[]"));
    assert_false(host_numeric(""));
}

int main(void)
{
#define WITH_FIXTURE(test) cmocka_unit_test_setup_teardown(test, fixture_setup, fixture_teardown)
    const struct CMUnitTest tests[] = {
        WITH_FIXTURE(all_addresses_of_a_name_are_tried),
        WITH_FIXTURE(a_name_fails_when_all_its_addresses_did),
        WITH_FIXTURE(a_silent_name_server_holds_up_no_address),
        WITH_FIXTURE(addresses_outlive_their_name_server),
        WITH_FIXTURE(an_unknown_name_is_told_from_a_failure),
        cmocka_unit_test(an_ip_address_needs_no_name_server),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
