/* Agents that get snapshots from each other over TLS, and who else may not. */
#include "agent/artifact/image_store.h"
#include "agent/exchange/snapshot_exchange.h"
#include "common/net/link.h"
#include "common/net/link_fault.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "tests/component/snapshot/nodes.h"
#include "tests/lib/test_pki.h"

#include <glob.h>

#include <stdcountof.h>

enum { MEMORY_MIB = 24, SLOW_MS = 250 };

struct agent {
    struct exchanging *all;
    struct node node;
    struct test_certificate certificate;
    struct image_store *images;
    struct snapshot_exchange *exchange;
    const char *revoked; /* a name; NULL: none */
    unsigned missed;
    bool closed;
};

struct exchanging {
    struct nodes nodes;
    struct test_ca ca;
    struct agent n1, n2; /* n1 has a snapshot */
    struct pair source;
    int memory_fd;
};

static bool revoked(void *data, const struct identity *peer)
{
    const struct agent *a = data;
    return a->revoked != nullptr && strcmp(peer->name.text, a->revoked) == 0;
}

static void missed(void *data, const struct start *s)
{
    struct agent *a = data;
    assert_string_equal(s->spec->name, "f");
    a->missed++;
}

static void agent_up(struct exchanging *e, struct agent *a, const char *role, const char *name)
{
    char uri[64];
    struct errmsg msg = {""};
    a->all = e;
    (void)snprintf(uri, sizeof uri, "skep://test/%s/%s", role, name);
    node_open(&e->nodes, &a->node, name, 1);
    const struct image_env no_images = {};
    assert_true(status_is_ok(
        image_store_open(&a->images, &e->nodes.loop, a->node.data, KIT_MIB, &no_images, &msg)));
    test_certificate_for(&a->certificate, &e->ca, uri);
    const struct tls_identity own = test_identity(&e->ca, &a->certificate);
    const struct snapshot_exchange_config config = {.loop = &e->nodes.loop,
                                                    .snapshots = a->node.snapshots,
                                                    .images = a->images,
                                                    .own = &own,
                                                    .listen = "127.0.0.1:0",
                                                    .env = {a, revoked, missed}};
    struct status s = snapshot_exchange_open(&a->exchange, &config, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
}

/* isolation: of the function; runsc: what n1 has is an image of runsc. */
static int setup_as(void **state, const char *isolation, bool runsc)
{
    static struct exchanging e;
    e = (struct exchanging){.memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB)};
    nodes_open(&e.nodes);
    e.nodes.spec.isolation = isolation;
    e.nodes.runsc = runsc;
    test_ca_open(&e.ca, "the CA of a test");
    agent_up(&e, &e.n1, "agent", "n1");
    agent_up(&e, &e.n2, "agent", "n2");
    snapshots_gvisor(e.n1.node.snapshots, "gVisor ptrace, runsc 1");
    snapshots_gvisor(e.n2.node.snapshots, "gVisor ptrace, runsc 1");
    kit_noise(e.memory_fd, 0, MEMORY_MIB * KIT_MIB, 5);
    node_make(&e.n1.node, e.memory_fd);
    e.source = (struct pair){.key = "n1", .value = snapshot_exchange_address(e.n1.exchange)};
    e.nodes.start.sources = &e.source;
    e.nodes.start.sources_count = 1;
    *state = &e;
    return 0;
}

static int setup(void **state)
{
    return setup_as(state, nullptr, false);
}

static int setup_gvisor(void **state)
{
    return setup_as(state, "gvisor", true);
}

static int setup_wrong(void **state)
{
    return setup_as(state, nullptr, true);
}

static int setup_wrong_gvisor(void **state)
{
    return setup_as(state, "gvisor", false);
}

static void on_closed(void *data)
{
    bool *closed = data;
    *closed = true;
}

static void exchange_close(struct agent *a)
{
    if (!a->closed) {
        snapshot_exchange_close(a->exchange, on_closed, &a->closed);
        NODES_UNTIL(&a->all->nodes, a->closed);
    }
}

static void agent_down(struct agent *a)
{
    exchange_close(a);
    image_store_close(a->images);
    node_close(&a->node);
    test_certificate_close(&a->certificate);
}

static int teardown(void **state)
{
    struct exchanging *e = *state;
    agent_down(&e->n1);
    agent_down(&e->n2);
    test_ca_close(&e->ca);
    nodes_close(&e->nodes);
    (void)close(e->memory_fd);
    return 0;
}

static bool n2_expects(struct exchanging *e)
{
    return snapshot_exchange_expects(e->n2.exchange, &e->nodes.start.revision);
}

static void a_snapshot_comes_from_another_agent(void **state)
{
    struct exchanging *e = *state;
    snapshot_exchange_consider(e->n2.exchange, &e->nodes.start);
    assert_true(n2_expects(e));
    NODES_UNTIL(&e->nodes, !n2_expects(e));
    assert_int_equal(e->n2.missed, 0);
    node_expect(&e->n2.node, e->memory_fd, "");
}

static void one_of_another_gvisor_does_not(void **state)
{
    struct exchanging *e = *state;
    snapshots_gvisor(e->n2.node.snapshots, "gVisor ptrace, runsc 2");
    snapshot_exchange_consider(e->n2.exchange, &e->nodes.start);
    NODES_UNTIL(&e->nodes, !n2_expects(e));
    assert_int_equal(e->n2.missed, 1);
}

static void a_state_for_another_kind_of_sandbox_is_not_used(void **state)
{
    struct exchanging *e = *state;
    snapshot_exchange_consider(e->n2.exchange, &e->nodes.start);
    NODES_UNTIL(&e->nodes, !n2_expects(e));
    node_expect(&e->n2.node, -1,
                e->nodes.runsc ? "snapshot: 24 bytes are not a valid state"
                               : "the state is not that of an image of runsc");
}

static void a_revoked_agent_gets_nothing(void **state)
{
    struct exchanging *e = *state;
    e->n1.revoked = "n2";
    snapshot_exchange_consider(e->n2.exchange, &e->nodes.start);
    NODES_UNTIL(&e->nodes, !n2_expects(e));
    assert_int_equal(e->n2.missed, 1);
}

static void only_agents_get_a_lane(void **state)
{
    static const char *const roles[] = {"user", "scheduler"};
    struct exchanging *e = *state;
    for (size_t i = 0; i < countof(roles); i++) {
        struct agent other = {};
        agent_up(e, &other, roles[i], roles[i]);
        snapshot_exchange_consider(other.exchange, &e->nodes.start);
        NODES_UNTIL(&e->nodes,
                    !snapshot_exchange_expects(other.exchange, &e->nodes.start.revision));
        char why[128];
        (void)snprintf(
            why, sizeof why,
            "it could not be fetched: agent n1 offers no lane: %s %s may not have a lane", roles[i],
            roles[i]);
        node_expect(&other.node, -1, why);
        agent_down(&other);
    }
}

static void a_snapshot_in_quarantine_is_refused(void **state)
{
    struct exchanging *e = *state;
    struct digest name;
    struct errmsg msg = {""};
    const struct snapshots *source = e->n1.node.snapshots;
    assert_true(status_is_ok(snapshots_name(source, &e->nodes.start, &name, &msg)));
    assert_true(
        status_is_ok(snapshot_store_quarantine(snapshots_store(source), &name, "private", &msg)));
    snapshot_exchange_consider(e->n2.exchange, &e->nodes.start);
    NODES_UNTIL(&e->nodes, !n2_expects(e));
    node_expect(&e->n2.node, -1, "it could not be fetched: denied");
}

static bool has_chunks(const struct agent *a)
{
    char pattern[PATH_BYTES + 32];
    glob_t found;
    (void)snprintf(pattern, sizeof pattern, "%s/snapshots/*.chunks", a->node.data);
    bool has = glob(pattern, 0, nullptr, &found) == 0;
    globfree(&found);
    return has;
}

static bool is_n1(void *, const struct identity *peer)
{
    return strcmp(peer->name.text, "n1") == 0;
}

/* Returns once n2 has its first chunks. A slow network holds back the rest until link_fault_end. */
static void slow_fetch_begin(struct exchanging *e)
{
    static struct link_fault fault;
    fault = (struct link_fault){.delay_ms = SLOW_MS, .affects = is_n1};
    link_fault_start(&fault);
    snapshot_exchange_consider(e->n2.exchange, &e->nodes.start);
    NODES_UNTIL(&e->nodes, has_chunks(&e->n2));
    assert_true(n2_expects(e));
}

/* The lanes end, and nothing is left of what had come. */
static void slow_fetch_fails(struct exchanging *e)
{
    NODES_UNTIL(&e->nodes, !n2_expects(e));
    link_fault_end();
    assert_int_equal(e->n2.missed, 1);
    assert_false(has_chunks(&e->n2));
    assert_true(snapshots_wanted(e->n2.node.snapshots, &e->nodes.start.revision));
}

static void a_revocation_in_the_middle_counts(void **state)
{
    struct exchanging *e = *state;
    slow_fetch_begin(e);
    e->n1.revoked = "n2";
    slow_fetch_fails(e);
}

static void a_source_that_is_revoked_in_the_middle_is_left(void **state)
{
    struct exchanging *e = *state;
    slow_fetch_begin(e);
    e->n2.revoked = "n1";
    slow_fetch_fails(e);
}

static void a_source_shuts_down_in_the_middle(void **state)
{
    struct exchanging *e = *state;
    slow_fetch_begin(e);
    exchange_close(&e->n1);
    slow_fetch_fails(e);
}

/* ---- Somebody who opens a link ---- */

struct stranger {
    struct link_hub *hub;
    unsigned opens, answers, closes, failures;
    bool closed;
};

static void stranger_open(void *data, struct link *l)
{
    struct stranger *s = data;
    const struct message hello = {
        .type = MESSAGE_HELLO,
        .hello = {.version_min = version_own.min, .version_max = version_own.max, .build = "0"}};
    struct buffer bytes = {};
    s->opens++;
    assert_true(status_is_ok(message_encode(&hello, &bytes)));
    const struct bytes part = bytes_of(bytes.data, bytes.size);
    assert_true(status_is_ok(link_send(l, &part, 1)));
    buffer_close(&bytes);
}

static void stranger_message(void *data, struct link *, struct bytes)
{
    struct stranger *s = data;
    s->answers++;
}

static void stranger_close(void *data, struct link *, struct status, const char *)
{
    struct stranger *s = data;
    s->closes++;
}

static void stranger_failed(void *data, const char *, struct status, const char *)
{
    struct stranger *s = data;
    s->failures++;
}

/* Connects to n1 with that name, and says hello. Returns when the connection has ended. */
static struct stranger stranger_try(struct exchanging *e, const char *uri)
{
    struct stranger s = {};
    struct test_certificate certificate;
    struct errmsg msg = {""};
    const struct identity expect = {.role = ROLE_AGENT};
    const struct link_events events = {.data = &s,
                                       .on_open = stranger_open,
                                       .on_message = stranger_message,
                                       .on_close = stranger_close,
                                       .on_dial_failed = stranger_failed};
    test_certificate_for(&certificate, &e->ca, uri);
    const struct tls_identity own = test_identity(&e->ca, &certificate);
    assert_true(status_is_ok(link_hub_open(&s.hub, &e->nodes.loop, &own, nullptr, &events, &msg)));
    assert_true(status_is_ok(link_hub_dial(s.hub, e->source.value, &expect, 0, &msg)));
    NODES_UNTIL(&e->nodes, s.closes + s.failures > 0);
    link_hub_close(s.hub, on_closed, &s.closed);
    NODES_UNTIL(&e->nodes, s.closed);
    test_certificate_close(&certificate);
    return s;
}

static void nobody_is_served_on_a_link(void **state)
{
    static const char *const all[] = {"skep://test/user/u", "skep://test/scheduler/s1",
                                      "skep://test/join/j", "skep://other/agent/n2",
                                      "skep://test/agent/n9"};
    for (size_t i = 0; i < countof(all); i++) {
        assert_int_equal(stranger_try(*state, all[i]).answers, 0);
    }
}

int main(void)
{
#define EXCHANGE_TEST_OF(setup, name) cmocka_unit_test_setup_teardown(name, setup, teardown)
#define EXCHANGE_TEST(name) EXCHANGE_TEST_OF(setup, name)
    const struct CMUnitTest tests[] = {
        EXCHANGE_TEST(a_snapshot_comes_from_another_agent),
        EXCHANGE_TEST_OF(setup_gvisor, a_snapshot_comes_from_another_agent),
        EXCHANGE_TEST_OF(setup_gvisor, one_of_another_gvisor_does_not),
        EXCHANGE_TEST_OF(setup_wrong, a_state_for_another_kind_of_sandbox_is_not_used),
        EXCHANGE_TEST_OF(setup_wrong_gvisor, a_state_for_another_kind_of_sandbox_is_not_used),
        EXCHANGE_TEST(a_revoked_agent_gets_nothing),
        EXCHANGE_TEST(only_agents_get_a_lane),
        EXCHANGE_TEST(a_snapshot_in_quarantine_is_refused),
        EXCHANGE_TEST(a_revocation_in_the_middle_counts),
        EXCHANGE_TEST(a_source_that_is_revoked_in_the_middle_is_left),
        EXCHANGE_TEST(a_source_shuts_down_in_the_middle),
        EXCHANGE_TEST(nobody_is_served_on_a_link),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
