/* Which bytes of a log a request selects, and how the edges of attempts are found. */
#include "agent/cell/common/loggauge.h"
#include "agent/instance/ended_log.h"
#include "agent/instance/log_select.h"
#include "agent/instance/pipe_probe.h"
#include "common/mem.h"
#include "proto/log_cursor.h"

#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

struct fixture {
    char folder[64], path[80], text[2 * LOGRING_BYTES_MIN];
    struct logring ring;
    struct log_spans spans;
    struct log_select select;
    struct log_extent extent;
    uint64_t missed;
};

static const struct id128 a = {5, 1}, b = {5, 2};

static void print(struct fixture *f, const char *text)
{
    logring_write(&f->ring, bytes_of(text, strlen(text)));
}

static void attempt(struct fixture *f, struct id128 invocation, uint32_t number, const char *text)
{
    log_spans_begin(&f->spans, invocation, number, f->ring.end, 0);
    print(f, text);
    log_spans_end(&f->spans, invocation, number, f->ring.end, 0);
}

/* Lists and reads as a leader does. */
static const char *selected(struct fixture *f, struct logs r)
{
    size_t size = 0;
    if (!log_select_extent(&f->select, &f->ring, f->path, &r, &f->extent)) {
        return "(none)";
    }
    r.max_bytes = 64;
    for (r.offset = f->extent.start; r.offset < f->extent.end;) {
        struct log_data d;
        assert_true(status_is_ok(log_select_read(&f->select, &f->ring, f->path, &r, &d)));
        assert_true(d.offset + d.data.size > r.offset);
        size += (size_t)snprintf(f->text + size, sizeof f->text - size, "%.*s", (int)d.data.size,
                                 d.data.size == 0 ? "" : (const char *)d.data.data);
        f->missed += d.missed;
        r.offset = d.offset + d.data.size;
    }
    f->text[size] = '\0';
    return f->text;
}

static void a_tail_begins_at_a_line(void **state)
{
    struct fixture *f = *state;
    print(f, "first\nsecond\nlast\n");
    assert_string_equal(selected(f, (struct logs){.tail_bytes = 12}), "second\nlast\n");
    assert_string_equal(selected(f, (struct logs){.tail_bytes = 11}), "last\n");
    assert_string_equal(selected(f, (struct logs){.tail_bytes = 1}), "last\n");
    assert_string_equal(selected(f, (struct logs){.tail_lines = 2}), "second\nlast\n");
    assert_string_equal(selected(f, (struct logs){.tail_lines = 9}), "first\nsecond\nlast\n");
    assert_int_equal(f->extent.lines, 3);
    assert_string_equal(selected(f, (struct logs){.since_ms = UINT64_MAX}), "");
    assert_string_equal(selected(f, (struct logs){.since_ms = 1}), "first\nsecond\nlast\n");
}

static void an_overwritten_log_begins_at_a_line_and_counts_the_rest(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 1000; i++) {
        print(f, "123456789\n");
    }
    size_t size = strlen(selected(f, (struct logs){}));
    assert_int_equal(size, LOGRING_BYTES_MIN / 10 * 10);
    assert_int_equal(f->missed + size, 10000);
    assert_int_equal(strlen(selected(f, (struct logs){.tail_lines = 999})), size);
    assert_int_equal(f->extent.lines, size / 10);
}

static void a_search_sends_every_match_whole_and_little_else(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < 300; i++) {
        print(f, i == 100 ? "a KEY in a line that is longer than one read of sixty-four bytes is\n"
                 : i == 200 ? "key\n"
                            : "123456789\n");
    }
    print(f, "an open line with a k");
    const char *text = selected(f, (struct logs){.grep = "Key"});
    assert_ptr_equal(
        strstr(text, "a KEY in a line that is longer than one read of sixty-four bytes is\n"),
        text);
    assert_non_null(strstr(text, "\nkey\n"));
    assert_non_null(strstr(text, "\nan open line with a k"));
    assert_in_range(strlen(text), 1, 4 * 64);
    assert_int_equal(f->missed, 0);
}

static void an_invocation_has_the_lines_of_all_its_attempts(void **state)
{
    struct fixture *f = *state;
    print(f, "loaded\n");
    attempt(f, a, 1, "a1\n");
    attempt(f, b, 1, "b1\n");
    assert_true(log_spans_open(&f->spans, f->path, false)); /* The agent restarts. */
    attempt(f, a, 2, "a2\n");
    print(f, "idle\n");
    assert_string_equal(selected(f, (struct logs){.invocation = a}), "a1\na2\n");
    assert_true(f->extent.ended && f->extent.doubts == 0);
    assert_string_equal(selected(f, (struct logs){.invocation = a, .tail_lines = 1}), "a2\n");
    assert_string_equal(selected(f, (struct logs){.invocation = b}), "b1\n");
    assert_string_equal(selected(f, (struct logs){.invocation = {5, 3}}), "(none)");
}

static void concurrent_invocations_are_both_marked(void **state)
{
    struct fixture *f = *state;
    log_spans_begin(&f->spans, a, 1, 0, 0);
    print(f, "a\n");
    log_spans_begin(&f->spans, b, 1, f->ring.end, LOG_SPAN_SHARED);
    print(f, "b\n");
    assert_string_equal(selected(f, (struct logs){.invocation = a}), "a\nb\n");
    assert_true(!f->extent.ended && f->extent.doubts == LOG_DOUBT_SHARED);
    log_spans_end(&f->spans, a, 1, f->ring.end, 0);
    (void)selected(f, (struct logs){.invocation = a});
    assert_true(f->extent.ended && f->extent.doubts == LOG_DOUBT_SHARED);
    assert_string_equal(selected(f, (struct logs){.invocation = b}), "b\n");
    assert_int_equal(f->extent.doubts, LOG_DOUBT_SHARED);
}

static void an_edge_behind_a_masked_secret_is_in_doubt(void **state)
{
    struct fixture *f = *state;
    log_spans_begin(&f->spans, a, 1, 0, LOG_SPAN_MASKED);
    log_spans_end(&f->spans, a, 1, strlen("a\n"), LOG_SPAN_MASKED);
    (void)selected(f, (struct logs){.invocation = a});
    assert_false(f->extent.ended); /* The line is still in the pipe. */
    print(f, "a\n");
    log_spans_begin(&f->spans, b, 1, f->ring.end, LOG_SPAN_MASKED);
    log_spans_end(&f->spans, b, 1, strlen("a\nlong password\n"), LOG_SPAN_MASKED);
    print(f, "***\n");
    assert_string_equal(selected(f, (struct logs){.invocation = a}), "a\n");
    assert_true(f->extent.ended && f->extent.doubts == 0);
    assert_string_equal(selected(f, (struct logs){.invocation = b}), "***\n");
    assert_true(f->extent.ended && f->extent.doubts == LOG_DOUBT_EDGES);
}

static void only_attempts_that_print_displace_others(void **state)
{
    struct fixture *f = *state;
    attempt(f, a, 1, "a\n");
    for (uint32_t n = 1; n <= LOG_SPANS_MAX; n++) {
        attempt(f, b, n, "");
    }
    assert_string_equal(selected(f, (struct logs){.invocation = a}), "a\n");
    for (uint32_t n = 1; n <= LOG_SPANS_MAX; n++) {
        attempt(f, b, n, "\n");
    }
    assert_string_equal(selected(f, (struct logs){.invocation = a}), "(none)");
}

static void the_gauge_counts_what_waits_in_the_pipe(void **)
{
    struct loggauge supervisor = {}, agent = {};
    int ends[2];
    char text[4];
    assert_int_equal(pipe2(ends, O_NONBLOCK | O_CLOEXEC), 0);
    loggauge_set(&supervisor, 100);
    assert_true(
        status_is_ok(loggauge_open(&agent, dup(ends[0]), dup(loggauge_share(&supervisor)))));
    assert_int_equal(write(ends[1], "1234567", 7), 7);
    do {
        const struct loggauge_reading r = loggauge_look(&agent, pipe_probe_measure);
        assert_true(r.certain && r.offset == 107);
    } while (loggauge_read(&supervisor, ends[0], text, sizeof text) > 0);
    assert_int_equal(supervisor.offset, 107);
    assert_int_equal(loggauge_open(&agent, ends[0], ends[1]).code, STATUS_INVALID);
    loggauge_close(&supervisor);
}

struct splicer {
    int socket_fd, pipe_fd;
};

static void *splicer_run(void *data)
{
    const struct splicer *s = data;
    (void)splice(s->socket_fd, nullptr, s->pipe_fd, nullptr, 1, 0);
    return nullptr;
}

/* The splice holds the pipe's lock until its socket is closed. */
static void a_locked_pipe_does_not_block_the_agent(void **)
{
    struct loggauge supervisor = {}, agent = {};
    int ends[2], sockets[2];
    pthread_t thread;
    assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets), 0);
    assert_true(status_is_ok(loggauge_open(&agent, ends[0], dup(loggauge_share(&supervisor)))));
    assert_int_equal(write(ends[1], "1", 1), 1);
    struct splicer s = {.socket_fd = sockets[0], .pipe_fd = ends[1]};
    assert_int_equal(pthread_create(&thread, nullptr, splicer_run, &s), 0);
    for (const time_t deadline = time(nullptr) + 20; !agent.locked && time(nullptr) < deadline;) {
        (void)loggauge_look(&agent, pipe_probe_measure);
        (void)sched_yield();
    }
    const bool locked = agent.locked, certain = loggauge_look(&agent, pipe_probe_measure).certain;
    (void)close(sockets[1]);
    assert_int_equal(pthread_join(thread, nullptr), 0);
    (void)close(sockets[0]);
    (void)close(ends[1]);
    loggauge_close(&agent);
    loggauge_close(&supervisor);
    if (!locked) {
        skip(); /* This kernel waits without the lock. */
    }
    assert_false(certain);
}

static int setup(void **state)
{
    struct fixture *f = *state = mem_must(mem_zalloc(1, sizeof *f));
    (void)snprintf(f->folder, sizeof f->folder, "/tmp/skep-log-select.XXXXXX");
    assert_non_null(mkdtemp(f->folder));
    (void)snprintf(f->path, sizeof f->path, "%s/log", f->folder);
    assert_true(status_is_ok(
        logring_create(&f->ring, AT_FDCWD, f->path, LOGRING_BYTES_MIN, nullptr, nullptr)));
    assert_true(log_spans_open(&f->spans, f->path, true));
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    logring_close(&f->ring);
    log_spans_close(&f->spans);
    log_select_close(&f->select);
    assert_true(ended_log_remove(f->path));
    assert_int_equal(rmdir(f->folder), 0);
    mem_free(f);
    return 0;
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        T(a_tail_begins_at_a_line),
        T(an_overwritten_log_begins_at_a_line_and_counts_the_rest),
        T(a_search_sends_every_match_whole_and_little_else),
        T(an_invocation_has_the_lines_of_all_its_attempts),
        T(concurrent_invocations_are_both_marked),
        T(an_edge_behind_a_masked_secret_is_in_doubt),
        T(only_attempts_that_print_displace_others),
        cmocka_unit_test(the_gauge_counts_what_waits_in_the_pipe),
        cmocka_unit_test(a_locked_pipe_does_not_block_the_agent),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
