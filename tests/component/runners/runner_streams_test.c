/* Items and credit, with each runner in each of its ways to run. */
#include "tests/component/runners/harness.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

enum { FLOOD_BYTES = 1000000 };

struct way {
    const char *argv[7];
    unsigned concurrency;
};

#define PYTHON(handler)                                                                            \
    {"/usr/bin/python3", "-I", "-B", PYTHON_RUNNER, FUNCTIONS_FOLDER, "streams.py:" handler}

static struct way python_one = {PYTHON("plain"), 1}, python_threads = {PYTHON("plain"), 4};
static struct way python_loop = {PYTHON("looping"), 4};
static struct way python_own_loop = {PYTHON("returns_looping"), 1};
static struct way python_tunnel = {PYTHON("tunnel"), 1};
static struct way c_one = {{FUNCTION_PROGRAM}, 1}, c_threads = {{FUNCTION_PROGRAM}, 4};
static struct way c_inline = {{FUNCTION_PROGRAM, "inline"}, 4};
static struct way command = {{COMMAND_RUNNER, "--", FUNCTIONS_FOLDER "/command.sh"}, 4};

static void ready(struct harness *h, const struct way *w)
{
    const char *const env[] = {w->concurrency == 1 ? "SKEP_CONCURRENCY=1" : "SKEP_CONCURRENCY=4",
                               nullptr};
    harness_ready(h, w->argv, env, w->concurrency);
    assert_true((h->last.status & RUNNER_HAS_ITEMS) != 0);
}

static void invoke(struct harness *h, uint64_t id, uint8_t flags, const char *word)
{
    harness_send_packet(h, id, RUNNER_FLAG_FIRST | flags, word, strlen(word));
}

/* Receives items of invocation 1 until they have used up the credit; false: a RESULT came. */
static bool window_receive(struct harness *h, struct item_flow *flow, size_t *bytes)
{
    while (item_flow_is_open(flow)) {
        const struct runner_frame *f = harness_receive(h);
        assert_int_equal(f->id, 1);
        if (f->type == RUNNER_RESULT) {
            return false;
        }
        assert_int_equal(f->type, RUNNER_ITEM);
        assert_true(item_flow_take(flow, f->arg, f->data.size));
        *bytes += f->data.size;
    }
    return true;
}

static void credit_give(struct harness *h, struct item_flow *flow)
{
    assert_true(item_flow_consume(flow, flow->offset));
    harness_send(h, RUNNER_CREDIT, 1, item_flow_until(flow), nullptr, 0);
}

static void a_long_output_arrives_whole_within_its_credit(void **state)
{
    struct harness h;
    struct item_flow flow = {};
    size_t bytes = 0;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS, "flood");
    while (window_receive(&h, &flow, &bytes)) {
        credit_give(&h, &flow);
    }
    assert_int_equal(h.last.status, STATUS_OK);
    assert_int_equal(h.last.arg >> RUNNER_KIND_BITS, flow.offset);
    assert_int_equal(h.last.data.size, 0);
    assert_int_equal(bytes, FLOOD_BYTES);
    harness_stop(&h);
}

static void a_caller_without_items_gets_them_joined(void **state)
{
    struct harness h;
    ready(&h, *state);
    invoke(&h, 1, 0, "flood");
    const struct runner_frame *f = harness_receive(&h);
    assert_int_equal(f->type, RUNNER_RESULT);
    assert_int_equal(f->status, STATUS_OK);
    assert_int_equal(f->data.size, FLOOD_BYTES);
    assert_int_equal(f->arg >> RUNNER_KIND_BITS, 0);
    invoke(&h, 2, 0, "endless");
    harness_expect_prefix(&h, 2, STATUS_LIMIT, "the ");
    harness_stop(&h);
}

/* The next frame is not an item, so none was sent without credit. */
static void a_cancel_ends_a_handler_that_waits_for_credit(void **state)
{
    struct harness h;
    struct item_flow flow = {};
    size_t bytes = 0;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS, "endless");
    assert_true(window_receive(&h, &flow, &bytes));
    harness_send(&h, RUNNER_CANCEL, 1, 0, nullptr, 0);
    harness_expect_prefix(&h, 1, STATUS_CANCELED, "");
    harness_expect_log(&h, "tidied up");
    harness_stop(&h);
}

static void a_stream_without_credit_holds_up_no_other(void **state)
{
    struct harness h;
    struct item_flow flow = {};
    size_t bytes = 0;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS, "endless");
    assert_true(window_receive(&h, &flow, &bytes));
    invoke(&h, 2, 0, "other");
    harness_expect_prefix(&h, 2, STATUS_OK, "other");
    harness_close(&h);
}

static void invocations_that_arrive_during_a_stream_run_after_it(void **state)
{
    struct harness h;
    struct item_flow flow = {};
    size_t bytes = 0;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS, "flood");
    assert_true(window_receive(&h, &flow, &bytes));
    invoke(&h, 2, 0, "second");
    invoke(&h, 3, 0, "third");
    do {
        credit_give(&h, &flow);
    } while (window_receive(&h, &flow, &bytes));
    harness_expect(&h, 2, STATUS_OK, "second");
    harness_expect(&h, 3, STATUS_OK, "third");
    harness_stop(&h);
}

static void a_failure_follows_the_items_before_it(void **state)
{
    struct harness h;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS, "breaks");
    assert_int_equal(harness_receive(&h)->type, RUNNER_ITEM);
    assert_memory_equal(h.last.data.data, "one", 3);
    harness_expect_prefix(&h, 1, STATUS_FAILED, "");
    harness_stop(&h);
}

static void item_expect(struct harness *h, enum item_kind kind, const char *text)
{
    const struct runner_frame *f = harness_receive(h);
    assert_int_equal(f->type, RUNNER_ITEM);
    assert_int_equal(f->status, kind);
    assert_int_equal(f->data.size, strlen(text));
    assert_memory_equal(f->data.data, text, f->data.size);
}

static void each_yield_is_an_item_of_its_kind(void **state)
{
    struct harness h;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS | RUNNER_FLAG_EXPLICIT, "kinds");
    item_expect(&h, ITEM_KIND_TEXT, "text");
    item_expect(&h, ITEM_KIND_BYTES, "bytes");
    item_expect(&h, ITEM_KIND_JSON, "{\"a\":[1]}\n");
    item_expect(&h, ITEM_KIND_TEXT, "");
    harness_expect(&h, 1, STATUS_OK, "");
    invoke(&h, 2, 0, "kinds");
    harness_expect(&h, 2, STATUS_OK, "textbytes{\"a\":[1]}\n");
    invoke(&h, 3, RUNNER_FLAG_ITEMS, "unfit");
    harness_expect_prefix(&h, 3, STATUS_FAILED, "a yielded value is neither bytes nor JSON");
    harness_stop(&h);
}

static void a_command_streams_only_when_asked(void **state)
{
    struct harness h;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS | RUNNER_FLAG_EXPLICIT, "word");
    harness_expect(&h, 1, STATUS_OK, "word\n");
    harness_stop(&h);
}

static void input_send(struct harness *h, enum item_kind kind, uint64_t offset, size_t size)
{
    static uint8_t packet[RUNNER_PACKET_BYTES_MAX];
    const struct runner_header head = {.type = RUNNER_ITEM,
                                       .flags = RUNNER_FLAG_FIRST,
                                       .status = (uint16_t)kind,
                                       .size = (uint32_t)size,
                                       .id = 1,
                                       .arg = offset};
    harness_send_raw(h, packet, runner_header_encode(&head, packet) + size);
}

static void input_earns_credit_until_it_ends(void **state)
{
    struct harness h;
    ready(&h, *state);
    invoke(&h, 1, RUNNER_FLAG_ITEMS | RUNNER_FLAG_HTTP, "");
    item_expect(&h, ITEM_KIND_HTTP, "101");
    input_send(&h, ITEM_KIND_HTTP, 0, ITEM_DATA_MAX);
    assert_int_equal(harness_receive(&h)->type, RUNNER_CREDIT);
    assert_int_equal(h.last.arg, item_cost(ITEM_DATA_MAX) + ITEM_WINDOW_BYTES);
    assert_int_equal(harness_receive(&h)->data.size, ITEM_DATA_MAX);
    input_send(&h, ITEM_KIND_END, item_cost(ITEM_DATA_MAX), 0);
    harness_expect(&h, 1, STATUS_OK, "bye");
    assert_int_equal(h.last.arg,
                     runner_result_arg(ITEM_KIND_HTTP, item_cost(3) + item_cost(ITEM_DATA_MAX)));
    harness_stop(&h);
}

#define TEST(name, way) {#name " (" #way ")", name, nullptr, nullptr, &(way)}
#define PYTHON_WAYS(name)                                                                          \
    TEST(name, python_one), TEST(name, python_threads), TEST(name, python_loop),                   \
        TEST(name, python_own_loop)
#define ALL_WAYS(name)                                                                             \
    PYTHON_WAYS(name), TEST(name, c_one), TEST(name, c_threads), TEST(name, c_inline),             \
        TEST(name, command)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ALL_WAYS(a_long_output_arrives_whole_within_its_credit),
        ALL_WAYS(a_caller_without_items_gets_them_joined),
        ALL_WAYS(a_cancel_ends_a_handler_that_waits_for_credit),
        ALL_WAYS(a_failure_follows_the_items_before_it),
        TEST(a_stream_without_credit_holds_up_no_other, python_threads),
        TEST(a_stream_without_credit_holds_up_no_other, python_loop),
        TEST(a_stream_without_credit_holds_up_no_other, c_threads),
        TEST(a_stream_without_credit_holds_up_no_other, command),
        TEST(invocations_that_arrive_during_a_stream_run_after_it, c_inline),
        PYTHON_WAYS(each_yield_is_an_item_of_its_kind),
        TEST(a_command_streams_only_when_asked, command),
        TEST(input_earns_credit_until_it_ends, python_tunnel),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
