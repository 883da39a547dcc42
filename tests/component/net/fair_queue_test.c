/* The order in which a fair queue fills its link, and its bounds. The test stands in for
 * common/net/link.c. A message is one letter repeated; a piece is recorded as "." unless it is the
 * last. */
#include "common/net/fair_queue.h"

#include "agent/link/message_out.h"
#include "common/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

enum {
    TURN = FAIR_QUEUE_TURN_BYTES,
    LARGE = 3 * TURN,
    SMALL = 100,
    BOUND = 4 << 20,
    BACKED_UP = 8 << 20,
};

static struct link {
    uint64_t queued;
    bool full;
    void (*on_sent)(void *data);
    void *data;
} links[2];

static struct fair_queue_pool pool;
static struct fair_queue queue;
static char sent[4096];
static unsigned wakes;

static struct status record(struct link *l, char letter, size_t size)
{
    if (l->full) {
        return status_of(STATUS_LIMIT);
    }
    assert_true(strlen(sent) + 1 < sizeof sent);
    sent[strlen(sent)] = letter;
    l->queued += size;
    return status_ok();
}

struct status link_send(struct link *l, const struct bytes *parts, size_t count)
{
    assert_int_equal(count, 1);
    return record(l, (char)parts->data[0], parts->size);
}

struct status link_send_piece(struct link *l, struct bytes piece, bool is_last)
{
    assert_true(piece.size <= TURN);
    return record(l, (char)(is_last ? piece.data[0] : '.'), piece.size);
}

void link_on_sent(struct link *l, void (*fn)(void *data), void *data)
{
    l->on_sent = fn;
    l->data = data;
}

size_t link_backlog_bytes(struct link *)
{
    return LINK_BACKLOG_BYTES_MIN;
}

bool link_is_open(const struct link *l)
{
    return l != nullptr;
}

uint64_t link_queued_bytes(const struct link *l)
{
    return l->queued;
}

void link_close(struct link *, bool, const char *reason)
{
    fail_msg("%s", reason);
}

static void on_writable(void *)
{
    wakes++;
}

static int setup(void **)
{
    memset(sent, 0, sizeof sent);
    wakes = 0;
    links[0] = links[1] = (struct link){.queued = BACKED_UP};
    pool = (struct fair_queue_pool){.bytes_max = BOUND};
    fair_queue_init(&queue, &pool, links);
    queue.on_writable = on_writable;
    return 0;
}

static int teardown(void **)
{
    fair_queue_close(&queue);
    return pool.bytes != 0 || pool.nodes != nullptr;
}

static struct bytes message_of(char letter, size_t size)
{
    static uint8_t data[LINK_FRAME_BYTES_MAX + 1];
    return bytes_of(memset(data, letter, size), size);
}

static struct fair_queue_lane lane(const char *function, uint64_t holder, uint64_t call)
{
    return (struct fair_queue_lane){.function = function, .holder = holder, .call = call};
}

static enum status_code put(struct fair_queue_lane to, char letter, size_t size)
{
    return fair_queue_send(&queue, &to, message_of(letter, size)).code;
}

static void put_all(struct fair_queue_lane to, const char *letters, size_t size)
{
    for (; *letters != '\0'; letters++) {
        assert_int_equal(put(to, *letters, size), STATUS_OK);
    }
}

static unsigned fill(struct fair_queue_lane to)
{
    unsigned count = 0;
    while (put(to, 'x', TURN) == STATUS_OK) {
        assert_true(++count <= BOUND / TURN);
    }
    return count;
}

/* The kernel takes the link's queue. */
static void batch(void)
{
    links->queued = 0;
    links->on_sent(links->data);
}

static const char *drain(void)
{
    for (size_t i = 0; i < sizeof sent && queue.bytes > 0; i++) {
        batch();
    }
    return sent;
}

static void an_idle_link_needs_no_memory(void **)
{
    links->queued = 0;
    mem_fault(0, 1);
    put_all(lane("f", 1, 1), "ab", SMALL);
    put_all(lane("f", 1, 1), "c", TURN);
    assert_int_equal(mem_fault_clear(), 0);
    assert_string_equal(sent, "abc");
}

static void namespaces_take_turns_and_so_do_their_calls(void **)
{
    put_all(lane("a/f", 1, 1), "abc", TURN);
    put_all(lane("a/g", 1, 2), "mn", TURN);
    put_all(lane("b/f", 1, 3), "XY", TURN);
    batch();
    assert_string_equal(sent, "a"); /* The link gets no more than its backlog. */
    assert_string_equal(drain(), "aXmYbnc");
}

static void small_messages_share_a_turn(void **)
{
    put_all(lane("a/f", 1, 1), "ab", TURN);
    put_all(lane("b/f", 1, 2), "XYZ", SMALL);
    assert_string_equal(drain(), "aXYZb");
}

static void a_token_overtakes_other_calls_but_not_its_own(void **)
{
    put_all(lane("f", 1, 1), "abc", TURN);
    batch();
    put_all(lane("f", 1, 2), "T", SMALL);
    put_all(lane(nullptr, 1, 1), "d", SMALL);
    assert_string_equal(sent, "aT");
    assert_string_equal(drain(), "aTbcd");
}

static void a_flood_of_small_messages_waits_too(void **)
{
    links->queued = 0;
    for (unsigned i = 0; i < 500; i++) {
        put_all(lane("f", 1, 1), "a", FAIR_QUEUE_SMALL_BYTES);
    }
    assert_true(links->queued < 100 << 10);
}

static void large_messages_leave_in_pieces_one_at_a_time(void **)
{
    put_all(lane("a/f", 1, 1), "A", LARGE);
    put_all(lane("a/f", 1, 1), "z", SMALL);
    put_all(lane("a/f", 1, 2), "B", LARGE);
    put_all(lane("b/f", 1, 3), "C", LARGE);
    put_all(lane("a/f", 1, 4), "mn", TURN);
    assert_string_equal(drain(), "m.n.Az..C..B");
}

static void a_cancel_spares_a_message_that_has_begun(void **)
{
    put_all(lane("f", 1, 1), "AB", LARGE);
    batch();
    fair_queue_cancel(&queue, 1, 1);
    fair_queue_forget(&queue, 1);
    assert_string_equal(drain(), "..A");
}

static void a_cancel_and_a_closed_session_free_only_their_messages(void **)
{
    put_all(lane("f", 10, 1), "a", SMALL);
    put_all(lane("f", 10, 2), "bb", SMALL);
    put_all(lane("f", 11, 2), "c", SMALL);
    put_all(lane("f", 12, 1), "x", SMALL);
    put_all(lane("", 12, 2), "Y", LARGE);
    fair_queue_cancel(&queue, 10, 2);
    assert_true(fair_queue_holds(&queue, 12));
    fair_queue_forget(&queue, 12);
    assert_false(fair_queue_holds(&queue, 12));
    assert_string_equal(drain(), "ac");
}

static void a_last_message_follows_all_earlier_ones(void **)
{
    put_all(lane("f", 1, 1), "ab", TURN);
    assert_true(status_is_ok(fair_queue_send_last(&queue, message_of('!', SMALL))));
    put_all(lane("f", 1, 2), "mnop", TURN);
    assert_string_equal(drain(), "amb!nop");
}

static void messages_stay_until_the_link_takes_them(void **)
{
    put_all(lane("f", 1, 1), "ab", TURN);
    links->full = true;
    assert_false(fair_queue_flush(&queue));
    links->full = false;
    assert_true(fair_queue_flush(&queue));
    assert_string_equal(sent, "ab");
}

static void direct_messages_cannot_starve_the_queue(void **)
{
    put_all(lane("f", 1, 1), "ab", TURN);
    links->on_sent(links->data);
    assert_string_equal(sent, "a");
}

static void an_account_is_congested_long_before_its_bound(void **)
{
    const struct fair_queue_lane slow = lane("a/f", 10, 1);
    put_all(slow, "abcdefg", TURN);
    assert_false(fair_queue_is_congested(&queue, &slow));
    put_all(slow, "h", TURN);
    assert_true(fair_queue_is_congested(&queue, &(struct fair_queue_lane){"a/g", .holder = 10}));
    assert_false(fair_queue_is_congested(&queue, &(struct fair_queue_lane){"b/f", .holder = 10}));
    assert_false(fair_queue_is_congested(&queue, &(struct fair_queue_lane){"a/f", .holder = 11}));
    assert_int_equal(8 + fill(slow), BOUND / TURN - 1); /* Each has a header. */
}

static void many_full_accounts_leave_memory_for_another_namespace(void **)
{
    for (uint64_t holder = 10; holder < 100; holder++) {
        (void)fill(lane("a/f", holder, 1));
    }
    assert_true(fill(lane("b/f", 100, 1)) >= BOUND / TURN / 4);
    assert_true(pool.bytes <= 2 * BOUND);
}

static void a_full_share_stops_neither_a_token_nor_another_link(void **)
{
    struct fair_queue other;
    const struct fair_queue_lane download = lane("f", 1, 1);
    (void)fill(download);
    while (put(download, 'x', SMALL) == STATUS_OK) {
    }
    links->queued = 1 << 20;
    put_all(lane("f", 1, 2), "T", SMALL);
    assert_string_equal(sent, "T");
    fair_queue_init(&other, &pool, &links[1]);
    assert_true(status_is_ok(fair_queue_send(&other, &download, message_of('o', LARGE))));
    fair_queue_close(&other);
}

static void a_refusal_is_followed_by_one_wake(void **)
{
    struct fair_queue_lane results = {.function = "a/f", .bytes_max = 2 * TURN};
    put_all(results, "ab", TURN);
    assert_false(fair_queue_admits(&queue, &results, TURN));
    results.function = "b/f";
    assert_true(fair_queue_admits(&queue, &results, TURN));
    assert_int_equal(wakes, 0);
    assert_string_equal(drain(), "ab");
    batch();
    assert_int_equal(wakes, 1);
}

static void a_refused_message_changes_nothing(void **)
{
    assert_int_equal(put(lane("f", 1, 1), 'x', LINK_FRAME_BYTES_MAX + 1), STATUS_LIMIT);
    mem_fault(0, 1);
    assert_int_equal(put(lane("f", 1, 1), 'x', TURN), STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(pool.bytes, 0);
}

/* Whether the agent sends, or queues, so many bytes of the function's own metrics. */
static bool scrape_answer(const char *function, uint64_t request, size_t size)
{
    const struct message m = {.type = MESSAGE_METRICS_TEXT,
                              .request = request,
                              .metrics_text = {.text = message_of('x', size)}};
    struct buffer scratch = {};
    const bool taken = message_out_send(&queue, function, &m, &scratch);
    buffer_close(&scratch);
    return taken;
}

static void the_metrics_of_one_namespace_stop_no_other_namespace(void **)
{
    assert_true(scrape_answer("a/f", 1, 1 << 20));
    assert_true(scrape_answer("a/f", 2, 1 << 20));
    assert_false(scrape_answer("a/g", 3, 1 << 20));
    assert_true(scrape_answer("b/f", 4, 1 << 20));
    assert_int_equal(links->queued, BACKED_UP); /* Heartbeats and spawns do not wait for them. */
}

int main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(an_idle_link_needs_no_memory),
        TEST(namespaces_take_turns_and_so_do_their_calls),
        TEST(small_messages_share_a_turn),
        TEST(a_token_overtakes_other_calls_but_not_its_own),
        TEST(a_flood_of_small_messages_waits_too),
        TEST(large_messages_leave_in_pieces_one_at_a_time),
        TEST(a_cancel_spares_a_message_that_has_begun),
        TEST(a_cancel_and_a_closed_session_free_only_their_messages),
        TEST(a_last_message_follows_all_earlier_ones),
        TEST(messages_stay_until_the_link_takes_them),
        TEST(direct_messages_cannot_starve_the_queue),
        TEST(an_account_is_congested_long_before_its_bound),
        TEST(many_full_accounts_leave_memory_for_another_namespace),
        TEST(a_full_share_stops_neither_a_token_nor_another_link),
        TEST(a_refusal_is_followed_by_one_wake),
        TEST(a_refused_message_changes_nothing),
        TEST(the_metrics_of_one_namespace_stop_no_other_namespace),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
