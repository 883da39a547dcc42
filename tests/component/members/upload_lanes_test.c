/* A user uploads on lanes to a real scheduler that leads. */
#include "common/log.h"
#include "common/net/lane_puts.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/deploy/upload_tickets.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

enum { BYTES = 1000, UPLOAD = 7, PEER = 1 };

static struct server_fixture f;

static struct {
    struct test_certificate certificate;
    struct lane_puts *puts;
    char address[32];
    unsigned added, stored, failed;
} user;

static const struct identity user_identity = {.role = ROLE_USER, .name = {"u"}};

static void on_put(void *, const struct lane_put_tag *tag, bool stored)
{
    assert_int_equal(tag->peer, PEER);
    user.stored += stored;
    user.failed += !stored;
}

static int setup(void **)
{
    f = (struct server_fixture){};
    user = (__typeof__(user)){.puts = nullptr};
    server_fixture_open(&f,
                        "raft: {ballast: 0B, free_min: 0B}\n"
                        "peers:\n  - {id: s2, address: \"127.0.0.1:7402\"}\n",
                        nullptr);
    test_certificate_for(&user.certificate, &f.net.ca, "skep://test/user/u");
    end_open(&f.net, &f.net.client, &f.net.ca, &user.certificate, nullptr);
    server_fixture_connect(&f, &f.net.client, "");
    server_fixture_deploy(&f);
    (void)snprintf(user.address, sizeof user.address, "127.0.0.1:%u", server_port(f.server));
    user.puts = lane_puts_open(&f.net.loop, f.net.client.hub, on_put, nullptr);
    return user.puts == nullptr;
}

static int teardown(void **)
{
    lane_puts_close(user.puts);
    test_certificate_close(&user.certificate);
    return server_fixture_close(&f);
}

static struct digest query(struct chunk_query q)
{
    struct message m = {.type = MESSAGE_CHUNK_QUERY, .chunk_query = q};
    struct message answer;
    m.chunk_query.upload = UPLOAD;
    server_fixture_ask(&f, &m, MESSAGE_CHUNK_MISSING, &answer);
    return answer.chunk_missing.ticket;
}

static struct digest reserve(uint64_t chunks)
{
    const struct digest ticket = query((struct chunk_query){.reserve_bytes = chunks * BYTES});
    assert_false(digest_is_zero(&ticket));
    return ticket;
}

/* The chunk is valid until the next call. */
static struct lane_put put_of(const struct digest *ticket, unsigned n)
{
    static uint8_t data[BYTES];
    pattern_fill(data, sizeof data, 0);
    (void)snprintf((char *)data, sizeof data, "%u", n);
    struct lane_put put = {.address = user.address,
                           .ticket = *ticket,
                           .chunk = bytes_of(data, sizeof data),
                           .tag.peer = PEER};
    assert_true(status_is_ok(digest_of(&put.chunk, 1, &put.digest)));
    return put;
}

static void add(struct lane_put put)
{
    assert_true(lane_puts_add(user.puts, &put));
    user.added++;
}

static void all_finish(void)
{
    RUN_UNTIL(&f.net, user.stored + user.failed == user.added);
}

/* Whether the answer and the store both say so. */
static bool is_stored(struct lane_put put)
{
    const unsigned before = user.stored;
    add(put);
    all_finish();
    assert_int_equal(user.stored - before, chunk_store_has(f.server->chunks, &put.digest));
    return user.stored > before;
}

static void chunks_arrive_without_messages_and_use_up_the_reservation(void **)
{
    enum { COUNT = 100 };
    const uint64_t stored_bytes = chunk_store_bytes(f.server->chunks);
    const uint64_t message_bytes = f.server->chunk_space.message_bytes;
    const struct digest ticket = reserve(COUNT + 1);
    for (unsigned n = 0; n < COUNT; n++) {
        add(put_of(&ticket, n));
    }
    all_finish();
    assert_int_equal(user.stored, COUNT);
    assert_int_equal(chunk_store_bytes(f.server->chunks), stored_bytes + COUNT * BYTES);
    assert_int_equal(f.server->chunk_space.message_bytes, message_bytes);
    RUN_UNTIL(&f.net, f.server->chunk_space.reserved_bytes == BYTES);
    assert_true(is_stored(put_of(&ticket, COUNT)));
    assert_false(is_stored(put_of(&ticket, COUNT + 1)));
}

static void an_upload_without_a_reservation_gets_no_ticket(void **)
{
    const struct digest none = query((struct chunk_query){});
    assert_true(digest_is_zero(&none));
    assert_false(is_stored(put_of(&(struct digest){{1}}, 0)));
}

static void another_number_is_no_ticket(void **)
{
    const struct digest ticket = reserve(2);
    struct digest other = ticket;
    other.v[DIGEST_BYTES - 1] ^= 1;
    assert_false(is_stored(put_of(&other, 0)));
    assert_true(is_stored(put_of(&ticket, 0)));
}

static void a_ticket_serves_only_its_holder(void **)
{
    const struct digest ticket = reserve(2);
    const struct identity others[] = {{.role = ROLE_USER, .name = {"v"}},
                                      {.role = ROLE_AGENT, .name = {"u"}}};
    struct upload_tickets *all = f.server->upload_tickets;
    for (size_t i = 0; i < 2; i++) {
        assert_false(upload_tickets_held_by(all, &others[i]));
        assert_int_equal(upload_tickets_charge(all, &others[i], &ticket, 1, nullptr).code,
                         STATUS_DENIED);
    }
    assert_int_equal(upload_tickets_charge(all, &user_identity, &ticket, 1, nullptr).code,
                     STATUS_OK);
}

static void bytes_with_another_digest_are_not_stored(void **)
{
    const struct digest ticket = reserve(2);
    struct lane_put put = put_of(&ticket, 0);
    put.digest.v[0] ^= 1;
    assert_false(is_stored(put));
    assert_false(lane_puts_add(user.puts, &put));
}

static void the_end_of_an_upload_ends_its_ticket_and_frees_its_chunks(void **)
{
    const struct digest ticket = reserve(2);
    const struct lane_put first = put_of(&ticket, 0);
    assert_true(is_stored(first));
    (void)query((struct chunk_query){.ends = true});
    assert_int_equal(f.server->chunk_space.reserved_bytes, 0);
    assert_false(is_stored(put_of(&ticket, 1)));
    RUN_UNTIL(&f.net, !chunk_store_has(f.server->chunks, &first.digest));
}

static void a_new_reservation_replaces_the_ticket(void **)
{
    const struct digest old = reserve(2);
    assert_true(is_stored(put_of(&old, 0)));
    const struct digest ticket = reserve(1);
    assert_false(is_stored(put_of(&old, 1)));
    assert_true(is_stored(put_of(&ticket, 1)));
}

static void a_ticket_ends_with_its_session(void **)
{
    (void)reserve(2);
    assert_true(upload_tickets_held_by(f.server->upload_tickets, &user_identity));
    end_close(&f.net.client);
    RUN_UNTIL(&f.net, !upload_tickets_held_by(f.server->upload_tickets, &user_identity));
}

struct getter {
    struct lanes *lanes;
    struct digest chunk;
    struct status dialled, read;
    atomic_bool is_done;
};

static void getter_run(void *data)
{
    struct getter *r = data;
    const struct lane_target target = {
        .address = user.address, .expect = {.role = ROLE_SCHEDULER}, .silence_ms = FIXTURE_WAIT_MS};
    const struct lane_request get = {.kind = LANE_GET_STORED, .chunk = r->chunk};
    struct lane *l = nullptr;
    struct lane_answer answer;
    struct buffer chunk = {};
    r->dialled = lane_dial(&l, r->lanes, &target, nullptr);
    if (status_is_ok(r->dialled) &&
        status_is_ok(lane_request_write(l, &get, bytes_of(nullptr, 0), nullptr))) {
        r->read = lane_answer_read(l, &answer, &chunk, nullptr);
    }
    buffer_close(&chunk);
    lane_close(l);
    r->is_done = true;
}

static void a_user_reads_no_chunk_on_a_lane(void **)
{
    const struct digest ticket = reserve(2);
    const struct lane_put put = put_of(&ticket, 0);
    assert_true(is_stored(put));
    static struct getter r;
    r = (struct getter){.lanes = link_hub_lanes(f.net.client.hub), .chunk = put.digest};
    uv_thread_t thread;
    assert_int_equal(uv_thread_create(&thread, getter_run, &r), 0);
    RUN_UNTIL(&f.net, r.is_done);
    assert_int_equal(uv_thread_join(&thread), 0);
    lanes_release(r.lanes);
    assert_int_equal(r.dialled.code, STATUS_OK);
    assert_int_equal(r.read.code, STATUS_UNAVAILABLE);
}

/* The scheduler cannot answer, since its loop runs only after the chunks are abandoned. */
static void abandoned_chunks_fail_and_later_chunks_are_stored(void **)
{
    struct digest ticket = reserve(LANE_PUTS_MAX);
    for (unsigned n = 0; n < LANE_PUTS_MAX; n++) {
        add(put_of(&ticket, n));
    }
    const struct lane_put excess = put_of(&ticket, LANE_PUTS_MAX);
    assert_false(lane_puts_add(user.puts, &excess));
    lane_puts_abandon(user.puts, PEER);
    all_finish();
    assert_int_equal(user.failed, LANE_PUTS_MAX);
    ticket = reserve(1);
    assert_true(is_stored(put_of(&ticket, 0)));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, STDERR_FILENO);
    const struct CMUnitTest tests[] = {
        TEST(chunks_arrive_without_messages_and_use_up_the_reservation),
        TEST(an_upload_without_a_reservation_gets_no_ticket),
        TEST(another_number_is_no_ticket),
        TEST(a_ticket_serves_only_its_holder),
        TEST(bytes_with_another_digest_are_not_stored),
        TEST(the_end_of_an_upload_ends_its_ticket_and_frees_its_chunks),
        TEST(a_new_reservation_replaces_the_ticket),
        TEST(a_ticket_ends_with_its_session),
        TEST(a_user_reads_no_chunk_on_a_lane),
        TEST(abandoned_chunks_fail_and_later_chunks_are_stored),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
