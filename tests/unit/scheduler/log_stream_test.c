/* The leader's merge of logs, against agents that are played from a table. */
#include "scheduler/core/cluster/log_stream.h"

#include "common/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

/* Line k of log n is "NNNN.KKKK\n", written at 1000 + k * logs + n. Log n is on node 1 + n % 2. */
enum { LOGS_MAX = 600, LINE_BYTES = 10, ASKS_MAX = 2 * LOGS_MAX, BYTES_MAX = 512 << 10 };

struct fixture {
    struct log_stream *stream;
    struct log_cursor cursor;
    size_t logs, lines, logs_max, congested_at;
    uint64_t floor_ms, silent, deleted_ms, overwritten, missed;
    bool running;
    struct {
        uint64_t peer;
        struct logs request;
    } asks[ASKS_MAX];
    size_t asks_count, read_bytes, held_max;
    struct buffer text, notes;
};

static struct log_node node_n(uint64_t peer)
{
    return (struct log_node){.peer = peer, .name = peer == 1 ? "n1" : "n2"};
}

static void on_ask(void *data, uint64_t peer, const struct logs *request)
{
    struct fixture *f = data;
    assert_true(f->asks_count < ASKS_MAX);
    f->asks[f->asks_count].peer = peer;
    f->asks[f->asks_count++].request = *request;
}

static void on_tell(void *data, const struct log_data *answer)
{
    struct fixture *f = data;
    struct log_data d = *answer;
    if (d.message != nullptr) {
        assert_true(status_is_ok(buffer_append(&f->notes, d.message, strlen(d.message))));
    }
    (void)log_cursor_take(&f->cursor, &d);
    f->missed += d.missed;
    assert_int_equal(d.data.size, answer->data.size); /* Nothing is sent twice. */
    assert_true(status_is_ok(buffer_append(&f->text, d.data.data, d.data.size)));
}

static bool on_congested(void *data)
{
    const struct fixture *f = data;
    return f->congested_at != 0 && f->text.size >= f->congested_at;
}

static void list(struct fixture *f, uint64_t peer, uint32_t tail_lines)
{
    static struct log_extent extents[LOGS_MAX];
    struct log_data d = {
        .listed = true, .function = "f", .extents = extents, .offset = f->deleted_ms};
    size_t lines = tail_lines != 0 && tail_lines < f->lines ? tail_lines : f->lines;
    for (size_t n = peer - 1; n < f->logs; n += 2) {
        extents[d.extents_count++] =
            (struct log_extent){.instance = id_make(100 + n, 0, n),
                                .start = (f->lines - lines) * LINE_BYTES,
                                .end = f->lines * LINE_BYTES,
                                .lines = tail_lines == 0 ? 0 : (uint32_t)lines,
                                .ended = !f->running};
    }
    const struct log_node node = node_n(peer);
    log_stream_answer(f->stream, &node, &d, 0);
}

static void chunk(struct fixture *f, uint64_t peer, struct logs *r)
{
    uint64_t missed = r->offset < f->overwritten ? f->overwritten - r->offset : 0;
    r->offset += missed;
    r->max_bytes = r->offset + r->max_bytes > f->lines * LINE_BYTES
                       ? (uint32_t)(f->lines * LINE_BYTES - r->offset)
                       : r->max_bytes;
    static char text[LOG_CHUNK_BYTES_MAX + 4 * LINE_BYTES];
    static struct log_mark marks[LOG_CHUNK_BYTES_MAX];
    size_t n = r->instance.low, first = r->offset / LINE_BYTES, count = 0;
    for (size_t k = first;
         k * LINE_BYTES < r->offset + r->max_bytes && count < log_marks_max(r->max_bytes); k++) {
        (void)snprintf(text + count * LINE_BYTES, 2 * LINE_BYTES, "%04zu.%04zu\n", n % 10000,
                       k % 10000);
        marks[count++] = (struct log_mark){k * LINE_BYTES, 1000 + k * f->logs + n};
    }
    size_t size = (first + count) * LINE_BYTES - r->offset;
    size = size < r->max_bytes ? size : r->max_bytes;
    const struct log_node node = node_n(peer);
    f->read_bytes += size;
    if (f->read_bytes > f->text.size + f->held_max) {
        f->held_max = f->read_bytes - f->text.size;
    }
    log_stream_answer(f->stream, &node,
                      &(struct log_data){.instance = r->instance,
                                         .offset = r->offset,
                                         .missed = missed,
                                         .data = bytes_of(text + r->offset % LINE_BYTES, size),
                                         .marks = marks,
                                         .marks_count = count},
                      0);
}

static void run(struct fixture *f)
{
    while (f->asks_count > 0) {
        uint64_t peer = f->asks[--f->asks_count].peer;
        struct logs r = f->asks[f->asks_count].request;
        if (peer != f->silent && r.list) {
            list(f, peer, r.tail_lines);
        } else if (peer != f->silent) {
            chunk(f, peer, &r);
        }
    }
}

/* As under a new leader. */
static void request(struct fixture *f, struct logs r)
{
    if (f->stream != nullptr) {
        log_stream_free(f->stream);
    }
    r.selector = "f";
    assert_true(status_is_ok(log_cursor_resume(&f->cursor, &r)));
    const struct log_stream_config config = {
        .request = &r, .floor_ms = f->floor_ms, .bytes_max = BYTES_MAX, .logs_max = f->logs_max};
    f->stream = log_stream_new(&config, &(struct log_stream_env){f, on_ask, on_tell, on_congested});
    for (uint64_t peer = 1; peer <= 2; peer++) {
        const struct log_node node = node_n(peer);
        log_stream_node_add(f->stream, &node, 0);
    }
    log_stream_start(f->stream, 0);
    run(f);
}

/* The reader has exactly the lines from that one on, in the order of time. */
static void expect_lines(const struct fixture *f, size_t first)
{
    assert_int_equal(f->text.size, (f->logs * f->lines - first) * LINE_BYTES);
    for (size_t i = first; i < f->logs * f->lines; i++) {
        char line[48];
        (void)snprintf(line, sizeof line, "%04zu.%04zu\n", i % f->logs, i / f->logs);
        assert_memory_equal(f->text.data + (i - first) * LINE_BYTES, line, LINE_BYTES);
    }
}

static bool noted(const struct fixture *f, const char *text)
{
    return f->notes.size > 0 && memmem(f->notes.data, f->notes.size, text, strlen(text)) != nullptr;
}

static bool done(const struct fixture *f)
{
    struct log_outcome o;
    return log_stream_is_done(f->stream, &o);
}

static void hundreds_of_logs_are_merged_by_time_in_bounded_memory(void **state)
{
    struct fixture *f = *state;
    f->logs = LOGS_MAX;
    f->lines = 200;
    request(f, (struct logs){});
    expect_lines(f, 0);
    assert_true(done(f));
    assert_int_equal(f->notes.size, 0);
    assert_in_range(f->held_max, 1, BYTES_MAX + BYTES_MAX / 2);
}

static void overwritten_bytes_are_counted_once(void **state)
{
    struct fixture *f = *state;
    f->overwritten = 3 * LINE_BYTES;
    f->congested_at = LINE_BYTES;
    request(f, (struct logs){});
    f->congested_at = 0;
    request(f, (struct logs){});
    expect_lines(f, 3 * f->logs);
    assert_int_equal(f->missed, f->logs * f->overwritten);
}

static void a_slow_reader_pauses_the_stream(void **state)
{
    struct fixture *f = *state;
    f->congested_at = 5 * LINE_BYTES;
    request(f, (struct logs){});
    assert_int_equal(f->text.size, f->congested_at);
    f->congested_at = 0;
    log_stream_tick(f->stream, 1);
    run(f);
    expect_lines(f, 0);
}

static void a_resumed_request_loses_and_repeats_nothing(void **state)
{
    struct fixture *f = *state;
    f->congested_at = 2 * LINE_BYTES;
    request(f, (struct logs){.tail_lines = 7});
    f->congested_at = 0;
    request(f, (struct logs){.tail_lines = 7});
    expect_lines(f, f->logs * f->lines - 7);
}

static void following_goes_on_from_no_instance_and_across_a_lost_node(void **state)
{
    struct fixture *f = *state;
    f->logs = 0;
    f->running = true;
    request(f, (struct logs){.follow = true});
    assert_false(done(f));
    f->logs = 1;
    list(f, 1, 0);
    run(f);
    log_stream_node_lost(f->stream, 1, 0);
    assert_true(noted(f, "node n1: the connection to the node was lost"));
    f->lines += 3;
    const struct log_node node = node_n(1);
    log_stream_node_add(f->stream, &node, 0);
    run(f);
    expect_lines(f, 0);
    log_stream_finish(f->stream);
    assert_false(done(f));
    f->running = false;
    list(f, 1, 0);
    assert_true(done(f));
}

static void a_silent_node_is_named_and_left_out(void **state)
{
    struct fixture *f = *state;
    f->silent = 2;
    request(f, (struct logs){});
    log_stream_tick(f->stream, LOG_STREAM_ANSWER_MS);
    assert_int_equal(f->asks_count, 0);
    log_stream_tick(f->stream, LOG_STREAM_ANSWER_MS + 1);
    run(f);
    assert_true(done(f) && noted(f, "node n2: the node does not answer"));
    assert_int_equal(f->text.size, f->logs / 2 * f->lines * LINE_BYTES);
}

static void instances_beyond_the_bound_are_reported(void **state)
{
    struct fixture *f = *state;
    f->logs_max = f->logs;
    request(f, (struct logs){});
    assert_int_equal(f->notes.size, 0);
    log_cursor_close(&f->cursor);
    f->logs++;
    request(f, (struct logs){});
    assert_true(done(f) && noted(f, "only 4 instances are shown"));
}

static void logs_that_a_node_deleted_are_reported_where_they_matter(void **state)
{
    struct fixture *f = *state;
    f->deleted_ms = 50;
    const struct logs requests[] = {{.since_ms = 50}, {.tail_lines = 5}, {.since_ms = 49}};
    for (size_t i = 0; i < 3; i++) {
        log_cursor_close(&f->cursor);
        request(f, requests[i]);
        assert_int_equal(noted(f, "may be missing"), i == 2);
    }
}

static void instances_of_a_deleted_function_are_not_shown(void **state)
{
    struct fixture *f = *state;
    f->floor_ms = 100 + 3;
    request(f, (struct logs){});
    assert_int_equal(f->text.size, f->lines * LINE_BYTES);
    assert_memory_equal(f->text.data, "0003.0000\n", LINE_BYTES);
}

static int setup(void **state)
{
    struct fixture *f = *state = mem_must(mem_zalloc(1, sizeof *f));
    f->logs = 4;
    f->lines = 50;
    f->logs_max = LOG_INSTANCES_MAX;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    log_stream_free(f->stream);
    log_cursor_close(&f->cursor);
    buffer_close(&f->text);
    buffer_close(&f->notes);
    mem_free(f);
    return 0;
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

static void a_message_that_overtakes_others_counts_them_as_missed(void **)
{
    struct log_cursor cursor = {};
    struct log_data first = {.instance = {1, 1}, .data = bytes_of("one\n", 4)};
    struct log_data third = {.instance = {1, 1}, .offset = 8, .data = bytes_of("three\n", 6)};
    struct log_data end = {.end = true};
    log_data_omit(&third, true);
    log_data_omit(&end, true);
    assert_non_null(log_cursor_take(&cursor, &first));
    assert_non_null(log_cursor_take(&cursor, &third));
    assert_int_equal(third.missed, strlen("two\nthree\n"));
    assert_int_equal(end.code, STATUS_UNAVAILABLE);
    log_cursor_close(&cursor);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_message_that_overtakes_others_counts_them_as_missed),
        T(hundreds_of_logs_are_merged_by_time_in_bounded_memory),
        T(overwritten_bytes_are_counted_once),
        T(a_slow_reader_pauses_the_stream),
        T(a_resumed_request_loses_and_repeats_nothing),
        T(following_goes_on_from_no_instance_and_across_a_lost_node),
        T(a_silent_node_is_named_and_left_out),
        T(instances_beyond_the_bound_are_reported),
        T(logs_that_a_node_deleted_are_reported_where_they_matter),
        T(instances_of_a_deleted_function_are_not_shown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
