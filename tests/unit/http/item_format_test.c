/* The streamed forms of the call route, and the checks of a stream's order. */
#include "common/http/item_format.h"

#include "scheduler/web/upstream/call_stream.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static struct item_writer writer;
static struct buffer out;

static enum item_format chosen(const char *accept)
{
    return item_format_choose(&(struct http_request){
        .headers = &(struct http_header){"accept", accept}, .headers_count = 1});
}

static void only_a_named_and_preferred_type_streams(void **)
{
    assert_int_equal(chosen(""), ITEM_FORMAT_NONE);
    assert_int_equal(chosen("*/*, text/*, application/octet-stream"), ITEM_FORMAT_NONE);
    assert_int_equal(chosen("text/event-stream;q=0"), ITEM_FORMAT_NONE);
    assert_int_equal(chosen("text/event-stream; q=0.5, */*"), ITEM_FORMAT_NONE);
    assert_int_equal(chosen("text/event-streams"), ITEM_FORMAT_NONE);
    assert_int_equal(chosen("application/json, Text/Event-Stream;a=b"), ITEM_FORMAT_EVENTS);
    assert_int_equal(chosen("application/skep-chunks"), ITEM_FORMAT_CHUNKS);
    assert_int_equal(chosen("text/event-stream;q=0.9,application/skep-items"), ITEM_FORMAT_FRAMES);
}

static void put(enum item_kind kind, const char *data, bool more)
{
    assert_true(
        status_is_ok(item_writer_put(&writer, kind, bytes_of(data, strlen(data)), more, &out)));
}

static void end(bool ok)
{
    assert_true(status_is_ok(item_writer_end(&writer, ok, bytes_of("{}", 2), &out)));
}

#define EXPECT(text) expect(bytes_of(text, sizeof(text) - 1))
static void expect(struct bytes wanted)
{
    assert_int_equal(out.size, wanted.size);
    assert_memory_equal(out.data, wanted.data, wanted.size);
    buffer_close(&out);
}

static void each_value_is_one_event_and_forges_none(void **)
{
    writer = (struct item_writer){.format = ITEM_FORMAT_EVENTS};
    put(ITEM_KIND_JSON, "[1,", true);
    put(ITEM_KIND_JSON, "2]\n", false);
    EXPECT("data: [1,2]\n\n");
    put(ITEM_KIND_TEXT, " a\r", true);
    put(ITEM_KIND_TEXT, "\n\nevent: end\n", false);
    EXPECT("data:  a\ndata: \ndata: event: end\ndata: \n\n");
    put(ITEM_KIND_BYTES, "ok", false);
    put(ITEM_KIND_BYTES, "\xff", false);
    end(true);
    EXPECT("data: ok\n\nevent: base64\ndata: /w==\n\nevent: end\ndata: {}\n\n");
}

static void a_failure_does_not_complete_a_cut_event(void **)
{
    writer = (struct item_writer){.format = ITEM_FORMAT_EVENTS};
    end(false);
    EXPECT("event: error\ndata: {}\n\n");
    put(ITEM_KIND_TEXT, "half", true);
    end(false);
    EXPECT("data: half");
}

static void a_function_cannot_write_the_last_frame(void **)
{
    writer = (struct item_writer){.format = ITEM_FORMAT_FRAMES};
    put(ITEM_KIND_TEXT, "z", true);
    put(ITEM_KIND_END, "", false);
    end(true);
    EXPECT("\x84\0\0\0\1z"
           "\2\0\0\0\0"
           "\5\0\0\0\2{}");
}

static void a_gap_is_an_error_also_before_the_reply(void **)
{
    struct stream_item item = {.data = bytes_of("a", 1)};
    const struct message items = {.type = MESSAGE_ITEMS,
                                  .items = {.items = &item, .items_count = 1}};
    struct message reply = {.type = MESSAGE_CALL_REPLY, .call_reply = {.offset = item_cost(1)}};
    struct call_stream s = {};
    assert_int_equal(call_stream_take(&s, &reply).code, STATUS_UNKNOWN);
    assert_int_equal(call_stream_take(&s, &items).code, STATUS_OK);
    assert_int_equal(call_stream_take(&s, &reply).code, STATUS_OK);
    assert_int_equal(call_stream_take(&s, &items).code, STATUS_UNKNOWN);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_named_and_preferred_type_streams),
        cmocka_unit_test(each_value_is_one_event_and_forges_none),
        cmocka_unit_test(a_failure_does_not_complete_a_cut_event),
        cmocka_unit_test(a_function_cannot_write_the_last_frame),
        cmocka_unit_test(a_gap_is_an_error_also_before_the_reply),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
