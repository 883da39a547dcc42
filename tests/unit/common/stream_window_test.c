#include "common/stream_window.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

enum { INITIAL = 64 << 10, MAX = STREAM_WINDOW_EXTRA_MAX, STREAMS = 100 };

static struct window_budget budget;
static uint64_t now_ms = 5000;

static uint32_t consume(struct stream_window *w, uint64_t space, uint64_t bytes, uint32_t extra_max)
{
    return stream_window_update(w, (struct window_request){.budget = &budget,
                                                           .space = space,
                                                           .consumed = w->consumed + bytes,
                                                           .extra_max = extra_max,
                                                           .now_ms = now_ms});
}

static void a_window_doubles_with_each_round_trip(void **)
{
    struct stream_window w = {};
    for (uint32_t window = INITIAL; window <= MAX / 2; window *= 2, now_ms += 200) {
        assert_int_equal(INITIAL + consume(&w, 1, window, MAX), 2 * window);
    }
    assert_int_equal(consume(&w, 1, 3 * MAX, UINT32_MAX), MAX);
    stream_window_close(&w);
    assert_int_equal(budget.bytes, 0);
}

static void a_slow_stream_and_a_hop_without_budget_get_no_growth(void **)
{
    struct stream_window tokens = {}, capped = {};
    for (unsigned i = 0; i < 1000; i++, now_ms += 4000) {
        assert_int_equal(consume(&tokens, 1, 17 << 10, MAX), 0);
        assert_int_equal(consume(&capped, 1, INITIAL, 0), 0);
    }
}

static void a_window_shrinks_only_by_what_is_consumed(void **)
{
    struct stream_window w = {};
    assert_int_equal(consume(&w, 1, MAX, MAX), MAX);
    for (uint32_t left = MAX; left > 0; left -= 16 << 10) {
        now_ms += 4000;
        assert_int_equal(consume(&w, 1, 16 << 10, MAX), left - (16 << 10));
    }
    assert_int_equal(budget.bytes, 0);
}

static void stalled_streams_use_only_the_share_of_their_namespace(void **)
{
    static struct stream_window w[3][STREAMS];
    for (uint64_t space = 0; space < 3; space++) {
        uint64_t sum = 0;
        for (size_t i = 0; i < STREAMS; i++) {
            sum += consume(&w[space][i], space, MAX, MAX);
        }
        assert_int_equal(sum, WINDOW_BUDGET_BYTES >> space);
    }
    stream_window_close(&w[2][0]);
    assert_int_equal(consume(&w[2][STREAMS - 1], 2, MAX, MAX), MAX);
    for (size_t i = 0; i < 3 * STREAMS; i++) {
        stream_window_close(&w[i / STREAMS][i % STREAMS]);
    }
    assert_int_equal(budget.bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_window_doubles_with_each_round_trip),
        cmocka_unit_test(a_slow_stream_and_a_hop_without_budget_get_no_growth),
        cmocka_unit_test(a_window_shrinks_only_by_what_is_consumed),
        cmocka_unit_test(stalled_streams_use_only_the_share_of_their_namespace),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
