/* The Python runner, as an agent sees it. */
#include "tests/component/runners/common_tests.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <cmocka.h>

#define FIRST "v-00000000000000000000000001" /* invocation 1 */

static const char *const one_env[] = {"SKEP_CONCURRENCY=1", nullptr};
static const char *const eight_env[] = {"SKEP_CONCURRENCY=8", nullptr};

struct command {
    const char *argv[7];
};

static struct command command_of(const char *handler)
{
    return (struct command){
        {"/usr/bin/python3", "-I", "-B", RUNNER_PROGRAM, FUNCTIONS_FOLDER, handler, nullptr}};
}

static void ready(struct harness *h, const char *handler, const char *const *env,
                  uint64_t concurrency)
{
    struct command c = command_of(handler);
    harness_ready(h, c.argv, env, concurrency);
}

/* One at a time, on threads, and on an event loop. */
#define EACH_MODE(name, check)                                                                     \
    static void name##_one(void **state)                                                           \
    {                                                                                              \
        (void)state;                                                                               \
        struct harness h;                                                                          \
        ready(&h, "functions.py:echo", one_env, 1);                                                \
        check(&h);                                                                                 \
        harness_close(&h);                                                                         \
    }                                                                                              \
    static void name##_threads(void **state)                                                       \
    {                                                                                              \
        (void)state;                                                                               \
        struct harness h;                                                                          \
        ready(&h, "functions.py:echo", eight_env, 8);                                              \
        check(&h);                                                                                 \
        harness_close(&h);                                                                         \
    }                                                                                              \
    static void name##_async(void **state)                                                         \
    {                                                                                              \
        (void)state;                                                                               \
        struct harness h;                                                                          \
        ready(&h, "functions.py:async_echo", eight_env, 8);                                        \
        check(&h);                                                                                 \
        harness_close(&h);                                                                         \
    }
#define EACH_MODE_TESTS(name)                                                                      \
    cmocka_unit_test(name##_one), cmocka_unit_test(name##_threads), cmocka_unit_test(name##_async)

static void check_stop(struct harness *h)
{
    for (uint64_t id = 1; id <= 8; id++) {
        harness_invoke(h, id, "work");
    }
    harness_send(h, RUNNER_STOP, 0, 0, nullptr, 0);
    for (uint64_t id = 1; id <= 8; id++) {
        assert_int_equal(harness_receive(h)->status, STATUS_OK);
    }
    int status = harness_wait(h);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
}

EACH_MODE(echoes, check_echo)
EACH_MODE(takes_an_empty_input, check_empty)
EACH_MODE(moves_four_mib_both_ways, check_four_mib_both_ways)
EACH_MODE(a_first_packet_resets_the_frame, check_first_packet_resets)
EACH_MODE(ignores_malformed_packets, check_malformed_packets_are_ignored)
EACH_MODE(cancels_an_unfinished_input, check_cancel_of_an_unfinished_input)
EACH_MODE(ignores_a_frame_over_the_limit, check_frame_over_the_limit_is_ignored)
EACH_MODE(bounds_unfinished_frames, check_unfinished_frames_do_not_pile_up)
EACH_MODE(acknowledges_restored, check_restored_is_acknowledged)
EACH_MODE(sigterm_stops, check_sigterm_stops)
EACH_MODE(finishes_what_came_before_stop, check_stop)

/* One call of one function: what goes in, what comes out. */
struct call_case {
    const char *handler;
    const char *input;
    enum status_code code;
    const char *output;
};

static const struct call_case call_cases[] = {
    {"functions.py:same", "{\"a\": [1, 2.5, null, \"\\u00e9\"]}", STATUS_OK,
     "{\"a\":[1,2.5,null,\"\xc3\xa9\"]}"},
    {"functions.py:same", "not json", STATUS_OK, "not json"},
    {"functions.py:same", "", STATUS_OK, "null"},
    {"functions.py:kind", "not json", STATUS_OK, "\"bytes\""},
    {"functions.py:kind", "[1]", STATUS_OK, "\"list\""},
    {"functions.py:echo", "[1,  2]", STATUS_OK, "[1,  2]"},
    {"functions.py:nothing", "1", STATUS_OK, "\"called\""},
    {"functions.py:about", "1", STATUS_OK, "[\"" FIRST "\",true,false]"},
    {"functions.py:about_by_name", "1", STATUS_OK, "[2,\"" FIRST "\"]"},
    {"functions.py:wrapped", "1", STATUS_OK, "\"bytes " FIRST "\""},
    {"functions.py:thing.method", "1", STATUS_OK, "[\"method\",1]"},
    {"functions.py:Thing.fixed", "1", STATUS_OK, "[\"fixed\",1]"},
    {"json.py:named", "1", STATUS_OK, "\"json.py\""},
    {"functions.py:leaves", "1", STATUS_FAILED,
     "SystemExit: 3\n  functions.py:56 in leaves: sys.exit(3)"},
    {"functions.py:unfit", "1", STATUS_FAILED,
     "the result is neither bytes nor JSON: result has the type object"},
    {"functions.py:too_much", "1", STATUS_LIMIT,
     "the output of 4194305 bytes is over the limit of 4194304 bytes; a spawn can return up to 1 "
     "GiB"},
};

static void calls_functions_of_many_shapes(void **)
{
    for (size_t i = 0; i < countof(call_cases); i++) {
        const struct call_case *c = &call_cases[i];
        struct harness h;
        ready(&h, c->handler, one_env, 1);
        harness_invoke(&h, 1, c->input);
        harness_expect(&h, 1, c->code, c->output);
        harness_stop(&h);
    }
}

static void an_exception_says_what_and_where(void **)
{
    struct harness h;
    ready(&h, "functions.py:fails_deep", one_env, 1);
    harness_invoke(&h, 1, "1");
    harness_expect(&h, 1, STATUS_FAILED,
                   "KeyError: 'deep'\n  functions.py:52 in fails_deep: inner()\n"
                   "  functions.py:48 in inner: raise KeyError(\"deep\")");
    harness_expect_log(&h, "Traceback (most recent call last)");
    harness_stop(&h);
}

static void what_it_prints_is_in_the_log(void **)
{
    struct harness h;
    ready(&h, "functions.py:fails", one_env, 1);
    harness_invoke(&h, 1, "1");
    harness_expect_prefix(&h, 1, STATUS_FAILED, "ValueError: no such thing\n");
    harness_expect_log(&h, "about to fail\n");
    harness_stop(&h);
}

static void an_async_exception_fails_the_invocation(void **)
{
    struct harness h;
    ready(&h, "functions.py:async_fails", one_env, 1);
    harness_invoke(&h, 1, "1");
    harness_expect_prefix(&h, 1, STATUS_FAILED, "ValueError: no such thing\n  functions.py:");
    harness_stop(&h);
}

static void a_crash_ends_the_process(void **)
{
    static const char *const handlers[] = {"functions.py:crashes", "functions.py:dies"};
    for (int i = 0; i < 2; i++) {
        struct harness h;
        ready(&h, handlers[i], one_env, 1);
        harness_invoke(&h, 1, "1");
        assert_true(harness_wait(&h) != 0);
        harness_close(&h);
    }
}

static void meet(const char *handler)
{
    struct harness h;
    ready(&h, handler, eight_env, 8);
    for (uint64_t id = 1; id <= 8; id++) {
        harness_invoke(&h, id, "1");
    }
    for (uint64_t id = 1; id <= 8; id++) {
        const struct runner_frame *f = harness_receive(&h);
        assert_int_equal(f->status, STATUS_OK);
        assert_true(bytes_equal(f->data, bytes_of("\"met\"", 5)));
    }
    harness_stop(&h);
}

static void threads_run_at_once(void **)
{
    meet("functions.py:meets");
}

static void coroutines_run_at_once(void **)
{
    meet("functions.py:async_meets");
}

static void cancel_is_seen_by_a_thread(void **)
{
    struct harness h;
    ready(&h, "functions.py:waits", eight_env, 8);
    harness_invoke(&h, 5, "1");
    harness_expect_log(&h, "waiting");
    harness_send(&h, RUNNER_CANCEL, 5, 0, nullptr, 0);
    harness_expect(&h, 5, STATUS_OK, "\"gave up\"");
    harness_stop(&h);
}

static void cancel_ends_a_coroutine(void **)
{
    struct harness h;
    ready(&h, "functions.py:async_waits", eight_env, 8);
    harness_invoke(&h, 5, "1");
    harness_expect_log(&h, "waiting");
    harness_send(&h, RUNNER_CANCEL, 5, 0, nullptr, 0);
    harness_expect(&h, 5, STATUS_CANCELED, "canceled");
    harness_invoke(&h, 6, "1");
    harness_send(&h, RUNNER_CANCEL, 6, 0, nullptr, 0);
    harness_expect_prefix(&h, 6, STATUS_CANCELED, "canceled");
    harness_stop(&h);
}

static void the_deadline_ends_a_coroutine(void **)
{
    struct harness h;
    ready(&h, "functions.py:async_waits", eight_env, 8);
    harness_send(&h, RUNNER_INVOKE, 5, 50, "1", 1);
    harness_expect_prefix(&h, 5, STATUS_TIMEOUT, "");
    harness_stop(&h);
}

static void refuses_more_than_it_offered(void **)
{
    struct harness h;
    ready(&h, "functions.py:async_waits", eight_env, 8);
    for (uint64_t id = 1; id <= 9; id++) {
        harness_invoke(&h, id, "1");
    }
    harness_expect_prefix(&h, 9, STATUS_LIMIT, "more concurrent invocations");
    for (uint64_t id = 1; id <= 8; id++) {
        harness_send(&h, RUNNER_CANCEL, id, 0, nullptr, 0);
        harness_expect_prefix(&h, id, STATUS_CANCELED, "canceled");
    }
    harness_stop(&h);
}

static void a_result_makes_room_at_once(void **)
{
    struct harness h;
    ready(&h, "functions.py:echo", eight_env, 8);
    uint64_t id = 1;
    while (id <= 8) {
        harness_invoke(&h, id++, "x");
    }
    for (int i = 0; i < 1000; i++) {
        assert_int_equal(harness_receive(&h)->status, STATUS_OK);
        harness_invoke(&h, id++, "x");
    }
    for (int i = 0; i < 8; i++) {
        assert_int_equal(harness_receive(&h)->status, STATUS_OK);
    }
    harness_stop(&h);
}

static void restored_changes_random_numbers(void **)
{
    char drawn[3][32];
    static const uint8_t seeds[3] = {1, 2, 1};
    for (int i = 0; i < 3; i++) {
        struct harness h;
        ready(&h, "functions.py:draws", one_env, 1);
        uint8_t entropy[48] = {seeds[i]};
        entropy[47] = 7;
        harness_send(&h, RUNNER_RESTORED, 1, 123, entropy, sizeof entropy);
        assert_int_equal(harness_receive(&h)->status, STATUS_OK);
        harness_expect_log(&h, "restored with 7 at 123");
        harness_invoke(&h, 2, "1");
        const struct runner_frame *f = harness_receive(&h);
        (void)snprintf(drawn[i], sizeof drawn[i], "%.*s", (int)f->data.size,
                       (const char *)f->data.data);
        harness_stop(&h);
    }
    assert_string_not_equal(drawn[0], drawn[1]);
    assert_string_equal(drawn[0], drawn[2]);
}

/* A function that cannot be loaded: the exit code and the words in the log. */
static void expect_load_failure(const char *handler, const char *log)
{
    struct harness h;
    struct command c = command_of(handler);
    harness_start(&h, c.argv, one_env);
    int status = harness_wait(&h);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 3);
    harness_expect_log(&h, log);
    harness_close(&h);
}

static void says_why_it_cannot_load(void **)
{
    expect_load_failure("absent.py:f", "no file absent.py in the code");
    expect_load_failure("functions.py:absent", "functions.py has no function absent");
    expect_load_failure("functions.py:MET", "functions.py has no function MET");
    expect_load_failure("broken.py:never", "No module named 'no_such_module'");
    expect_load_failure("stops.py:never", "SystemExit: not today");
    expect_load_failure("../functions/functions.py:echo", "is not inside the function's directory");
    expect_load_failure("functions.py", "is not FILE.py:FUNCTION");
}

static void parks_when_a_snapshot_is_wanted(void **)
{
    struct harness h;
    static const char *const env[] = {"SKEP_CONCURRENCY=8", "SKEP_SNAPSHOT=memory", nullptr};
    ready(&h, "functions.py:echo", env, 8);
    assert_int_equal(harness_receive(&h)->type, RUNNER_PARK);
    harness_stop(&h);
}

static void send_restored(struct harness *h, uint64_t id, const char *instance)
{
    uint8_t data[48 + 16] = {1, 2, 3};
    memcpy(data + 48, instance, strlen(instance));
    harness_send(h, RUNNER_RESTORED, id, 123, data, 48 + strlen(instance));
}

static void hooks_are_called_around_a_snapshot(void **)
{
    static const char *const env[] = {"SKEP_CONCURRENCY=1", "SKEP_SNAPSHOT=memory",
                                      "SKEP_INSTANCE=i-old", nullptr};
    static const char *const handlers[] = {"hooks.py:handle", "hooks.py:async_handle"};
    for (size_t i = 0; i < 2; i++) {
        struct harness h;
        ready(&h, handlers[i], env, 1);
        harness_expect_log(&h, "before the snapshot");
        const struct runner_frame *f = harness_receive(&h);
        assert_int_equal(f->type, RUNNER_PARK);
        assert_int_equal(f->status, STATUS_OK);
        send_restored(&h, 1, "i-new");
        assert_int_equal(harness_receive(&h)->status, STATUS_OK);
        harness_expect_log(&h, "numpy seeded with 624 words");
        harness_expect_log(&h, "restored as i-new, names fresh: True");
        harness_invoke(&h, 2, "1");
        harness_expect(&h, 2, STATUS_OK, "\"i-new\"");
        send_restored(&h, 3, "i-bad");
        assert_int_equal(harness_receive(&h)->status, STATUS_FAILED);
        harness_stop(&h);
    }
}

static void a_failed_hook_asks_for_no_snapshot(void **)
{
    struct harness h;
    static const char *const env[] = {"SKEP_CONCURRENCY=1", "SKEP_SNAPSHOT=memory", "HOOK_FAILS=1",
                                      "SKEP_INSTANCE=i-old", nullptr};
    ready(&h, "hooks.py:handle", env, 1);
    const struct runner_frame *f = harness_receive(&h);
    assert_int_equal(f->type, RUNNER_PARK);
    assert_int_equal(f->status, STATUS_FAILED);
    static const char why[] = "ValueError: a connection is open";
    assert_true(f->data.size > strlen(why));
    assert_memory_equal(f->data.data, why, strlen(why));
    harness_invoke(&h, 2, "1"); /* It serves all the same. */
    harness_expect(&h, 2, STATUS_OK, "\"i-old\"");
    harness_stop(&h);
}

/* As process 1 of a pid namespace, where it is allowed. */
static bool ready_as_process_one(struct harness *h, const char *handler)
{
    if (system("unshare -r -p -f --mount-proc true 2>/dev/null") != 0) {
        return false;
    }
    const char *const argv[] = {"/usr/bin/unshare",
                                "-r",
                                "-p",
                                "-f",
                                "--mount-proc",
                                "--kill-child",
                                "/usr/bin/python3",
                                "-I",
                                "-B",
                                RUNNER_PROGRAM,
                                FUNCTIONS_FOLDER,
                                handler,
                                nullptr};
    harness_ready(h, argv, one_env, 1);
    return true;
}

static void process_one_reaps_orphans(void **)
{
    struct harness h;
    if (!ready_as_process_one(&h, "functions.py:leaves_orphans")) {
        skip();
    }
    /* An orphan may end after the look that follows its invocation, but not after many. */
    uint64_t most = 0;
    for (uint64_t id = 1; id <= 50; id++) {
        harness_invoke(&h, id, "1");
        const struct runner_frame *f = harness_receive(&h);
        assert_int_equal(f->status, STATUS_OK);
        uint64_t zombies = strtoull((const char *)f->data.data, nullptr, 10);
        most = zombies > most ? zombies : most;
    }
    assert_in_range(most, 0, 20);
    harness_stop(&h);
}

static void process_one_leaves_children_to_the_function(void **)
{
    struct harness h;
    if (!ready_as_process_one(&h, "functions.py:starts_or_asks")) {
        skip();
    }
    harness_invoke(&h, 1, "1");
    harness_expect(&h, 1, STATUS_OK, "\"started\"");
    harness_invoke(&h, 2, "1");
    harness_expect(&h, 2, STATUS_OK, "7");
    harness_stop(&h);
}

static void a_forked_child_answers_nothing(void **)
{
    static const char *const *const modes[] = {one_env, eight_env};
    for (size_t i = 0; i < 2; i++) {
        struct harness h;
        ready(&h, "functions.py:forks", modes[i], i == 0 ? 1 : 8);
        harness_invoke(&h, 1, "\"exit\"");
        harness_expect(&h, 1, STATUS_OK, "5");
        harness_invoke(&h, 2, "\"fail\"");
        harness_expect(&h, 2, STATUS_OK, "1");
        harness_invoke(&h, 3, "\"return\"");
        harness_expect(&h, 3, STATUS_OK, "0");
        harness_stop(&h);
    }
}

static void sigterm_ends_a_forked_child_alone(void **)
{
    struct harness h;
    ready(&h, "functions.py:terminates", one_env, 1);
    for (uint64_t id = 1; id <= 20; id++) {
        harness_invoke(&h, id, "1");
        harness_expect(&h, id, STATUS_OK, "-15");
    }
    harness_stop(&h);
}

static void cancel_is_seen_on_the_only_thread(void **)
{
    struct harness h;
    ready(&h, "functions.py:waits", one_env, 1);
    harness_invoke(&h, 5, "1");
    harness_expect_log(&h, "waiting");
    harness_invoke(&h, 6, "1"); /* What comes before the CANCEL is not lost. */
    harness_send(&h, RUNNER_CANCEL, 5, 0, nullptr, 0);
    harness_expect(&h, 5, STATUS_OK, "\"gave up\"");
    harness_send(&h, RUNNER_CANCEL, 6, 0, nullptr, 0);
    harness_expect(&h, 6, STATUS_OK, "\"gave up\"");
    harness_stop(&h);
}

static void information_is_logged(void **)
{
    struct harness h;
    ready(&h, "functions.py:informs", one_env, 1);
    harness_invoke(&h, 1, "1");
    harness_expect(&h, 1, STATUS_OK, "null");
    harness_expect_log(&h, "the order was taken");
    harness_stop(&h);
}

static void json_is_read_as_windows_writes_it(void **)
{
    static const struct {
        const char *input;
        size_t size;
        const char *output;
    } cases[] = {
        {"\xef\xbb\xbf[1]", 6, "\"list\""},   {"\xff\xfe[\0\x31\0]\0", 8, "\"list\""},
        {"\xfe\xff\0\x37", 4, "\"int\""},     {"[\0\x31\0]\0", 6, "\"list\""},
        {"\x31\0", 2, "\"bytes\""},           {"\xff\xfe\0", 3, "\"bytes\""},
        {"\xef\xbb\xbfname", 7, "\"bytes\""},
    };
    struct harness h;
    ready(&h, "functions.py:kind", one_env, 1);
    for (size_t i = 0; i < countof(cases); i++) {
        harness_send(&h, RUNNER_INVOKE, i, 0, cases[i].input, cases[i].size);
        harness_expect(&h, i, STATUS_OK, cases[i].output);
    }
    harness_stop(&h);
}

static void an_error_says_that_the_input_is_not_json(void **)
{
    static const struct {
        const char *input;
        const char *why;
    } cases[] = {
        {"{\"a\": 1,}", "the input is not JSON: line 1, column 8: trailing comma"},
        {"{\"a\":\n \"\xf6\"}", "the input is not JSON: line 2, column 3: byte 0xf6 is not UTF-8"},
        {"{\"b\": 1}", nullptr},
        {"\x89PNG", nullptr},
    };
    struct harness h;
    ready(&h, "functions.py:first", one_env, 1);
    for (size_t i = 0; i < countof(cases); i++) {
        harness_invoke(&h, i, cases[i].input);
        const struct runner_frame *f = harness_receive(&h);
        char text[1024];
        (void)snprintf(text, sizeof text, "%.*s", (int)f->data.size, (const char *)f->data.data);
        assert_int_equal(f->status, STATUS_FAILED);
        assert_int_equal(f->arg, 0);
        assert_int_equal(strstr(text, "is not JSON") != nullptr, cases[i].why != nullptr);
        assert_non_null(strstr(text, cases[i].why != nullptr ? cases[i].why : "first"));
    }
    harness_stop(&h);
}

static void a_handler_can_say_that_it_is_final(void **)
{
    struct harness h;
    ready(&h, "functions.py:gives_up", one_env, 1);
    harness_invoke(&h, 1, "1");
    harness_expect_prefix(&h, 1, STATUS_FAILED, "skep.Final: attempt 3\n");
    assert_int_equal(h.last.arg, RUNNER_ARG_FINAL);
    harness_stop(&h);
}

static void sigterm_ends_what_is_over(void **)
{
    struct harness h;
    ready(&h, "functions.py:hangs", one_env, 1);
    harness_send(&h, RUNNER_INVOKE, 1, 50, "1", 1);
    harness_expect_log(&h, "over");
    assert_int_equal(kill(h.pid, SIGTERM), 0);
    harness_expect_prefix(&h, 1, STATUS_FAILED, "SystemExit: ");
    harness_expect_log(&h, "tidied up");
    assert_int_equal(harness_wait(&h), 0);
    harness_close(&h);
}

static void a_function_hears_sigterm_after_stop(void **)
{
    struct harness h;
    ready(&h, "functions.py:own_sigterm", one_env, 1);
    harness_invoke(&h, 1, "1");
    harness_expect(&h, 1, STATUS_OK, "null");
    harness_send(&h, RUNNER_STOP, 0, 0, nullptr, 0);
    assert_int_equal(kill(h.pid, SIGTERM), 0);
    harness_expect_log(&h, "heard the signal");
    assert_int_equal(harness_wait(&h), 0);
    harness_close(&h);
}

static void the_end_of_the_channel_ends_it(void **)
{
    struct harness h;
    ready(&h, "functions.py:echo", one_env, 1);
    (void)shutdown(h.fd, SHUT_WR);
    assert_true(WIFEXITED(harness_wait(&h)));
    harness_close(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        EACH_MODE_TESTS(echoes),
        EACH_MODE_TESTS(takes_an_empty_input),
        EACH_MODE_TESTS(moves_four_mib_both_ways),
        EACH_MODE_TESTS(a_first_packet_resets_the_frame),
        EACH_MODE_TESTS(ignores_malformed_packets),
        EACH_MODE_TESTS(cancels_an_unfinished_input),
        EACH_MODE_TESTS(ignores_a_frame_over_the_limit),
        EACH_MODE_TESTS(bounds_unfinished_frames),
        EACH_MODE_TESTS(acknowledges_restored),
        EACH_MODE_TESTS(sigterm_stops),
        EACH_MODE_TESTS(finishes_what_came_before_stop),
        cmocka_unit_test(calls_functions_of_many_shapes),
        cmocka_unit_test(an_exception_says_what_and_where),
        cmocka_unit_test(what_it_prints_is_in_the_log),
        cmocka_unit_test(an_async_exception_fails_the_invocation),
        cmocka_unit_test(a_crash_ends_the_process),
        cmocka_unit_test(threads_run_at_once),
        cmocka_unit_test(coroutines_run_at_once),
        cmocka_unit_test(cancel_is_seen_by_a_thread),
        cmocka_unit_test(cancel_ends_a_coroutine),
        cmocka_unit_test(the_deadline_ends_a_coroutine),
        cmocka_unit_test(refuses_more_than_it_offered),
        cmocka_unit_test(a_result_makes_room_at_once),
        cmocka_unit_test(restored_changes_random_numbers),
        cmocka_unit_test(says_why_it_cannot_load),
        cmocka_unit_test(parks_when_a_snapshot_is_wanted),
        cmocka_unit_test(hooks_are_called_around_a_snapshot),
        cmocka_unit_test(a_failed_hook_asks_for_no_snapshot),
        cmocka_unit_test(process_one_reaps_orphans),
        cmocka_unit_test(process_one_leaves_children_to_the_function),
        cmocka_unit_test(a_forked_child_answers_nothing),
        cmocka_unit_test(sigterm_ends_a_forked_child_alone),
        cmocka_unit_test(cancel_is_seen_on_the_only_thread),
        cmocka_unit_test(information_is_logged),
        cmocka_unit_test(json_is_read_as_windows_writes_it),
        cmocka_unit_test(an_error_says_that_the_input_is_not_json),
        cmocka_unit_test(a_handler_can_say_that_it_is_final),
        cmocka_unit_test(sigterm_ends_what_is_over),
        cmocka_unit_test(a_function_hears_sigterm_after_stop),
        cmocka_unit_test(the_end_of_the_channel_ends_it),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
