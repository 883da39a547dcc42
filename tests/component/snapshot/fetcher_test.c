/* How a node gets a snapshot that others have, whatever the others do. The test is the network: it
 * answers out of the store of the node that was dialled. */
#include "agent/exchange/snapshot_fetcher.h"
#include "agent/snapshot/store/fetch.h"
#include "tests/component/snapshot/nodes.h"

/* More chunks than fit into one answer; the state is one more. */
enum { MEMORY_MIB = 6, CHUNKS = 4 * MEMORY_MIB + 1 };

/* What a source does with a question. */
enum conduct { ANSWERS, IS_NOT_THERE, GOES_AWAY, SENDS_NOISE, SENDS_TOO_FEW, LACKS_IT };

struct fetching {
    struct nodes all;
    struct node from[2], to;
    enum conduct conducts[2];
    struct snapshot_fetcher *fetcher;
    struct pair sources[2];
    int memory_fd;
    int source; /* that is dialled; -1: none */
    unsigned dials, questions, chunks, missed;
    bool connected, asked;
    struct snapshot_get question;
    bool closed;
};

static struct status dial(void *data, const char *node, const char *address, struct errmsg *msg)
{
    struct fetching *t = data;
    (void)msg;
    assert_int_equal(t->source, -1);
    assert_string_equal(address, node);
    t->source = node[1] - '1';
    t->dials++;
    t->questions = 0;
    t->connected = false;
    return status_ok();
}

static void hang_up(void *data)
{
    struct fetching *t = data;
    t->source = -1;
    t->asked = false;
}

static bool ask(void *data, const struct snapshot_get *question)
{
    struct fetching *t = data;
    assert_false(t->asked);
    t->asked = true;
    t->question = *question;
    t->questions++;
    t->chunks += question->count;
    return true;
}

static void missed(void *data, const struct start *s)
{
    struct fetching *t = data;
    assert_string_equal(s->spec->name, "f");
    t->missed++;
}

static int setup(void **state)
{
    static struct fetching t;
    t = (struct fetching){.source = -1};
    const struct snapshot_fetcher_env env = {&t, dial, hang_up, ask, missed};
    nodes_open(&t.all);
    node_open(&t.all, &t.from[0], "n1", 1);
    node_open(&t.all, &t.from[1], "n2", 1);
    node_open(&t.all, &t.to, "n3", 1);
    t.memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB);
    kit_noise(t.memory_fd, 0, MEMORY_MIB * KIT_MIB, 3);
    node_make(&t.from[0], t.memory_fd);
    node_make(&t.from[1], t.memory_fd);
    t.sources[0] = (struct pair){.key = "n1", .value = "n1"};
    t.sources[1] = (struct pair){.key = "n2", .value = "n2"};
    t.all.start.sources = t.sources;
    t.all.start.sources_count = 2;
    assert_true(status_is_ok(snapshot_fetcher_open(&t.fetcher, &t.all.loop, t.to.snapshots, &env)));
    *state = &t;
    return 0;
}

static void on_flag(void *data)
{
    bool *flag = data;
    *flag = true;
}

static int teardown(void **state)
{
    struct fetching *t = *state;
    snapshot_fetcher_close(t->fetcher, on_flag, &t->closed);
    NODES_UNTIL(&t->all, t->closed);
    node_close(&t->from[0]);
    node_close(&t->from[1]);
    node_close(&t->to);
    nodes_close(&t->all);
    (void)close(t->memory_fd);
    return 0;
}

static void answer(struct fetching *t, enum conduct conduct)
{
    const struct snapshot_get *q = &t->question;
    struct snapshot_store *store = snapshots_store(t->from[t->source].snapshots);
    struct snapshot_piece pieces[SNAPSHOT_FETCHER_CHUNKS];
    struct snapshot_data a = {.pieces = pieces, .pieces_count = q->count};
    struct buffer bytes = {0};
    uint32_t sizes[SNAPSHOT_FETCHER_CHUNKS];
    struct errmsg msg = {""};
    if (q->count == 0) {
        assert_true(status_is_ok(snapshot_store_manifest(store, &q->name, &bytes, &msg)));
        a.total = (uint32_t)bytes.size;
        a.pieces_count = 1;
        /* In two pieces, as a large one comes. */
        size_t end = q->first == 0 ? bytes.size / 2 : bytes.size;
        pieces[0].data = bytes_of(bytes.data + q->first, end - q->first);
    } else {
        assert_true(status_is_ok(
            snapshot_store_chunks(store, &q->name, q->first, q->count, &bytes, sizes, &msg)));
        for (uint32_t i = 0, at = 0; i < q->count; at += sizes[i++]) {
            pieces[i].data = bytes_of(bytes.data + at, sizes[i]);
        }
        bytes.data[bytes.size / 2] ^= conduct == SENDS_NOISE;
        a.pieces_count -= conduct == SENDS_TOO_FEW;
    }
    t->asked = false;
    snapshot_fetcher_answer(t->fetcher, &a);
    buffer_close(&bytes);
}

/* One turn of the network. A source goes wrong at its first chunks; who goes away has sent some. */
static void network_turn(struct fetching *t)
{
    if (t->source >= 0 && t->conducts[t->source] == IS_NOT_THERE) {
        snapshot_fetcher_lost(t->fetcher, "connection refused");
    } else if (t->source >= 0 && !t->connected) {
        t->connected = true;
        snapshot_fetcher_connected(t->fetcher);
    } else if (t->asked && t->conducts[t->source] == LACKS_IT) {
        t->asked = false;
        snapshot_fetcher_answer(t->fetcher, &(struct snapshot_data){.code = STATUS_NOT_FOUND});
    } else if (t->asked && t->conducts[t->source] == GOES_AWAY && t->questions == 4) {
        snapshot_fetcher_lost(t->fetcher, "connection reset");
    } else if (t->asked) {
        answer(t, t->conducts[t->source]);
    }
    (void)uv_run(&t->all.loop, UV_RUN_NOWAIT);
}

/* Until the snapshot is here, or is given up. */
static void take(struct fetching *t, enum conduct first, enum conduct second)
{
    t->conducts[0] = first;
    t->conducts[1] = second;
    snapshot_fetcher_consider(t->fetcher, &t->all.start);
    assert_true(snapshot_fetcher_expects(t->fetcher, &t->all.start.revision));
    node_expect(&t->to, -1, "it is being fetched from another node");
    nodes_deadline_start(&t->all);
    while (snapshot_fetcher_expects(t->fetcher, &t->all.start.revision)) {
        assert_false(t->all.late);
        network_turn(t);
    }
    (void)uv_timer_stop(&t->all.deadline);
}

static void the_next_start_restores(void **state)
{
    struct fetching *t = *state;
    take(t, ANSWERS, ANSWERS);
    assert_int_equal(t->dials, 1);
    assert_int_equal(t->chunks, CHUNKS);
    assert_int_equal(t->missed, 0);
    node_expect(&t->to, t->memory_fd, "");
    snapshot_fetcher_consider(t->fetcher, &t->all.start);
    assert_false(snapshot_fetcher_expects(t->fetcher, &t->all.start.revision));
}

/* The other one's snapshot has the same content, and only what had not come is asked for. */
static void a_source_that_goes_away_leads_to_the_next(void **state)
{
    struct fetching *t = *state;
    take(t, GOES_AWAY, ANSWERS);
    assert_int_equal(t->dials, 2);
    assert_int_equal(t->chunks, CHUNKS + CHUNKS - SNAPSHOT_FETCHER_CHUNKS);
    assert_int_equal(t->missed, 0);
    node_expect(&t->to, t->memory_fd, "");
}

/* The only source that is there gives one batch for each connection. */
static void a_fetch_goes_on_while_it_makes_progress(void **state)
{
    struct fetching *t = *state;
    take(t, GOES_AWAY, IS_NOT_THERE);
    assert_int_equal(t->dials, 3);
    assert_int_equal(t->missed, 0);
    node_expect(&t->to, t->memory_fd, "");
}

static void wrong_bytes_lead_to_the_next(void **state)
{
    struct fetching *t = *state;
    take(t, SENDS_NOISE, ANSWERS);
    assert_int_equal(t->dials, 2);
    node_expect(&t->to, t->memory_fd, "");
}

static void without_a_source_one_is_made_here(void **state)
{
    struct fetching *t = *state;
    take(t, SENDS_TOO_FEW, IS_NOT_THERE);
    assert_int_equal(t->dials, 2);
    assert_int_equal(t->missed, 1);
    node_expect(&t->to, -1, "it could not be fetched: connection refused");
    assert_true(snapshots_wanted(t->to.snapshots, &t->all.start.revision));
}

/* Sources are tried anew with the next start. */
static void what_was_missed_can_come_later(void **state)
{
    struct fetching *t = *state;
    take(t, LACKS_IT, LACKS_IT);
    assert_int_equal(t->missed, 1);
    node_expect(&t->to, -1, "it could not be fetched: not found");
    take(t, LACKS_IT, ANSWERS);
    node_expect(&t->to, t->memory_fd, "");
}

/* What others have may be the same. */
static void one_that_failed_is_not_asked_for_after_a_restart(void **state)
{
    struct fetching *t = *state;
    const struct digest *revision = &t->all.start.revision;
    snapshots_failed(t->from[0].snapshots, revision, "it is wrong");
    assert_false(snapshots_missing(t->from[0].snapshots, revision));
    node_restart(&t->from[0], 1);
    node_expect(&t->from[0], -1, "it is wrong");
    assert_false(snapshots_missing(t->from[0].snapshots, revision));
    assert_true(snapshots_wanted(t->from[0].snapshots, revision));
}

/* Without a cluster key nobody could open what others have. */
static void a_node_with_its_own_secret_asks_nobody(void **state)
{
    struct fetching *t = *state;
    const struct snapshot_fetcher_env env = {t, dial, hang_up, ask, missed};
    struct snapshot_fetcher *fetcher;
    struct node alone;
    bool closed = false;
    node_open(&t->all, &alone, "alone", 0);
    assert_true(file_is(&t->all.folder, "alone/snapshots.key"));
    assert_true(status_is_ok(snapshot_fetcher_open(&fetcher, &t->all.loop, alone.snapshots, &env)));
    snapshot_fetcher_consider(fetcher, &t->all.start);
    assert_false(snapshot_fetcher_expects(fetcher, &t->all.start.revision));
    snapshot_fetcher_close(fetcher, on_flag, &closed);
    NODES_UNTIL(&t->all, closed);
    node_close(&alone);
}

/* Closing does not wait for a source. */
static void it_ends_in_the_middle(void **state)
{
    struct fetching *t = *state;
    snapshot_fetcher_consider(t->fetcher, &t->all.start);
    while (t->chunks == 0) {
        network_turn(t);
    }
}

int main(void)
{
#define FETCHER_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        FETCHER_TEST(the_next_start_restores),
        FETCHER_TEST(a_source_that_goes_away_leads_to_the_next),
        FETCHER_TEST(a_fetch_goes_on_while_it_makes_progress),
        FETCHER_TEST(wrong_bytes_lead_to_the_next),
        FETCHER_TEST(without_a_source_one_is_made_here),
        FETCHER_TEST(what_was_missed_can_come_later),
        FETCHER_TEST(one_that_failed_is_not_asked_for_after_a_restart),
        FETCHER_TEST(a_node_with_its_own_secret_asks_nobody),
        FETCHER_TEST(it_ends_in_the_middle),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
