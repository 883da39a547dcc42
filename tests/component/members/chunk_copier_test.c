/* A follower obeys the leader's queries with `pulls`. The leader, s1, is the net fixture's server,
 * and the follower has only a hub, a store and a copier. */
#include "common/log.h"
#include "common/net/lane.h"
#include "scheduler/server/deploy/chunk_copier.h"
#include "scheduler/server/deploy/pull_queries.h"
#include "tests/component/net/net_fixture.h"
#include "tests/unit/config/folder.h"

enum { COUNT = 200, BYTES = 100, REQUEST = 5, NONE = COUNT };

static struct fixture {
    struct net_fixture net;
    struct folder folder;
    struct server server;
    struct session leader;
    char chunks[COUNT][BYTES];
    struct digest digests[COUNT];
    size_t absent, damaged; /* the chunks that the leader treats so */
    atomic_uint requests, lanes;
    uint64_t request_us; /* The follower's clock advances so much with each request. */
    atomic_bool admits_nobody, is_silent;
    bool answered, stopped;
    struct digest missing[COUNT];
    size_t missing_count;
    struct errmsg refusal;
} f;

/* The linker puts these in the place of the server's functions. */
bool test_decide(struct server *s) __asm__("__wrap_chunk_encryption_decide");
void test_send(struct server *s, struct session *to,
               const struct message *m) __asm__("__wrap_session_send");
struct core_time test_now(const struct server *s) __asm__("__wrap_server_now");

struct core_time test_now(const struct server *)
{
    return (struct core_time){.mono_us = f.requests * f.request_us};
}

bool test_decide(struct server *)
{
    return true;
}

void test_send(struct server *, struct session *to, const struct message *m)
{
    assert_ptr_equal(to, &f.leader);
    assert_int_equal(m->request, REQUEST);
    assert_true(m->chunk_missing.pulled);
    f.answered = true;
    f.missing_count = m->chunk_missing.digests.size / DIGEST_BYTES;
    memcpy(f.missing, m->chunk_missing.digests.data, m->chunk_missing.digests.size);
    (void)snprintf(f.refusal.text, sizeof f.refusal.text, "%s", m->chunk_missing.refusal);
}

static bool admits(void *, const struct identity *)
{
    return !f.admits_nobody;
}

static struct status request_serve(struct lane *l)
{
    struct lane_request request;
    TRY(lane_request_read(l, &request, nullptr, nullptr));
    size_t n = 0;
    while (digest_compare(&f.digests[n], &request.chunk) != 0) {
        n++;
    }
    f.requests++;
    if (f.is_silent) {
        return status_ok();
    }
    if (n == f.absent) {
        return lane_answer_write(l, STATUS_NOT_FOUND, LANE_WAIT_NONE, bytes_of(nullptr, 0),
                                 nullptr);
    }
    const struct bytes chunk = bytes_of(f.chunks[n], BYTES - (n == f.damaged));
    return lane_answer_write(l, STATUS_OK, LANE_WAIT_NONE, chunk, nullptr);
}

static void serve(void *, struct lane *l)
{
    struct status s = status_ok();
    f.lanes++;
    while (status_is_ok(s)) {
        s = request_serve(l);
    }
}

static void store_open(uint64_t chunks_max)
{
    char path[PATH_BYTES];
    chunk_store_close(f.server.chunks);
    assert_true(status_is_ok(chunk_store_open(
        &f.server.chunks, folder_path(&f.folder, "chunks", path), chunks_max * BYTES, nullptr)));
}

static int setup(void **)
{
    f = (struct fixture){
        .absent = NONE,
        .damaged = NONE,
        .leader = {.handle = 1, .hello = true, .who = {.role = ROLE_SCHEDULER, .name = {"s1"}}}};
    for (size_t n = 0; n < COUNT; n++) {
        const struct bytes chunk = bytes_of(f.chunks[n], BYTES);
        (void)snprintf(f.chunks[n], BYTES, "%zu", n);
        assert_true(status_is_ok(digest_of(&chunk, 1, &f.digests[n])));
    }
    net_fixture_open(&f.net, nullptr);
    link_hub_serve_lanes(f.net.server.hub, &(struct lane_service){nullptr, admits, serve});
    end_open(&f.net, &f.net.client, &f.net.ca, &f.net.client_certificate, nullptr);
    f.server.loop = &f.net.loop;
    f.server.hub = f.net.client.hub;
    HASH_ADD(hh, f.server.sessions, handle, sizeof f.leader.handle, &f.leader);
    struct outbound *o = f.server.outbound;
    *o = (struct outbound){
        .used = true, .member_id = member_id_of("s1"), .sessions = {&f.leader, &f.leader}};
    (void)snprintf(o->address, sizeof o->address, "%s", f.net.address);
    folder_open(&f.folder);
    store_open(COUNT);
    assert_true(status_is_ok(chunk_copier_open(&f.server, nullptr)));
    return 0;
}

static void on_stopped(struct server *)
{
    f.stopped = true;
}

static void session_end(void)
{
    HASH_CLEAR(hh, f.server.sessions);
    f.server.outbound[0].sessions[1] = nullptr;
}

static int teardown(void **)
{
    f.server.closing = true;
    session_end();
    chunk_copier_stop(&f.server, on_stopped);
    RUN_UNTIL(&f.net, f.stopped);
    chunk_copier_close(&f.server);
    net_fixture_close(&f.net);
    chunk_store_close(f.server.chunks);
    folder_close(&f.folder);
    return 0;
}

static bool take(uint64_t request)
{
    return pull_queries_take(&f.server, &f.leader, request, bytes_of(f.digests, sizeof f.digests));
}

static void ask(void)
{
    f.answered = false;
    assert_true(take(REQUEST));
    RUN_UNTIL(&f.net, f.answered);
    assert_int_equal(chunk_store_bytes(f.server.chunks), (COUNT - f.missing_count) * BYTES);
}

static void announced_chunks_are_not_copied_again(void **)
{
    assert_true(take(0));
    RUN_UNTIL(&f.net, chunk_copier_load(&f.server, CHUNK_COPY_AHEAD) == 0);
    assert_false(f.answered);
    ask();
    assert_int_equal(f.missing_count, 0);
    assert_int_equal(f.requests, COUNT);
}

static void quick_runs_add_lanes(void **)
{
    ask();
    assert_true(f.lanes > 1);
}

static void a_slow_network_gets_one_lane(void **)
{
    f.request_us = 100 * 1000;
    ask();
    assert_int_equal(f.missing_count, 0);
    assert_int_equal(f.lanes, 1);
}

static void absent_and_damaged_chunks_stay_missing(void **)
{
    f.absent = 3;
    f.damaged = COUNT - 1;
    ask();
    assert_int_equal(f.missing_count, 2);
    assert_memory_equal(&f.missing[0], &f.digests[f.absent], DIGEST_BYTES);
    assert_memory_equal(&f.missing[1], &f.digests[f.damaged], DIGEST_BYTES);
    assert_string_equal(f.refusal.text, "");
}

static void a_full_store_gives_its_reason(void **)
{
    store_open(10);
    ask();
    assert_int_equal(f.missing_count, COUNT - 10);
    assert_string_not_equal(f.refusal.text, "");
}

static void messages_take_over_after_a_refused_lane(void **)
{
    f.admits_nobody = true;
    ask();
    assert_int_equal(f.missing_count, COUNT);
    assert_false(take(REQUEST));
}

static void a_copy_from_a_silent_leader_ends_with_the_session(void **)
{
    f.is_silent = true;
    assert_true(take(REQUEST));
    RUN_UNTIL(&f.net, f.requests > 0);
    session_end();
    chunk_copier_tick(&f.server);
    RUN_UNTIL(&f.net, chunk_copier_load(&f.server, CHUNK_COPY_DEPLOY) == 0);
    assert_false(f.answered);
    /* A timeout would have begun a pause. */
    f.server.outbound[0].sessions[1] = &f.leader;
    assert_true(chunk_copier_reaches(&f.server, f.server.outbound));
}

static void waiting_chunks_are_bounded(void **)
{
    f.is_silent = true;
    for (size_t n = 0; n < PULL_QUERIES_CHUNKS_MAX / COUNT; n++) {
        assert_true(take(0));
    }
    assert_false(take(0));
    assert_true(take(REQUEST));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    const struct CMUnitTest tests[] = {
        TEST(announced_chunks_are_not_copied_again),
        TEST(quick_runs_add_lanes),
        TEST(a_slow_network_gets_one_lane),
        TEST(absent_and_damaged_chunks_stay_missing),
        TEST(a_full_store_gives_its_reason),
        TEST(messages_take_over_after_a_refused_lane),
        TEST(a_copy_from_a_silent_leader_ends_with_the_session),
        TEST(waiting_chunks_are_bounded),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
