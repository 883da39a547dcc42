/* A scheduler, s2, that waits to be added or has just been founded with s1, and what it hears of
 * others. s1 is not at the address that s2's configuration has. */
#include "scheduler/server/base/server_internal.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { VOTE_TYPE = 3, VOTE_RESULT_TYPE = 4, FLAG_PRE_VOTE = 2 };
enum { STRANGERS = 20 }; /* more than a scheduler remembers */

/* The last message that s1 got, when it is of that type; NULL otherwise. */
static const struct message *last(struct server_fixture *f, enum message_type type,
                                  struct message *m)
{
    return server_fixture_last(f, &f->net.server, type, m);
}

static void send_raft(struct server_fixture *f, const void *data, size_t size)
{
    const struct message m = {.type = MESSAGE_RAFT, .raft = {.data = bytes_of(data, size)}};
    server_fixture_send(&f->net.server, &m);
}

/* s1 asks whether s2 would vote for it. */
static void vote_ask(struct server_fixture *f)
{
    struct buffer b = {};
    static const uint8_t head[] = {1, VOTE_TYPE, 0, 0};
    const uint64_t words[] = {1, member_id_of("s1"), 1, 1}; /* term, candidate, last entry */
    struct status s = buffer_append(&b, head, sizeof head);
    for (size_t i = 0; i < 4 && status_is_ok(s); i++) {
        s = buffer_put_u64(&b, words[i]);
    }
    assert_true(status_is_ok(s) && status_is_ok(buffer_put_u8(&b, FLAG_PRE_VOTE)));
    send_raft(f, b.data, b.size);
    buffer_close(&b);
}

/* s1 asks, and s2 answers that question. */
static void vote_ask_answered(struct server_fixture *f)
{
    struct message m;
    vote_ask(f);
    RUN_UNTIL(&f->net, last(f, MESSAGE_RAFT, &m) != nullptr);
    assert_true(m.raft.data.size > 1);
    assert_int_equal(m.raft.data.data[1], VOTE_RESULT_TYPE);
}

/* A counter as s2 tells it. */
static unsigned long metric(struct server_fixture *f, const char *name)
{
    struct message m;
    char line[96];
    const struct message query = {.type = MESSAGE_METRICS_QUERY, .request = ++f->request};
    server_fixture_send(&f->net.server, &query);
    RUN_UNTIL(&f->net, last(f, MESSAGE_METRICS_TEXT, &m) != nullptr && m.request == f->request);
    char *text = mem_must(mem_zalloc(m.metrics_text.text.size + 1, 1));
    memcpy(text, m.metrics_text.text.data, m.metrics_text.text.size);
    (void)snprintf(line, sizeof line, "\n%s ", name);
    const char *at = strstr(text, line);
    assert_non_null(at);
    unsigned long value = strtoul(at + strlen(line), nullptr, 10);
    mem_free(text);
    return value;
}

static int setup_as(void **state, const char *section)
{
    struct server_fixture *f = mem_must(mem_zalloc(1, sizeof *f));
    server_fixture_open(f, section, nullptr);
    link_hub_unlisten(f->net.server.hub); /* s2 would dial s1 back, and s1 tracks one link. */
    *state = f;
    return 0;
}

#define PEERS                                                                                      \
    "raft: {ballast: 0B, free_min: 0B}\n"                                                          \
    "peers:\n  - {id: s1, address: \"127.0.0.1:1\"}\n"

static int setup(void **state)
{
    return setup_as(state, PEERS);
}

static int setup_founder(void **state)
{
    return setup_as(state, PEERS "  - {id: s2, address: \"127.0.0.1:7402\"}\n");
}

static int teardown(void **state)
{
    struct server_fixture *f = *state;
    int closed = server_fixture_close(f);
    mem_free(f);
    return closed;
}

static void one_that_moved_is_answered_over_its_own_connection(void **state)
{
    struct server_fixture *f = *state;
    server_fixture_connect(f, &f->net.server, f->net.address);
    vote_ask_answered(f);
    assert_int_equal(metric(f, "skep_raft_dropped_total"), 0);
}

static void what_is_not_taken_is_counted(void **state)
{
    struct server_fixture *f = *state;
    server_fixture_connect(f, &f->net.server, f->net.address);
    send_raft(f, "junk", 4);
    assert_int_equal(metric(f, "skep_raft_dropped_total"), 1);
    send_raft(f, "junk", 4);
    vote_ask_answered(f);
    assert_int_equal(metric(f, "skep_raft_dropped_total"), 2);
}

static void one_that_does_not_say_where_it_is_cannot_be_heard(void **state)
{
    struct server_fixture *f = *state;
    server_fixture_connect(f, &f->net.server, "nowhere");
    vote_ask(f);
    assert_int_equal(metric(f, "skep_raft_dropped_total"), 1);
}

/* Another scheduler connects, says its hello, and goes once s2 has answered the question behind
 * it. */
static void stranger_comes(struct server_fixture *f, unsigned number)
{
    char uri[64];
    struct test_certificate c;
    struct end *e = &f->net.client;
    const struct message question = {.type = MESSAGE_METRICS_QUERY, .request = 1};
    (void)snprintf(uri, sizeof uri, "skep://test/scheduler/x%u", number);
    test_certificate_for(&c, &f->net.ca, uri);
    end_open(&f->net, e, &f->net.ca, &c, nullptr);
    server_fixture_connect(f, e, "127.0.0.1:1");
    server_fixture_send(e, &question);
    RUN_UNTIL(&f->net, e->messages == 2);
    end_close(e);
    test_certificate_close(&c);
}

static void a_member_is_remembered_whoever_comes_after_it(void **state)
{
    struct server_fixture *f = *state;
    server_fixture_connect(f, &f->net.server, f->net.address);
    const uint32_t next = version_own.max + 1;
    server_fixture_hello(&f->net.server, next, "127.0.0.1:1");
    RUN_UNTIL(&f->net, core_stats(f->server->core).cluster_version_possible == next);
    for (unsigned i = 0; i < STRANGERS; i++) {
        stranger_comes(f, i);
    }
    versions_tell(f->server); /* as the next maintenance does */
    assert_int_equal(metric(f, "skep_cluster_version_possible"), next);
}

static void a_voter_that_reads_less_is_found(void **state)
{
    struct server_fixture *f = *state;
    server_fixture_connect(f, &f->net.server, f->net.address);
    server_fixture_hello(&f->net.server, VERSION_OLDEST, f->net.address);
    RUN_UNTIL(&f->net, versions_voter_below(f->server, VERSION_LATEST) == member_id_of("s1"));
    assert_int_equal(versions_voter_below(f->server, VERSION_OLDEST), 0);
}

static void a_refused_version_does_not_keep_a_founder_waiting(void **state)
{
    struct server_fixture *f = *state;
    struct cluster_id log = {.id = {0, 2}, .kind = CLUSTER_ID_BOOTSTRAPPED};
    struct message m = {.type = MESSAGE_HELLO,
                        .hello = {.version_min = 1,
                                  .version_max = VERSION_OLDEST - 1,
                                  .cluster = &log,
                                  .cluster_count = 1}};
    server_fixture_connect(f, &f->net.server, f->net.address);
    server_fixture_send(&f->net.server, &m);
    RUN_UNTIL(&f->net, last(f, MESSAGE_REPLY, &m) != nullptr);
    assert_non_null(strstr(m.reply.message, "upgrade scheduler s1 first"));
    assert_int_equal(f->server->origin.record.cluster.kind, CLUSTER_ID_PROPOSED);
}

static void a_scheduler_that_names_no_cluster_is_foreign(void **state)
{
    struct server_fixture *f = *state;
    const struct message m = {
        .type = MESSAGE_HELLO,
        .hello = {.version_min = VERSION_OLDEST, .version_max = VERSION_LATEST}};
    server_fixture_connect(f, &f->net.server, f->net.address);
    server_fixture_send(&f->net.server, &m);
    RUN_UNTIL(&f->net, f->server->foreign != nullptr);
    assert_int_equal(f->server->origin.record.cluster.kind, CLUSTER_ID_PROPOSED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(one_that_moved_is_answered_over_its_own_connection, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_is_not_taken_is_counted, setup, teardown),
        cmocka_unit_test_setup_teardown(one_that_does_not_say_where_it_is_cannot_be_heard, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_member_is_remembered_whoever_comes_after_it,
                                        setup_founder, teardown),
        cmocka_unit_test_setup_teardown(a_voter_that_reads_less_is_found, setup_founder, teardown),
        cmocka_unit_test_setup_teardown(a_refused_version_does_not_keep_a_founder_waiting,
                                        setup_founder, teardown),
        cmocka_unit_test_setup_teardown(a_scheduler_that_names_no_cluster_is_foreign, setup_founder,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
