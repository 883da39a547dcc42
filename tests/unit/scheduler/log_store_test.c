/* The stored logs of pools' machines: bounds, expiry, and what requests select. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/stats/log_store_reads.h"

#include <stdio.h>
#include <string.h>

enum { NOW_MS = 1000000, SMALL = LOG_STORE_LOG_BYTES_MIN };

static const struct id128 first_call = {1, 1}, second_call = {2, 2};

/* Four lines at 100, 200, 300 and 400 ms after `ms`. The first call has printed two attempts. */
static struct stored_log log_of(const char *function, uint64_t ms)
{
    static struct log_mark marks[4];
    static struct stored_attempt attempts[3];
    for (uint64_t i = 0; i < 4; i++) {
        marks[i] = (struct log_mark){50 + 3 * i, ms + 100 * (i + 1)};
    }
    attempts[0] = (struct stored_attempt){first_call, 1, 40, 53, 0};
    attempts[1] = (struct stored_attempt){second_call, 1, 53, 59, 0};
    attempts[2] = (struct stored_attempt){first_call, 2, 59, 62, 0};
    return (struct stored_log){.instance = id_make(ms, 0, 1),
                               .function = function,
                               .node = "cpu-1",
                               .offset = 50,
                               .data = bytes_of("a1\nb1\nb2\na2\n", 12),
                               .marks = marks,
                               .marks_count = 4,
                               .attempts = attempts,
                               .attempts_count = 3};
}

static enum status_code put(struct log_store *s, struct stored_log log)
{
    return log_store_put(s, &log, NOW_MS).code;
}

static uint64_t count_of(const struct log_store *s, const char *function)
{
    const struct log_function *f = log_store_find_function(s, function);
    return f == nullptr ? 0 : f->count;
}

static bool skips_none(const void *, const struct log_entry *)
{
    return false;
}

/* Reads as a log stream does, in small pieces. Missed bytes show as "[N]". */
static void expect(const struct log_store *s, struct logs request, const char *wanted)
{
    char text[128] = "";
    struct buffer extents = {};
    struct log_data list, piece;
    request.selector = "f";
    log_store_list(s, &request, &(struct log_filter){.skips = skips_none}, &extents, &list);
    for (const struct log_extent *e = list.extents; e < list.extents + list.extents_count; e++) {
        request.instance = e->instance;
        request.max_bytes = 4;
        for (request.offset = e->start; request.offset < e->end;) {
            log_store_read(s, &request, &piece);
            assert_true(piece.data.size > 0 && piece.marks[0].offset <= piece.offset);
            if (piece.missed > 0) {
                (void)snprintf(text + strlen(text), 16, "[%d]", (int)piece.missed);
            }
            (void)snprintf(text + strlen(text), 16, "%.*s", (int)piece.data.size, piece.data.data);
            request.offset = piece.offset + piece.data.size;
        }
    }
    assert_string_equal(text, wanted);
    buffer_close(&extents);
}

static void requests_select_as_on_a_node(void **)
{
    struct log_store s = {.bytes_max = LOG_STORE_BYTES_MAX};
    assert_int_equal(put(&s, log_of("f", 1000)), STATUS_OK);
    assert_int_equal(put(&s, log_of("shop/f", 2000)), STATUS_OK);
    expect(&s, (struct logs){}, "[50]a1\nb1\nb2\na2\n");
    expect(&s, (struct logs){.tail_bytes = 20}, "a1\nb1\nb2\na2\n");
    expect(&s, (struct logs){.tail_bytes = 7}, "b2\na2\n");
    expect(&s, (struct logs){.tail_bytes = 1}, "a2\n");
    expect(&s, (struct logs){.tail_lines = 2}, "b2\na2\n");
    expect(&s, (struct logs){.tail_lines = 4}, "a1\nb1\nb2\na2\n");
    expect(&s, (struct logs){.since_ms = 1300}, "b2\na2\n");
    expect(&s, (struct logs){.since_ms = 1401}, "");
    expect(&s, (struct logs){.invocation = first_call}, "[10]a1\na2\n");
    expect(&s, (struct logs){.invocation = first_call, .tail_lines = 1}, "a2\n");
    expect(&s, (struct logs){.invocation = second_call}, "b1\nb2\n");
    expect(&s, (struct logs){.invocation = {3, 3}}, "");
    log_store_close(&s);
}

static void lines_expire_one_by_one(void **)
{
    struct log_store s = {.bytes_max = LOG_STORE_BYTES_MAX};
    assert_int_equal(put(&s, log_of("f", 1000)), STATUS_OK);
    s.entries->saved_as = 1;
    log_store_trim(&s, s.entries, 1100);
    assert_int_equal(s.entries->saved_as, 1);
    log_store_trim(&s, s.entries, 1201);
    assert_int_equal(s.entries->saved_as, 0);
    expect(&s, (struct logs){.invocation = second_call}, "[3]b2\n");
    expect(&s, (struct logs){.invocation = first_call}, "a2\n");
    log_store_trim(&s, s.entries, 1401);
    assert_null(s.spaces);
    assert_int_equal(s.bytes, 0);
    assert_int_equal(s.removed.size, sizeof(struct id128));
    log_store_close(&s);
}

static void a_clock_that_is_ahead_keeps_no_line_longer(void **)
{
    struct log_store s = {.bytes_max = LOG_STORE_BYTES_MAX};
    assert_int_equal(put(&s, log_of("f", 5 * NOW_MS)), STATUS_OK);
    assert_int_equal(log_entry_last_ms(s.entries), NOW_MS);
    log_store_close(&s);
}

static void a_function_keeps_its_newest_logs(void **)
{
    struct log_store s = {.bytes_max = LOG_STORE_BYTES_MAX};
    for (uint64_t ms = LOG_STORE_FUNCTION_LOGS_MAX + 2; ms > 0; ms--) {
        assert_int_equal(put(&s, log_of("f", ms)), STATUS_OK);
    }
    assert_int_equal(count_of(&s, "f"), LOG_STORE_FUNCTION_LOGS_MAX);
    assert_null(log_store_find(&s, id_make(2, 0, 1)));
    assert_non_null(log_store_find(&s, id_make(3, 0, 1)));
    assert_int_equal(log_store_find_function(&s, "f")->evicted_ms, 402);
    log_store_close(&s);
}

static void a_busy_namespace_displaces_only_its_own_logs(void **)
{
    struct log_store s = {.bytes_max = 10 * SMALL};
    assert_int_equal(put(&s, log_of("small/f", 1)), STATUS_OK);
    assert_int_equal(put(&s, log_of("busy/rare", 2)), STATUS_OK);
    for (uint64_t ms = 10; ms < 30; ms++) {
        assert_int_equal(put(&s, log_of("busy/f", ms)), STATUS_OK);
    }
    assert_int_equal(count_of(&s, "busy/f"), 4);
    for (uint64_t ms = 30; ms < 50; ms++) {
        assert_int_equal(put(&s, log_of("other/f", ms)), STATUS_OK);
    }
    assert_int_equal(s.bytes, s.bytes_max);
    assert_int_equal(count_of(&s, "small/f"), 1);
    assert_int_equal(count_of(&s, "busy/rare"), 1);
    log_store_close(&s);
}

static void only_a_longer_log_of_the_same_origin_replaces_one(void **)
{
    struct log_store s = {.bytes_max = LOG_STORE_BYTES_MAX};
    struct stored_log log = log_of("f", 1000);
    assert_int_equal(put(&s, log), STATUS_OK);
    assert_int_equal(put(&s, log), STATUS_CONFLICT);
    log.offset++;
    log.node = "cpu-2";
    assert_int_equal(put(&s, log), STATUS_CONFLICT);
    log.node = "cpu-1";
    assert_int_equal(put(&s, log), STATUS_OK);
    assert_int_equal(s.bytes, SMALL);
    assert_ptr_equal(log_store_find_after(&s, 1), s.entries);
    assert_null(log_store_find_after(&s, 2));
    log_store_close(&s);
}

static void malformed_logs_are_refused(void **)
{
    static const uint8_t text[STORED_LOG_BYTES_MAX + 1];
    struct log_store s = {.bytes_max = LOG_STORE_BYTES_MAX};
    struct stored_log log = log_of("../f", 1000);
    assert_int_equal(put(&s, log), STATUS_INVALID);
    log.function = "f";
    log.data = bytes_of(text, sizeof text);
    assert_int_equal(put(&s, log), STATUS_INVALID);
    log.data.size = 0;
    assert_int_equal(put(&s, log), STATUS_INVALID);
    assert_null(s.entries);
    log.data.size = STORED_LOG_BYTES_MAX;
    assert_int_equal(put(&s, log), STATUS_OK);
    log_store_close(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_select_as_on_a_node),
        cmocka_unit_test(lines_expire_one_by_one),
        cmocka_unit_test(a_clock_that_is_ahead_keeps_no_line_longer),
        cmocka_unit_test(a_function_keeps_its_newest_logs),
        cmocka_unit_test(a_busy_namespace_displaces_only_its_own_logs),
        cmocka_unit_test(only_a_longer_log_of_the_same_origin_replaces_one),
        cmocka_unit_test(malformed_logs_are_refused),
    };
    return cmocka_run_group_tests_name("log_store", tests, nullptr, nullptr);
}
