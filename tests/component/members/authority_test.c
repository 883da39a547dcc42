/* The authority's key and what it signs: s2 is a scheduler that waits to be added, or was founded
 * with s1. */
#include "common/pki/pki.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#define PEERS                                                                                      \
    "raft: {ballast: 0B, free_min: 0B}\n"                                                          \
    "peers:\n  - {id: s1, address: \"127.0.0.1:1\"}\n"
#define FOUNDERS PEERS "  - {id: s2, address: \"127.0.0.1:7402\"}\n"

static int setup_as(void **state, const char *section, const char *ca_key)
{
    struct server_fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    f->ca_key = ca_key;
    server_fixture_open(f, section, nullptr);
    link_hub_unlisten(f->net.server.hub); /* s2 would dial s1 back, and s1 tracks one link. */
    *state = f;
    return 0;
}

static int setup(void **state)
{
    return setup_as(state, PEERS, nullptr);
}

static int setup_founder(void **state)
{
    return setup_as(state, FOUNDERS, nullptr);
}

/* As after a join by token: the key is to be handed over. */
static int setup_founder_without_key(void **state)
{
    return setup_as(state, FOUNDERS, "data/pki/ca.key");
}

static int teardown(void **state)
{
    struct server_fixture *f = *state;
    int closed = server_fixture_close(f);
    mem_free(f);
    return closed;
}

/* What s1 sent before is dealt with. */
static void settle(struct server_fixture *f)
{
    struct message m;
    server_fixture_send(&f->net.server,
                        &(struct message){.type = MESSAGE_METRICS_QUERY, .request = 1});
    RUN_UNTIL(&f->net, server_fixture_last(f, &f->net.server, MESSAGE_METRICS_TEXT, &m) != nullptr);
}

static void the_ca_key_is_not_for_a_stranger(void **state)
{
    struct server_fixture *f = *state;
    struct end *s1 = &f->net.server;
    server_fixture_connect(f, s1, f->net.address);
    unsigned before = s1->messages;
    server_fixture_send(s1, &(struct message){.type = MESSAGE_CA_KEY});
    settle(f);
    assert_int_equal(s1->messages, before + 1);
}

static void the_ca_key_is_for_members(void **state)
{
    struct server_fixture *f = *state;
    struct end *s1 = &f->net.server;
    struct message m;
    server_fixture_connect(f, s1, f->net.address);
    server_fixture_send(s1, &(struct message){.type = MESSAGE_CA_KEY});
    RUN_UNTIL(&f->net, server_fixture_last(f, s1, MESSAGE_CA_KEY, &m) != nullptr);
    assert_string_equal(m.ca_key.key, f->net.ca.key_pem);
}

static void a_member_asks_for_the_ca_key_and_keeps_it(void **state)
{
    struct server_fixture *f = *state;
    struct end *s1 = &f->net.server;
    struct message m;
    struct test_ca other;
    char path[128], *kept = nullptr;
    (void)snprintf(path, sizeof path, "%s/data/pki/ca.key", f->folder);
    test_ca_open(&other, "another");
    server_fixture_connect(f, s1, f->net.address);
    RUN_UNTIL(&f->net, server_fixture_last(f, s1, MESSAGE_CA_KEY, &m) != nullptr);
    assert_string_equal(m.ca_key.key, "");
    m = (struct message){.type = MESSAGE_CA_KEY, .ca_key = {.key = other.key_pem}};
    server_fixture_send(s1, &m);
    m.ca_key.key = f->net.ca.key_pem;
    server_fixture_send(s1, &m);
    settle(f);
    assert_true(status_is_ok(pki_read(path, true, &kept, nullptr)));
    assert_string_equal(kept, f->net.ca.key_pem);
    pki_key_free(kept);
    test_ca_close(&other);
}

/* The connection is older than the end of the certificate that opened it. */
static void an_expired_certificate_is_not_renewed(void **state)
{
    struct server_fixture *f = *state;
    struct end *user = &f->net.client;
    struct test_certificate brief;
    const struct test_certificate_spec spec = {.uri = "skep://test/user/ann", .not_after_s = 3};
    char *csr = nullptr, *key = nullptr;
    struct message m;
    test_certificate_open(&brief, &f->net.ca, &spec);
    end_open(&f->net, user, &f->net.ca, &brief, nullptr);
    server_fixture_connect(f, user, "");
    int64_t end_s = (int64_t)time(nullptr) + 3;
    RUN_UNTIL(&f->net, (int64_t)time(nullptr) > end_s);
    assert_true(status_is_ok(pki_request_create(&csr, &key, nullptr)));
    m = (struct message){.type = MESSAGE_RENEW, .request = 7, .renew = {.csr = csr}};
    server_fixture_send(user, &m);
    RUN_UNTIL(&f->net, user->closes > 0);
    assert_non_null(server_fixture_last(f, user, MESSAGE_JOIN_REPLY, &m));
    assert_int_equal(m.join_reply.code, STATUS_DENIED);
    assert_string_equal(m.join_reply.cert, "");
    mem_free(csr);
    pki_key_free(key);
    test_certificate_close(&brief);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_ca_key_is_not_for_a_stranger, setup, teardown),
        cmocka_unit_test_setup_teardown(the_ca_key_is_for_members, setup_founder, teardown),
        cmocka_unit_test_setup_teardown(a_member_asks_for_the_ca_key_and_keeps_it,
                                        setup_founder_without_key, teardown),
        cmocka_unit_test_setup_teardown(an_expired_certificate_is_not_renewed, setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
