/* How a node gets a snapshot that others have, whatever the others do. The test serves their lanes
 * out of their stores. */
#include "agent/exchange/snapshot_fetcher.h"
#include "agent/exchange/snapshot_pull.h"
#include "agent/snapshot/store/fetch.h"
#include "common/check.h"
#include "common/net/link.h"
#include "tests/component/snapshot/nodes.h"
#include "tests/lib/test_pki.h"

#include <arpa/inet.h>
#include <glob.h>
#include <poll.h>

enum {
    MEMORY_MIB = 6,
    CHUNKS = 4 * MEMORY_MIB + 1, /* The state is one chunk. There is a run for each lane. */
    CHUNKS_PER_VISIT = 2 * SNAPSHOT_PULL_RUN_CHUNKS,
    BAD_CHUNK = SNAPSHOT_PULL_RUN_CHUNKS + 2,
    ADDRESS_BYTES = 32,
};

enum conduct {
    ANSWERS,
    IS_NOT_THERE,
    HAS_NO_LANES,
    LACKS_IT,
    SENDS_ENDLESS_MANIFEST,
    GOES_AWAY,        /* after CHUNKS_PER_VISIT more chunks at each visit */
    SENDS_NOISE,      /* as BAD_CHUNK */
    SENDS_TOO_LITTLE, /* of BAD_CHUNK */
    FREEZES,          /* at BAD_CHUNK */
    SENDS_FIRST_RUN_LAST,
};

struct peer {
    struct node node;
    struct test_certificate certificate;
    struct link_hub *hub;
    char address[ADDRESS_BYTES];
    _Atomic enum conduct conduct;
    atomic_uint visits, chunks; /* requests for the manifest, and chunks that were sent */
    atomic_bool frozen;
};

struct fetching {
    struct nodes all;
    struct test_ca ca;
    struct peer from[2], to;
    struct snapshot_fetcher *fetcher;
    struct pair sources[2];
    int memory_fd;
    int deaf_fd; /* holds a port, and does not listen */
    char deaf_address[ADDRESS_BYTES];
    uv_timer_t tick; /* wakes the loop, which looks at what other threads do */
    unsigned missed;
};

/* ---- Sources, on the threads of their lanes ---- */

static void others_await(const struct peer *p)
{
    for (unsigned ms = 0; p->chunks < CHUNKS - SNAPSHOT_PULL_RUN_CHUNKS; ms++) {
        CHECK(ms < NODES_WAIT_MS);
        (void)poll(nullptr, 0, 1);
    }
}

static struct status manifest_read(struct peer *p, const struct lane_request *q, struct buffer *out)
{
    p->visits += q->offset == 0;
    if (p->conduct == LACKS_IT) {
        return status_of(STATUS_NOT_FOUND);
    }
    if (p->conduct == SENDS_ENDLESS_MANIFEST) {
        TRY(buffer_reserve(out, q->size));
        memset(out->data, 0, q->size);
        out->size = q->size;
        return status_ok();
    }
    return snapshot_store_manifest(snapshots_store(p->node.snapshots), &q->owner, q->offset,
                                   q->size, out, nullptr);
}

static struct status chunk_read(struct peer *p, const struct lane_request *q, struct buffer *out)
{
    if (p->conduct == SENDS_FIRST_RUN_LAST && q->offset == 0) {
        others_await(p);
    }
    TRY(snapshot_store_chunk(snapshots_store(p->node.snapshots), &q->owner, q->offset, out,
                             nullptr));
    if (q->offset == BAD_CHUNK) {
        out->data[out->size / 2] ^= p->conduct == SENDS_NOISE;
        out->size -= p->conduct == SENDS_TOO_LITTLE;
    }
    p->chunks++;
    return status_ok();
}

static void serve(void *data, struct lane *l)
{
    struct peer *p = data;
    struct lane_request q;
    struct buffer b = {};
    bool frozen = false;
    while (status_is_ok(lane_request_read(l, &q, &b, nullptr))) {
        const bool is_chunk = q.kind == LANE_GET_SNAPSHOT;
        if (is_chunk && p->conduct == GOES_AWAY && q.offset / CHUNKS_PER_VISIT >= p->visits) {
            break;
        }
        if (frozen || (is_chunk && p->conduct == FREEZES && q.offset == BAD_CHUNK)) {
            p->frozen = frozen = true;
            continue;
        }
        b.size = 0;
        const struct status s = is_chunk ? chunk_read(p, &q, &b) : manifest_read(p, &q, &b);
        const struct bytes body = bytes_of(b.data, b.size);
        if (!status_is_ok(lane_answer_write(l, s.code, LANE_WAIT_NONE, body, nullptr))) {
            break;
        }
    }
    buffer_close(&b);
}

/* ---- On the loop ---- */

static bool admits(void *data, const struct identity *)
{
    const struct peer *p = data;
    return p->conduct != HAS_NO_LANES;
}

static void link_opened(void *, struct link *)
{
    fail_msg("a fetch needs no link");
}

static void link_said(void *data, struct link *l, struct bytes)
{
    link_opened(data, l);
}

static void link_closed(void *data, struct link *l, struct status, const char *)
{
    link_opened(data, l);
}

static void missed(void *data, const struct start *s)
{
    struct fetching *t = data;
    assert_string_equal(s->spec->name, "f");
    t->missed++;
}

static void on_flag(void *data)
{
    bool *flag = data;
    *flag = true;
}

static void on_tick(uv_timer_t *)
{
}

static void peer_open(struct fetching *t, struct peer *p, const char *name)
{
    const struct link_events events = {
        .on_open = link_opened, .on_message = link_said, .on_close = link_closed};
    const struct lane_service service = {p, admits, serve};
    char uri[64];
    uint16_t port;
    node_open(&t->all, &p->node, name, 1);
    (void)snprintf(uri, sizeof uri, "skep://test/agent/%s", name);
    test_certificate_for(&p->certificate, &t->ca, uri);
    const struct tls_identity own = test_identity(&t->ca, &p->certificate);
    assert_true(
        status_is_ok(link_hub_open(&p->hub, &t->all.loop, &own, nullptr, &events, nullptr)));
    link_hub_serve_lanes(p->hub, &service);
    assert_true(status_is_ok(link_hub_listen(p->hub, "127.0.0.1:0", &port, nullptr)));
    (void)snprintf(p->address, sizeof p->address, "127.0.0.1:%u", port);
}

static void peer_close(struct fetching *t, struct peer *p)
{
    bool closed = false;
    link_hub_close(p->hub, on_flag, &closed);
    NODES_UNTIL(&t->all, closed);
    node_close(&p->node);
    test_certificate_close(&p->certificate);
}

static void deaf_open(struct fetching *t)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof a;
    t->deaf_fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(t->deaf_fd, (const struct sockaddr *)&a, sizeof a), 0);
    assert_int_equal(getsockname(t->deaf_fd, (struct sockaddr *)&a, &size), 0);
    (void)snprintf(t->deaf_address, sizeof t->deaf_address, "127.0.0.1:%d", ntohs(a.sin_port));
}

static struct snapshot_fetcher *fetcher_open(struct fetching *t, const struct node *n)
{
    const struct snapshot_fetcher_env env = {t, missed};
    struct snapshot_fetcher *f;
    assert_true(
        status_is_ok(snapshot_fetcher_open(&f, &t->all.loop, n->snapshots, t->to.hub, &env)));
    return f;
}

static void fetcher_close(struct fetching *t, struct snapshot_fetcher *f)
{
    bool closed = false;
    snapshot_fetcher_close(f, on_flag, &closed);
    NODES_UNTIL(&t->all, closed);
}

static int setup(void **state)
{
    static struct fetching t;
    memset(&t, 0, sizeof t);
    nodes_open(&t.all);
    test_ca_open(&t.ca, "the CA of a test");
    peer_open(&t, &t.from[0], "n1");
    peer_open(&t, &t.from[1], "n2");
    peer_open(&t, &t.to, "n3");
    deaf_open(&t);
    assert_int_equal(uv_timer_init(&t.all.loop, &t.tick), 0);
    assert_int_equal(uv_timer_start(&t.tick, on_tick, 10, 10), 0);
    t.memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB);
    kit_noise(t.memory_fd, 0, MEMORY_MIB * KIT_MIB, 3);
    node_make(&t.from[0].node, t.memory_fd);
    node_make(&t.from[1].node, t.memory_fd);
    t.sources[0] = (struct pair){.key = "n1", .value = t.from[0].address};
    t.sources[1] = (struct pair){.key = "n2", .value = t.from[1].address};
    t.all.start.sources = t.sources;
    t.all.start.sources_count = 2;
    t.fetcher = fetcher_open(&t, &t.to.node);
    *state = &t;
    return 0;
}

static int teardown(void **state)
{
    struct fetching *t = *state;
    fetcher_close(t, t->fetcher);
    peer_close(t, &t->from[0]);
    peer_close(t, &t->from[1]);
    peer_close(t, &t->to);
    uv_close((uv_handle_t *)&t->tick, nullptr);
    test_ca_close(&t->ca);
    nodes_close(&t->all);
    (void)close(t->memory_fd);
    (void)close(t->deaf_fd);
    return 0;
}

static void take_begin(struct fetching *t, enum conduct first, enum conduct second)
{
    t->from[0].conduct = first;
    t->from[1].conduct = second;
    for (size_t i = 0; i < 2; i++) {
        if (t->from[i].conduct == IS_NOT_THERE) {
            t->sources[i].value = t->deaf_address;
        }
    }
    snapshot_fetcher_consider(t->fetcher, &t->all.start);
    assert_true(snapshot_fetcher_expects(t->fetcher, &t->all.start.revision));
    node_expect(&t->to.node, -1, "it is being fetched from another node");
}

/* Until the snapshot is here, or is given up. */
static void take(struct fetching *t, enum conduct first, enum conduct second)
{
    take_begin(t, first, second);
    NODES_UNTIL(&t->all, !snapshot_fetcher_expects(t->fetcher, &t->all.start.revision));
}

/* Opens the node's only file of chunks; -1 when it has none. */
static int pack_of(const struct peer *p)
{
    char pattern[PATH_BYTES + 32];
    glob_t found;
    int fd = -1;
    (void)snprintf(pattern, sizeof pattern, "%s/snapshots/*.chunks", p->node.data);
    if (glob(pattern, 0, nullptr, &found) == 0) {
        assert_int_equal(found.gl_pathc, 1);
        fd = open(found.gl_pathv[0], O_RDONLY | O_CLOEXEC);
        assert_true(fd >= 0);
    }
    globfree(&found);
    return fd;
}

static void the_next_start_restores(void **state)
{
    struct fetching *t = *state;
    take(t, ANSWERS, ANSWERS);
    assert_int_equal(t->from[0].visits, 1);
    assert_int_equal(t->from[0].chunks, CHUNKS);
    assert_int_equal(t->from[1].visits, 0);
    assert_int_equal(t->missed, 0);
    node_expect(&t->to.node, t->memory_fd, "");
    snapshot_fetcher_consider(t->fetcher, &t->all.start);
    assert_false(snapshot_fetcher_expects(t->fetcher, &t->all.start.revision));
}

/* The first chunk comes only after all other runs were asked for, which takes a lane for each. */
static void runs_travel_at_once_and_are_stored_in_order(void **state)
{
    struct fetching *t = *state;
    take(t, SENDS_FIRST_RUN_LAST, IS_NOT_THERE);
    assert_int_equal(t->from[0].visits, 1);
    node_expect(&t->to.node, t->memory_fd, "");
    const int sent = pack_of(&t->from[0]);
    const int stored = pack_of(&t->to);
    assert_true(kit_same(sent, stored));
    (void)close(sent);
    (void)close(stored);
}

/* The second source's snapshot has the same content, and only what had not come is asked for. */
static void the_second_source_sends(struct fetching *t, enum conduct first, unsigned chunks)
{
    take(t, first, ANSWERS);
    assert_int_equal(t->from[1].visits, 1);
    assert_int_equal(t->from[1].chunks, chunks);
    assert_int_equal(t->missed, 0);
    node_expect(&t->to.node, t->memory_fd, "");
}

static void a_source_that_goes_away_leads_to_the_next(void **state)
{
    the_second_source_sends(*state, GOES_AWAY, CHUNKS - CHUNKS_PER_VISIT);
}

static void a_source_that_freezes_leads_to_the_next(void **state)
{
    the_second_source_sends(*state, FREEZES, CHUNKS - BAD_CHUNK);
}

static void wrong_bytes_lead_to_the_next(void **state)
{
    the_second_source_sends(*state, SENDS_NOISE, CHUNKS - BAD_CHUNK);
}

static void a_source_without_lanes_leads_to_the_next(void **state)
{
    the_second_source_sends(*state, HAS_NO_LANES, CHUNKS);
}

static void a_source_under_another_name_is_not_asked(void **state)
{
    struct fetching *t = *state;
    t->sources[0].key = "n4";
    the_second_source_sends(t, ANSWERS, CHUNKS);
    assert_int_equal(t->from[0].visits, 0);
}

static void a_fetch_goes_on_while_it_makes_progress(void **state)
{
    struct fetching *t = *state;
    take(t, GOES_AWAY, IS_NOT_THERE);
    assert_int_equal(t->from[0].visits, 2);
    assert_int_equal(t->from[0].chunks, CHUNKS);
    assert_int_equal(t->missed, 0);
    node_expect(&t->to.node, t->memory_fd, "");
}

/* The second visit brings nothing new. */
static void without_a_source_one_is_made_here(void **state)
{
    struct fetching *t = *state;
    take(t, SENDS_TOO_LITTLE, IS_NOT_THERE);
    assert_int_equal(t->from[0].visits, 2);
    assert_int_equal(t->missed, 1);
    node_expect(&t->to.node, -1, "it could not be fetched: cannot connect: Connection refused");
    assert_true(snapshots_wanted(t->to.node.snapshots, &t->all.start.revision));
    assert_int_equal(pack_of(&t->to), -1);
}

static void a_manifest_is_bounded(void **state)
{
    struct fetching *t = *state;
    take(t, IS_NOT_THERE, SENDS_ENDLESS_MANIFEST);
    node_expect(&t->to.node, -1, "it could not be fetched: its manifest is larger than 64 MiB");
}

/* Sources are tried anew with the next start. */
static void what_was_missed_can_come_later(void **state)
{
    struct fetching *t = *state;
    take(t, LACKS_IT, LACKS_IT);
    assert_int_equal(t->missed, 1);
    node_expect(&t->to.node, -1, "it could not be fetched: not found");
    take(t, LACKS_IT, ANSWERS);
    node_expect(&t->to.node, t->memory_fd, "");
}

static void a_second_snapshot_waits_for_the_first(void **state)
{
    struct fetching *t = *state;
    struct start other = t->all.start;
    other.revision.v[0]++;
    snapshot_fetcher_consider(t->fetcher, &other);
    take(t, ANSWERS, ANSWERS);
    assert_false(snapshot_fetcher_expects(t->fetcher, &other.revision));
    assert_int_equal(t->from[0].visits, 2);
    node_expect(&t->to.node, t->memory_fd, "");
}

/* What others have may be the same. A restart needs a loop without hubs. */
static void one_that_failed_is_not_asked_for_after_a_restart(void **)
{
    struct nodes all;
    struct node n;
    const struct digest *revision = &all.start.revision;
    const int memory_fd = kit_memory(KIT_MIB);
    kit_noise(memory_fd, 0, KIT_MIB, 3);
    nodes_open(&all);
    node_open(&all, &n, "n1", 1);
    node_make(&n, memory_fd);
    snapshots_failed(n.snapshots, revision, "it is wrong");
    assert_false(snapshots_missing(n.snapshots, revision));
    node_restart(&n, 1);
    node_expect(&n, -1, "it is wrong");
    assert_false(snapshots_missing(n.snapshots, revision));
    assert_true(snapshots_wanted(n.snapshots, revision));
    node_close(&n);
    nodes_close(&all);
    (void)close(memory_fd);
}

/* Without a cluster key nobody could open what others have. */
static void a_node_with_its_own_secret_asks_nobody(void **state)
{
    struct fetching *t = *state;
    struct node alone;
    node_open(&t->all, &alone, "alone", 0);
    assert_true(file_is(&t->all.folder, "alone/snapshots.key"));
    struct snapshot_fetcher *fetcher = fetcher_open(t, &alone);
    snapshot_fetcher_consider(fetcher, &t->all.start);
    assert_false(snapshot_fetcher_expects(fetcher, &t->all.start.revision));
    fetcher_close(t, fetcher);
    node_close(&alone);
}

/* Closing asks no further source, calls nobody, and leaves no chunk. */
static void it_ends_in_the_middle(void **state)
{
    struct fetching *t = *state;
    take_begin(t, FREEZES, ANSWERS);
    NODES_UNTIL(&t->all, t->from[0].frozen);
    fetcher_close(t, t->fetcher);
    t->fetcher = fetcher_open(t, &t->to.node);
    assert_int_equal(t->from[1].visits, 0);
    assert_int_equal(t->missed, 0);
    assert_int_equal(pack_of(&t->to), -1);
}

int main(void)
{
#define FETCHER_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        FETCHER_TEST(the_next_start_restores),
        FETCHER_TEST(runs_travel_at_once_and_are_stored_in_order),
        FETCHER_TEST(a_source_that_goes_away_leads_to_the_next),
        FETCHER_TEST(a_source_that_freezes_leads_to_the_next),
        FETCHER_TEST(wrong_bytes_lead_to_the_next),
        FETCHER_TEST(a_source_without_lanes_leads_to_the_next),
        FETCHER_TEST(a_source_under_another_name_is_not_asked),
        FETCHER_TEST(a_fetch_goes_on_while_it_makes_progress),
        FETCHER_TEST(without_a_source_one_is_made_here),
        FETCHER_TEST(a_manifest_is_bounded),
        FETCHER_TEST(what_was_missed_can_come_later),
        FETCHER_TEST(a_second_snapshot_waits_for_the_first),
        cmocka_unit_test(one_that_failed_is_not_asked_for_after_a_restart),
        FETCHER_TEST(a_node_with_its_own_secret_asks_nobody),
        FETCHER_TEST(it_ends_in_the_middle),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
