/* Agents that get snapshots from each other over TLS, and who else may not. */
#include "agent/artifact/image_store.h"
#include "agent/exchange/snapshot_exchange.h"
#include "agent/snapshot/store/fetch.h"
#include "common/net/link.h"
#include "common/net/link_fault.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "tests/component/snapshot/nodes.h"
#include "tests/lib/test_pki.h"

#include <glob.h>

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
    return a->revoked != NULL && strcmp(peer->name.text, a->revoked) == 0;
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
    const struct image_env no_images = {0};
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
    return setup_as(state, NULL, false);
}

static int setup_gvisor(void **state)
{
    return setup_as(state, "gvisor", true);
}

static int setup_wrong(void **state)
{
    return setup_as(state, NULL, true);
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
    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++) {
        struct agent other = {0};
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
    bool has = glob(pattern, 0, NULL, &found) == 0;
    globfree(&found);
    return has;
}

static bool is_n1(void *data, const struct identity *peer)
{
    (void)data;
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
    snapshot_exchange_revoke(e->n1.exchange);
    slow_fetch_fails(e);
}

static void a_source_that_is_revoked_in_the_middle_is_left(void **state)
{
    struct exchanging *e = *state;
    slow_fetch_begin(e);
    e->n2.revoked = "n1";
    snapshot_exchange_revoke(e->n2.exchange);
    slow_fetch_fails(e);
}

static void a_source_shuts_down_in_the_middle(void **state)
{
    struct exchanging *e = *state;
    slow_fetch_begin(e);
    exchange_close(&e->n1);
    slow_fetch_fails(e);
}

/* ---- Somebody who is no agent, or asks for something else ---- */

struct stranger {
    struct link_hub *hub;
    struct message say; /* once hello was heard */
    unsigned times;
    unsigned opens, answers, hellos, closes, failures;
    struct buffer pieces[SNAPSHOT_EXCHANGE_CHUNKS_MAX]; /* of an answer about a snapshot */
    size_t pieces_count;
    uint32_t total;
    bool closed;
};

static void say(struct link *l, const struct message *m)
{
    struct buffer bytes = {0};
    assert_true(status_is_ok(message_encode(m, &bytes)));
    const struct bytes part = bytes_of(bytes.data, bytes.size);
    assert_true(status_is_ok(link_send(l, &part, 1)));
    buffer_close(&bytes);
}

static void stranger_open(void *data, struct link *l)
{
    struct stranger *s = data;
    const struct message hello = {
        .type = MESSAGE_HELLO,
        .hello = {.version_min = version_own.min, .version_max = version_own.max, .build = "0"}};
    s->opens++;
    say(l, &hello);
    for (unsigned i = 0; i < s->times; i++) {
        say(l, &s->say);
    }
}

static void stranger_message(void *data, struct link *l, struct bytes payload)
{
    struct stranger *s = data;
    struct arena a = {0};
    struct message m;
    assert_true(status_is_ok(message_decode(payload, &a, &m, NULL)));
    s->answers++;
    s->hellos += m.type == MESSAGE_HELLO;
    if (m.type == MESSAGE_SNAPSHOT_DATA) {
        s->total = m.snapshot_data.total;
        s->pieces_count = m.snapshot_data.pieces_count;
        for (size_t i = 0; i < s->pieces_count; i++) {
            const struct bytes piece = m.snapshot_data.pieces[i].data;
            assert_true(status_is_ok(buffer_append(&s->pieces[i], piece.data, piece.size)));
        }
        link_close(l, true, "it has its answer");
    }
    arena_close(&a);
}

static void stranger_close(void *data, struct link *l, struct status why, const char *reason)
{
    struct stranger *s = data;
    (void)l;
    (void)why;
    (void)reason;
    s->closes++;
}

static void stranger_failed(void *data, const char *address, struct status why, const char *reason)
{
    struct stranger *s = data;
    (void)address;
    (void)why;
    (void)reason;
    s->failures++;
}

/* Connects to n1 with that name, and says m so often. Returns when the connection has ended. */
static struct stranger stranger_tries(struct exchanging *e, const char *uri,
                                      const struct message *m, unsigned times)
{
    struct stranger s = {.say = *m, .times = times};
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
    assert_true(status_is_ok(link_hub_open(&s.hub, &e->nodes.loop, &own, NULL, &events, &msg)));
    assert_true(status_is_ok(link_hub_dial(s.hub, e->source.value, &expect, 0, &msg)));
    NODES_UNTIL(&e->nodes, s.closes + s.failures > 0);
    link_hub_close(s.hub, on_closed, &s.closed);
    NODES_UNTIL(&e->nodes, s.closed);
    test_certificate_close(&certificate);
    return s;
}

static struct stranger stranger_try(struct exchanging *e, const char *uri, const struct message *m)
{
    return stranger_tries(e, uri, m, 1);
}

static void only_agents_are_let_in(void **state)
{
    static const char *const others[] = {"skep://test/user/u", "skep://test/scheduler/s1",
                                         "skep://test/join/j", "skep://other/agent/n2"};
    const struct message m = {.type = MESSAGE_SNAPSHOT_GET, .request = 1};
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        struct stranger s = stranger_try(*state, others[i], &m);
        assert_int_equal(s.answers, 0);
    }
}

static void agents_may_ask_for_nothing_else(void **state)
{
    const struct message wrong[] = {
        {.type = MESSAGE_START, .request = 1},
        {.type = MESSAGE_AGENT_SECRETS},
        {.type = MESSAGE_SNAPSHOT_DATA, .request = 1},
        {.type = MESSAGE_SNAPSHOT_GET, .snapshot_get = {.count = SNAPSHOT_EXCHANGE_CHUNKS_MAX + 1}},
    };
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct stranger s = stranger_try(*state, "skep://test/agent/n9", &wrong[i]);
        assert_int_equal(s.opens, 1);
        assert_int_equal(s.closes, 1);
        assert_int_equal(s.answers, s.hellos);
    }
}

/* Asks as an agent without lanes does. Call pieces_close on the result. */
static struct stranger old_agent_asks(struct exchanging *e, uint32_t first, uint32_t count)
{
    struct errmsg msg = {""};
    struct message m = {.type = MESSAGE_SNAPSHOT_GET,
                        .request = 1,
                        .snapshot_get = {.first = first, .count = count}};
    assert_true(status_is_ok(
        snapshots_name(e->n1.node.snapshots, &e->nodes.start, &m.snapshot_get.name, &msg)));
    return stranger_try(e, "skep://test/agent/n9", &m);
}

static void pieces_close(struct stranger *s)
{
    for (size_t i = 0; i < s->pieces_count; i++) {
        buffer_close(&s->pieces[i]);
    }
}

static void an_agent_without_lanes_gets_the_snapshot_on_a_link(void **state)
{
    struct exchanging *e = *state;
    struct errmsg msg = {""};
    struct snapshot_fetch *f;
    struct stranger s = old_agent_asks(e, 0, 0);
    assert_int_equal(s.pieces_count, 1);
    assert_int_equal(s.total, s.pieces[0].size);
    assert_true(status_is_ok(snapshot_fetch_open(&f, snapshots_store(e->n2.node.snapshots),
                                                 bytes_of(s.pieces[0].data, s.total), &msg)));
    pieces_close(&s);
    struct chunk_checker *checker = chunk_checker_new();
    uint32_t first = 0;
    uint32_t count;
    while ((count = snapshot_fetch_missing(f, SNAPSHOT_EXCHANGE_CHUNKS_MAX, &first)) > 0) {
        s = old_agent_asks(e, first, count);
        assert_int_equal(s.pieces_count, count);
        for (uint32_t i = 0; i < count; i++) {
            struct checked_chunk chunk;
            const struct bytes sealed = bytes_of(s.pieces[i].data, s.pieces[i].size);
            assert_true(
                status_is_ok(snapshot_fetch_check(f, checker, first + i, sealed, &chunk, &msg)));
            assert_true(status_is_ok(snapshot_fetch_put(f, &chunk, &msg)));
        }
        pieces_close(&s);
    }
    assert_true(status_is_ok(snapshot_fetch_commit(f, &msg)));
    assert_int_equal(old_agent_asks(e, first - 1, 2).pieces_count, 0);
    chunk_checker_free(checker);
    snapshot_fetch_close(f);
}

enum { POOL_WORKS = 32 /* as many as the pool has threads, or more */ };

static void wait_on_the_pool(uv_work_t *work)
{
    uv_sem_wait(work->data);
}

static void on_waited(uv_work_t *work, int status)
{
    work->data = NULL;
    assert_int_equal(status, 0);
}

/* Asks twice at once and is thrown out while its first answer waits for the disk; comes back. */
static void an_agent_comes_back_before_its_answer(void **state)
{
    struct exchanging *e = *state;
    const struct message m = {.type = MESSAGE_SNAPSHOT_GET, .request = 1};
    uv_work_t works[POOL_WORKS];
    uv_sem_t sem;
    assert_int_equal(uv_sem_init(&sem, 0), 0);
    for (size_t i = 0; i < POOL_WORKS; i++) {
        works[i].data = &sem;
        assert_int_equal(uv_queue_work(&e->nodes.loop, &works[i], wait_on_the_pool, on_waited), 0);
    }
    for (size_t i = 0; i < 2; i++) {
        struct stranger s = stranger_tries(e, "skep://test/agent/n9", &m, 2);
        assert_int_equal(s.opens, 1);
        assert_int_equal(s.answers, s.hellos);
    }
    for (size_t i = 0; i < POOL_WORKS; i++) {
        uv_sem_post(&sem);
    }
    for (size_t i = 0; i < POOL_WORKS; i++) {
        NODES_UNTIL(&e->nodes, works[i].data == NULL);
    }
    uv_sem_destroy(&sem);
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
        EXCHANGE_TEST(only_agents_are_let_in),
        EXCHANGE_TEST(agents_may_ask_for_nothing_else),
        EXCHANGE_TEST(an_agent_without_lanes_gets_the_snapshot_on_a_link),
        EXCHANGE_TEST(an_agent_comes_back_before_its_answer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
