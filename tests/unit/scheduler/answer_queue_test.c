/* An answer begins with a letter, by which the tests read the order of sending. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "scheduler/server/base/answer_queue.h"

#include <string.h>

enum { LARGE = ANSWER_QUEUE_TURN_BYTES, SMALL = 100, BOUND = 40 * LARGE, SLOW = 1, OTHER = 2 };

static struct answer_queue queue;
static uint8_t body[LARGE];
static char sent[256];
static bool slow_is_ready, refuses;

static struct answer_queue_lane lane(uint64_t session, const char *function)
{
    return (struct answer_queue_lane){SLOW, session, MESSAGE_CALL_REPLY, function};
}

/* The letter is also the number of the request. */
static enum status_code put(struct answer_queue_lane to, char letter, size_t size)
{
    body[0] = (uint8_t)letter;
    return answer_queue_put(&queue, &to, (uint64_t)letter, bytes_of(body, size)).code;
}

static void put_all(struct answer_queue_lane to, const char *letters, size_t size)
{
    for (const char *letter = letters; *letter != '\0'; letter++) {
        assert_int_equal(put(to, *letter, size), STATUS_OK);
    }
}

static unsigned fill(struct answer_queue_lane to)
{
    unsigned count = 0;
    while (put(to, 'x', LARGE) == STATUS_OK) {
        count++;
    }
    return count;
}

static bool congested(struct answer_queue_lane to)
{
    return answer_queue_congested(&queue, &to);
}

static bool on_ready(void *data, uint64_t connection, bool overtaken)
{
    (void)data;
    return connection != SLOW || slow_is_ready || overtaken;
}

static bool on_send(void *data, uint64_t connection, struct bytes answer)
{
    (void)data;
    (void)connection;
    assert_true(strlen(sent) + 1 < sizeof sent);
    sent[strlen(sent)] = refuses ? '\0' : (char)answer.data[0];
    return !refuses;
}

static const char *drain(void)
{
    memset(sent, 0, sizeof sent);
    answer_queue_drain(&queue, &(struct answer_queue_sink){.ready = on_ready, .send = on_send});
    return sent;
}

static int setup(void **state)
{
    (void)state;
    queue = (struct answer_queue){.bytes_max = BOUND};
    slow_is_ready = true;
    refuses = false;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    (void)drain();
    assert_int_equal(queue.bytes, 0);
    assert_null(queue.nodes);
    return 0;
}

static void namespaces_take_turns_and_so_do_their_lanes(void **state)
{
    (void)state;
    put_all(lane(10, "a/f"), "abc", LARGE);
    put_all(lane(11, "a/g"), "mn", LARGE);
    put_all(lane(10, "b/f"), "XY", LARGE);
    assert_string_equal(drain(), "aXmYbnc");
}

static void small_answers_share_a_turn(void **state)
{
    (void)state;
    put_all(lane(10, "a/f"), "ab", LARGE);
    put_all(lane(11, "b/f"), "XYZ", SMALL);
    assert_string_equal(drain(), "aXYZb");
}

static void answers_stay_until_their_connection_takes_them(void **state)
{
    (void)state;
    put_all(lane(10, "f"), "ab", LARGE);
    put_all((struct answer_queue_lane){OTHER, OTHER, MESSAGE_CALL_REPLY, "f"}, "X", LARGE);
    slow_is_ready = false;
    assert_string_equal(drain(), "X");
    slow_is_ready = refuses = true;
    assert_string_equal(drain(), "");
    refuses = false;
    assert_string_equal(drain(), "ab");
}

static void a_lane_is_congested_long_before_its_bound(void **state)
{
    (void)state;
    put_all(lane(10, "a/f"), "ab", LARGE);
    assert_false(congested(lane(10, "a/f")));
    put_all(lane(10, "a/f"), "c", LARGE);
    assert_true(congested(lane(10, "a/g")));
    assert_false(congested(lane(10, "b/f")));
    assert_false(congested(lane(11, "a/f")));
    assert_int_equal(3 + fill(lane(10, "a/f")), BOUND / LARGE - 1); /* Each has a header. */
    assert_int_equal(put(lane(10, "a/f"), 'x', LARGE), STATUS_LIMIT);
}

static void many_full_lanes_leave_memory_for_another_namespace(void **state)
{
    (void)state;
    for (uint64_t session = 10; session < 100; session++) {
        (void)fill(lane(session, "a/f"));
    }
    put_all(lane(100, "b/f"), "X", SMALL);
    assert_false(congested(lane(100, "b/f")));
    assert_true(fill(lane(100, "b/f")) >= BOUND / LARGE / 4);
    assert_true(queue.bytes <= 2 * BOUND);
}

static void a_cancel_and_a_closed_session_free_only_their_answers(void **state)
{
    (void)state;
    put_all(lane(10, "a/f"), "abbc", SMALL);
    put_all(lane(11, "a/f"), "b", SMALL);
    put_all(lane(12, "a/f"), "x", SMALL);
    put_all(lane(12, ""), "y", SMALL);
    answer_queue_cancel(&queue, 10, 'b');
    assert_true(answer_queue_waits(&queue, SLOW, 12));
    answer_queue_forget(&queue, SLOW, 12);
    assert_false(answer_queue_waits(&queue, SLOW, 12));
    assert_string_equal(drain(), "acb");
    assert_false(answer_queue_waits(&queue, SLOW, 0));
}

static void a_put_without_memory_changes_nothing(void **state)
{
    (void)state;
    put_all(lane(10, "a/f"), "a", SMALL);
    const uint64_t bytes = queue.bytes;
    for (unsigned delay = 0; delay < 5; delay++) { /* The answer, and four new nodes. */
        mem_fault(delay, 1);
        assert_int_equal(put(lane(11, "b/f"), 'X', SMALL), STATUS_NOMEM);
        assert_int_equal(mem_fault_clear(), 1);
        assert_int_equal(queue.bytes, bytes);
    }
    assert_string_equal(drain(), "a");
}

static void answers_get_as_many_bytes_as_overtake_them(void **state)
{
    (void)state;
    slow_is_ready = false;
    answer_queue_overtaken(&queue, SLOW, LARGE);
    put_all(lane(10, "a/f"), "abc", LARGE);
    put_all(lane(10, "b/f"), "X", LARGE);
    answer_queue_overtaken(&queue, OTHER, LARGE);
    assert_string_equal(drain(), "");
    answer_queue_overtaken(&queue, SLOW, 2 * LARGE);
    assert_string_equal(drain(), "aX");
    assert_string_equal(drain(), "");
    slow_is_ready = true;
}

int main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(namespaces_take_turns_and_so_do_their_lanes),
        TEST(small_answers_share_a_turn),
        TEST(answers_get_as_many_bytes_as_overtake_them),
        TEST(answers_stay_until_their_connection_takes_them),
        TEST(a_lane_is_congested_long_before_its_bound),
        TEST(many_full_lanes_leave_memory_for_another_namespace),
        TEST(a_cancel_and_a_closed_session_free_only_their_answers),
        TEST(a_put_without_memory_changes_nothing),
    };
    return cmocka_run_group_tests_name("answer_queue", tests, NULL, NULL);
}
