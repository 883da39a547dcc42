/* Agents that get images from each other over TLS. An image here is noise: what cannot be mounted
 * can still be fetched, checked and given. */
#include "agent/artifact/image_file.h"
#include "agent/artifact/image_pull.h"
#include "agent/artifact/image_store.h"
#include "agent/exchange/snapshot_exchange.h"
#include "common/mem.h"
#include "common/net/link.h"
#include "common/store/chunks.h"
#include "tests/component/snapshot/nodes.h"
#include "tests/lib/test_pki.h"

#include <arpa/inet.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

enum { CHUNKS = 40, IMAGE_BYTES = (CHUNKS - 1) * IMAGE_CHUNK_BYTES + 1000, QUESTIONS_MAX = 256 };

struct question {
    uint64_t ticket;
    struct digest digest;
};

struct agent {
    struct images *all;
    struct node node;
    struct test_certificate certificate;
    struct image_store *store;
    struct snapshot_exchange *exchange;
    struct link_hub *hub; /* dials lanes */
    const char *revoked;  /* a name; NULL: none */
    /* Asked of a scheduler, and not answered. */
    struct question questions[QUESTIONS_MAX];
    uint32_t count;
    unsigned chunks_by_schedulers;
    unsigned chunks_max; /* that the schedulers give for now */
    struct image_wait wait;
    bool done;
    unsigned closed;
};

struct images {
    struct nodes nodes;
    struct test_ca ca;
    struct agent n1, n2; /* n1 has the image */
    struct pair source;
    uint8_t *image;
    struct digest id, list, chunks[CHUNKS];
    struct image_wanted wanted;
    uv_idle_t schedulers;
};

static bool revoked(void *data, const struct identity *peer)
{
    const struct agent *a = data;
    return a->revoked != nullptr && strcmp(peer->name.text, a->revoked) == 0;
}

static void missed(void *, const struct start *)
{
    fail();
}

static struct bytes chunk_n(const struct images *e, uint32_t i)
{
    size_t size = i == CHUNKS - 1 ? IMAGE_BYTES % IMAGE_CHUNK_BYTES : IMAGE_CHUNK_BYTES;
    return bytes_of(e->image + (size_t)i * IMAGE_CHUNK_BYTES, size);
}

/* ---- Schedulers, which answer in the next turn ---- */

static struct status ask(void *data, const struct digest *digest, uint64_t ticket, uint32_t)
{
    struct agent *a = data;
    assert_true(a->count < QUESTIONS_MAX);
    a->questions[a->count++] = (struct question){ticket, *digest};
    return status_ok();
}

static void answer_all(struct agent *a)
{
    const struct images *e = a->all;
    struct question questions[QUESTIONS_MAX];
    uint32_t count = a->count;
    memcpy(questions, a->questions, sizeof questions);
    a->count = 0;
    for (uint32_t k = 0; k < count; k++) {
        struct bytes data = bytes_of((const uint8_t *)e->chunks, sizeof e->chunks);
        if (digest_compare(&questions[k].digest, &e->list) != 0) {
            uint32_t i = 0;
            while (digest_compare(&questions[k].digest, &e->chunks[i]) != 0) {
                i++;
            }
            if (i >= a->chunks_max) {
                a->questions[a->count++] = questions[k];
                continue;
            }
            data = chunk_n(e, i);
            a->chunks_by_schedulers++;
        }
        image_store_chunk(a->store, questions[k].ticket, status_ok(), data, "");
    }
}

static void on_idle(uv_idle_t *idle)
{
    struct images *e = idle->data;
    answer_all(&e->n1);
    answer_all(&e->n2);
}

/* ---- Agents ---- */

static void senders(void *data, struct image_senders *out)
{
    const struct agent *a = data;
    out->lanes = link_hub_lanes(a->hub);
}

static bool allow(void *data, const struct identity *peer)
{
    return !revoked(data, peer);
}

/* The hub only dials lanes. */
static void on_link_open(void *, struct link *)
{
    fail();
}

static void on_link_message(void *data, struct link *l, struct bytes)
{
    on_link_open(data, l);
}

static void on_link_close(void *data, struct link *l, struct status, const char *)
{
    on_link_open(data, l);
}

static void agent_up(struct images *e, struct agent *a, const char *name)
{
    char uri[64];
    struct errmsg msg = {""};
    *a = (struct agent){.all = e, .chunks_max = CHUNKS};
    (void)snprintf(uri, sizeof uri, "skep://test/agent/%s", name);
    node_open(&e->nodes, &a->node, name, 1);
    test_certificate_for(&a->certificate, &e->ca, uri);
    const struct tls_identity own = test_identity(&e->ca, &a->certificate);
    const struct image_env images = {a, ask, senders};
    assert_true(status_is_ok(image_store_open(&a->store, &e->nodes.loop, a->node.data,
                                              (uint64_t)64 * KIT_MIB, &images, &msg)));
    const struct snapshot_exchange_config config = {.loop = &e->nodes.loop,
                                                    .snapshots = a->node.snapshots,
                                                    .images = a->store,
                                                    .own = &own,
                                                    .listen = "127.0.0.1:0",
                                                    .env = {a, revoked, missed}};
    assert_true(status_is_ok(snapshot_exchange_open(&a->exchange, &config, &msg)));
    const struct link_events events = {.data = a,
                                       .on_open = on_link_open,
                                       .on_message = on_link_message,
                                       .on_close = on_link_close,
                                       .allow = allow};
    assert_true(status_is_ok(link_hub_open(&a->hub, &e->nodes.loop, &own, nullptr, &events, &msg)));
}

static void on_done(void *data, struct status s, const char *)
{
    struct agent *a = data;
    (void)s; /* It cannot be mounted. */
    a->done = true;
}

static void get_begin(struct agent *a, const struct pair *source)
{
    struct images *e = a->all;
    struct image_wanted wanted = e->wanted;
    struct errmsg msg = {""};
    bool here;
    wanted.source = source;
    a->wait = (struct image_wait){.done = on_done, .data = a};
    a->done = false;
    assert_true(status_is_ok(image_store_get(a->store, &wanted, &a->wait, &here, &msg)));
    assert_false(here);
}

static void get_finish(struct agent *a)
{
    struct images *e = a->all;
    NODES_UNTIL(&e->nodes, a->done);
    struct buffer chunk = {};
    for (uint32_t i = 0; i < CHUNKS; i++) {
        const struct bytes right = chunk_n(e, i);
        assert_true(
            status_is_ok(image_file_read(image_store_folder(a->store), &e->id,
                                         (uint64_t)i * IMAGE_CHUNK_BYTES, right.size, &chunk)));
        assert_int_equal(chunk.size, right.size);
        assert_memory_equal(chunk.data, right.data, right.size);
    }
    buffer_close(&chunk);
}

static void get(struct agent *a, const struct pair *source)
{
    get_begin(a, source);
    get_finish(a);
}

static int setup_empty(void **state)
{
    static struct images e;
    e = (struct images){.image = mem_must(mem_zalloc(1, IMAGE_BYTES))};
    nodes_open(&e.nodes);
    test_ca_open(&e.ca, "the CA of a test");
    uint32_t x = 1;
    for (size_t i = 0; i < IMAGE_BYTES; i++) {
        x = x * 1664525 + 1013904223;
        e.image[i] = (uint8_t)(x >> 24);
    }
    const struct bytes all = bytes_of(e.image, IMAGE_BYTES);
    assert_true(status_is_ok(digest_of(&all, 1, &e.id)));
    for (uint32_t i = 0; i < CHUNKS; i++) {
        const struct bytes part = chunk_n(&e, i);
        assert_true(status_is_ok(digest_of(&part, 1, &e.chunks[i])));
    }
    const struct bytes list = bytes_of((const uint8_t *)e.chunks, sizeof e.chunks);
    assert_true(status_is_ok(digest_of(&list, 1, &e.list)));
    e.wanted = (struct image_wanted){
        .digest = e.id, .lists = {IMAGE_BYTES, 0, bytes_of(e.list.v, sizeof e.list.v)}};
    agent_up(&e, &e.n1, "n1");
    agent_up(&e, &e.n2, "n2");
    assert_int_equal(uv_idle_init(&e.nodes.loop, &e.schedulers), 0);
    e.schedulers.data = &e;
    assert_int_equal(uv_idle_start(&e.schedulers, on_idle), 0);
    e.source = (struct pair){.key = "n1", .value = snapshot_exchange_address(e.n1.exchange)};
    *state = &e;
    return 0;
}

static int setup(void **state)
{
    (void)setup_empty(state);
    struct images *e = *state;
    get(&e->n1, nullptr);
    assert_int_equal(e->n1.chunks_by_schedulers, CHUNKS);
    return 0;
}

/* n1 fetches the image and has its first half, which n2 has taken from there. */
static int setup_halfway(void **state)
{
    (void)setup_empty(state);
    struct images *e = *state;
    e->n1.chunks_max = CHUNKS / 2;
    get_begin(&e->n1, nullptr);
    get_begin(&e->n2, &e->source);
    const uint64_t half = (uint64_t)CHUNKS / 2 * IMAGE_CHUNK_BYTES;
    NODES_UNTIL(&e->nodes, image_store_progress(e->n2.store, &e->id).done_bytes == half);
    assert_string_equal(image_store_progress(e->n2.store, &e->id).source, "n1");
    assert_string_equal(image_store_progress(e->n1.store, &e->id).source, "");
    return 0;
}

static void on_closed(void *data)
{
    struct agent *a = data;
    a->closed++;
}

static void agent_down(struct agent *a)
{
    a->chunks_max = 0;
    link_hub_close(a->hub, on_closed, a);
    snapshot_exchange_close(a->exchange, on_closed, a);
    NODES_UNTIL(&a->all->nodes, a->closed == 2);
    image_store_close(a->store);
    a->count = 0;
    node_close(&a->node);
    test_certificate_close(&a->certificate);
}

static int teardown(void **state)
{
    struct images *e = *state;
    agent_down(&e->n1);
    agent_down(&e->n2);
    uv_close((uv_handle_t *)&e->schedulers, nullptr);
    test_ca_close(&e->ca);
    nodes_close(&e->nodes);
    mem_free(e->image);
    return 0;
}

static void an_image_comes_from_another_agent(void **state)
{
    struct images *e = *state;
    get(&e->n2, &e->source);
    assert_int_equal(e->n2.chunks_by_schedulers, 0);
}

static void what_nobody_gives_comes_from_schedulers(void **state)
{
    struct images *e = *state;
    const struct pair nowhere = {.key = "n3", .value = "127.0.0.1:1"};
    get(&e->n2, &nowhere);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS);
}

/* It takes connections and says nothing. */
static void a_mute_agent_is_not_waited_for(void **state)
{
    struct images *e = *state;
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof a;
    char address[32];
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (const struct sockaddr *)&a, sizeof a), 0);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &size), 0);
    (void)snprintf(address, sizeof address, "127.0.0.1:%d", ntohs(a.sin_port));
    const struct pair mute = {.key = "n1", .value = address};
    get(&e->n2, &mute);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS);
    (void)close(fd);
}

static void an_agent_under_another_name_is_not_asked(void **state)
{
    struct images *e = *state;
    const struct pair other = {.key = "n3", .value = e->source.value};
    get(&e->n2, &other);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS);
}

static void an_agent_without_the_image_says_so(void **state)
{
    struct images *e = *state;
    get(&e->n2, &e->source);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS);
}

static void a_revoked_agent_gets_no_image(void **state)
{
    struct images *e = *state;
    e->n1.revoked = "n2";
    get(&e->n2, &e->source);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS);
}

/* One chunk is wrong: its agent is asked for nothing more, and the image is right. */
static void a_wrong_chunk_ends_the_trust(void **state)
{
    struct images *e = *state;
    char hex[DIGEST_STRING_BYTES], path[PATH_BYTES + 96];
    digest_format(&e->id, hex);
    (void)snprintf(path, sizeof path, "%s/images/%s.erofs", e->n1.node.data, hex);
    FILE *f = fopen(path, "r+e");
    assert_non_null(f);
    assert_int_equal(fseek(f, 3L * IMAGE_CHUNK_BYTES, SEEK_SET), 0);
    assert_int_equal(fputc(e->image[3 * IMAGE_CHUNK_BYTES] ^ 1, f),
                     e->image[3 * IMAGE_CHUNK_BYTES] ^ 1);
    assert_int_equal(fclose(f), 0);
    get(&e->n2, &e->source);
    assert_in_range(e->n2.chunks_by_schedulers, 1, CHUNKS);
}

static void a_fetching_agent_relays_each_chunk(void **state)
{
    struct images *e = *state;
    e->n1.chunks_max = CHUNKS;
    get_finish(&e->n2);
    assert_int_equal(e->n2.chunks_by_schedulers, 0);
}

static void a_source_closes_the_lanes_of_a_revoked_agent(void **state)
{
    struct images *e = *state;
    e->n1.revoked = "n2";
    get_finish(&e->n2);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS / 2);
}

static void an_agent_leaves_a_revoked_source(void **state)
{
    struct images *e = *state;
    e->n2.revoked = "n1";
    get_finish(&e->n2);
    assert_int_equal(e->n2.chunks_by_schedulers, CHUNKS / 2);
}

/* The teardown closes both agents while their lanes wait. */
static void agents_close_in_the_middle_of_a_fetch(void **state)
{
    const struct images *e = *state;
    assert_false(e->n1.done || e->n2.done);
}

/* ---- A scheduler that serves only its first lane ---- */

enum { BUSY_RUNS = 8, BUSY_CHUNKS = BUSY_RUNS * IMAGE_PULL_RUN_CHUNKS, BUSY_CHUNK_BYTES = 4096 };

struct busy {
    const uint8_t *image;
    struct image_part part;
    struct image_pull pull;
    struct status pulled;
    atomic_uint lanes;
    atomic_bool is_done;
};

static bool busy_admits(void *, const struct identity *peer)
{
    return peer->role == ROLE_AGENT;
}

static struct status busy_answer(const struct busy *b, struct lane *l)
{
    struct lane_request request;
    struct buffer unused = {};
    TRY(lane_request_read(l, &request, &unused, nullptr));
    return lane_answer_write(l, STATUS_OK, LANE_WAIT_NONE,
                             bytes_of(b->image + request.offset, request.size), nullptr);
}

/* The first lane begins once the pull knows that the second lane has failed. */
static void busy_serve(void *data, struct lane *l)
{
    struct busy *b = data;
    if (b->lanes++ > 0) {
        return;
    }
    while (!b->pull.has_left_scheduler[0]) {
        (void)poll(nullptr, 0, 1);
    }
    struct status s = status_ok();
    while (status_is_ok(s)) {
        s = busy_answer(b, l);
    }
}

static void busy_pull(void *data)
{
    struct busy *b = data;
    struct errmsg msg = {""};
    b->pulled = image_pull_run(&b->pull, &msg);
    b->is_done = true;
}

static void busy_part_prepare(struct busy *b, const struct images *e)
{
    struct image_chunk *chunks = mem_must(mem_zalloc(BUSY_CHUNKS, sizeof *chunks));
    for (uint64_t i = 0; i < BUSY_CHUNKS; i++) {
        chunks[i] = (struct image_chunk){.offset = i * BUSY_CHUNK_BYTES, .size = BUSY_CHUNK_BYTES};
        const struct bytes data = bytes_of(b->image + chunks[i].offset, BUSY_CHUNK_BYTES);
        assert_true(status_is_ok(digest_of(&data, 1, &chunks[i].digest)));
    }
    image_part_init(&b->part, image_store_folder(e->n2.store), nullptr, &e->id);
    b->part.map =
        (struct image_map){(uint64_t)BUSY_CHUNKS * BUSY_CHUNK_BYTES, true, chunks, BUSY_CHUNKS};
    assert_true(status_is_ok(image_part_prepare(&b->part, nullptr)));
}

static void a_failed_lane_leaves_the_further_runs_to_an_open_lane(void **state)
{
    struct images *e = *state;
    struct busy b = {.image = e->image};
    struct agent s1 = {};
    test_certificate_for(&s1.certificate, &e->ca, "skep://test/scheduler/s1");
    const struct tls_identity own = test_identity(&e->ca, &s1.certificate);
    const struct link_events events = {
        .on_open = on_link_open, .on_message = on_link_message, .on_close = on_link_close};
    uint16_t port = 0;
    assert_true(
        status_is_ok(link_hub_open(&s1.hub, &e->nodes.loop, &own, nullptr, &events, nullptr)));
    link_hub_serve_lanes(s1.hub, &(struct lane_service){&b, busy_admits, busy_serve});
    assert_true(status_is_ok(link_hub_listen(s1.hub, "127.0.0.1:0", &port, nullptr)));
    struct image_senders from = {.lanes = link_hub_lanes(e->n2.hub),
                                 .schedulers = {{.name = {"s1"}}},
                                 .schedulers_count = 1};
    (void)snprintf(from.schedulers[0].address, sizeof from.schedulers[0].address, "127.0.0.1:%u",
                   port);
    busy_part_prepare(&b, e);
    image_pull_init(&b.pull, &b.part, &from, 2);

    uv_thread_t thread;
    assert_int_equal(uv_thread_create(&thread, busy_pull, &b), 0);
    NODES_UNTIL(&e->nodes, b.is_done);
    assert_int_equal(uv_thread_join(&thread), 0);
    assert_int_equal(b.pulled.code, STATUS_OK);
    assert_int_equal(b.part.bytes, (BUSY_CHUNKS - IMAGE_PULL_RUN_CHUNKS) * BUSY_CHUNK_BYTES);

    link_hub_close(s1.hub, on_closed, &s1);
    NODES_UNTIL(&e->nodes, s1.closed == 1);
    image_pull_close(&b.pull);
    image_part_close(&b.part);
    test_certificate_close(&s1.certificate);
}

int main(void)
{
#define IMAGE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
#define HALFWAY_TEST(name) cmocka_unit_test_setup_teardown(name, setup_halfway, teardown)
    const struct CMUnitTest tests[] = {
        IMAGE_TEST(an_image_comes_from_another_agent),
        IMAGE_TEST(what_nobody_gives_comes_from_schedulers),
        IMAGE_TEST(a_mute_agent_is_not_waited_for),
        IMAGE_TEST(an_agent_under_another_name_is_not_asked),
        cmocka_unit_test_setup_teardown(an_agent_without_the_image_says_so, setup_empty, teardown),
        IMAGE_TEST(a_revoked_agent_gets_no_image),
        IMAGE_TEST(a_wrong_chunk_ends_the_trust),
        HALFWAY_TEST(a_fetching_agent_relays_each_chunk),
        HALFWAY_TEST(a_source_closes_the_lanes_of_a_revoked_agent),
        HALFWAY_TEST(an_agent_leaves_a_revoked_source),
        HALFWAY_TEST(agents_close_in_the_middle_of_a_fetch),
        cmocka_unit_test_setup_teardown(a_failed_lane_leaves_the_further_runs_to_an_open_lane,
                                        setup_empty, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
