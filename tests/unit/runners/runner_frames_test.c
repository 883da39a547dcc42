/* Packets to frames and back. */
#include "common/runner/runner_frames.h"

#include "common/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static uint8_t packet[RUNNER_PACKET_BYTES_MAX];

/* A packet in `packet`. */
static struct bytes make(uint8_t type, uint8_t flags, uint64_t id, const void *data, size_t size)
{
    struct runner_header h = {
        .type = type, .flags = flags, .size = (uint32_t)size, .id = id, .arg = 7};
    (void)runner_header_encode(&h, packet);
    if (size > 0) {
        memcpy(packet + RUNNER_HEADER_BYTES, data, size);
    }
    return bytes_of(packet, RUNNER_HEADER_BYTES + size);
}

/* The header has these bytes, with "hi" behind it, and they are read as that header. */
static void both_ways(const struct runner_header *h, struct bytes golden)
{
    uint8_t out[RUNNER_HEADER_BYTES_MAX];
    size_t size = runner_header_encode(h, out);
    assert_int_equal(size + 2, golden.size);
    assert_memory_equal(out, golden.data, size);
    struct runner_header read = {};
    struct bytes data = {};
    assert_true(status_is_ok(runner_packet_decode(golden, &read, &data, nullptr)));
    assert_memory_equal(&read, h, sizeof read);
    assert_true(bytes_equal(data, bytes_of("hi", 2)));
}

static void golden_bytes(void **)
{
    static const uint8_t golden[] = {
        3,    3,    14,   0,    2,    0,    0,    0,    0x08, 0x07, 0x06, 0x05, 0x04,
        0x03, 0x02, 0x01, 0x18, 0x17, 0x16, 0x15, 0x14, 0x13, 0x12, 0x11, 'h',  'i',
    };
    struct runner_header h = {
        .type = RUNNER_RESULT,
        .flags = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE,
        .status = STATUS_FAILED,
        .size = 2,
        .id = 0x0102030405060708,
        .arg = 0x1112131415161718,
    };
    both_ways(&h, bytes_of(golden, sizeof golden));
}

static void an_invocation_has_its_name_in_front(void **)
{
    static const uint8_t golden[] = {
        2, 5, 0, 0, 18, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0,   0,
        0, 0, 0, 2, 1,  0, 0, 0, 0, 0, 0, 4, 3, 0, 0, 0, 0, 0, 0, 'h', 'i',
    };
    const struct runner_header h = {
        .type = RUNNER_INVOKE,
        .flags = RUNNER_FLAG_FIRST,
        .size = 2,
        .id = 9,
        .arg = 7,
        .invocation = {.high = 0x0102, .low = 0x0304},
    };
    both_ways(&h, bytes_of(golden, sizeof golden));
}

static void expect_refused(struct bytes from, const char *text)
{
    struct runner_header h = {.type = 99};
    struct bytes data = {};
    struct errmsg msg = {};
    assert_int_equal(runner_packet_decode(from, &h, &data, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, text);
    assert_int_equal(h.type, 99);
}

static void refuses_malformed_packets(void **)
{
    expect_refused(bytes_of(nullptr, 0), "packet of 0 bytes is shorter than its header");
    struct bytes p = make(RUNNER_INVOKE, RUNNER_FLAG_FIRST, 1, "abc", 3);
    expect_refused(bytes_of(p.data, 23), "packet of 23 bytes is shorter than its header");
    expect_refused(bytes_of(p.data, p.size - 1), "packet says 3 data bytes and has 2");
    expect_refused(bytes_of(p.data, p.size + 1), "packet says 3 data bytes and has 4");
    expect_refused(make(0, RUNNER_FLAG_FIRST, 1, nullptr, 0), "packet has unknown type 0");
    expect_refused(make(19, RUNNER_FLAG_FIRST, 1, nullptr, 0), "packet has unknown type 19");
    expect_refused(make(RUNNER_STOP, 64, 1, nullptr, 0), "packet has unknown flags 0x40");
    expect_refused(make(RUNNER_INVOKE, RUNNER_FLAG_NAMED, 1, packet, 16),
                   "packet of type 2 has no name");
    expect_refused(make(RUNNER_INVOKE, RUNNER_FLAG_NAMED | RUNNER_FLAG_FIRST, 1, packet, 15),
                   "packet of type 2 has no name");
    expect_refused(make(RUNNER_CANCEL, RUNNER_FLAG_NAMED | RUNNER_FLAG_FIRST, 1, packet, 16),
                   "packet of type 4 has no name");
    (void)make(RUNNER_INVOKE, RUNNER_FLAG_FIRST, 1, nullptr, 0);
    packet[6] = 1;
    expect_refused(bytes_of(packet, sizeof packet),
                   "packet of 65536 data bytes is over the limit of 32768");
}

/* Takes a packet that must be good; says whether it ended a frame. */
static bool take(struct runner_frames *f, struct bytes p, struct runner_frame *out)
{
    bool complete = false;
    assert_true(status_is_ok(runner_frames_take(f, p, out, &complete, nullptr)));
    return complete;
}

static void round_trip_with(size_t size, struct id128 invocation, struct bytes trace)
{
    uint8_t *data = malloc(size + 1);
    assert_non_null(data);
    for (size_t i = 0; i < size; i++) {
        data[i] = (uint8_t)(i * 31 >> 3);
    }
    struct runner_frame sent = {RUNNER_INVOKE,        RUNNER_FLAG_ITEMS, STATUS_FAILED, 5, 6,
                                bytes_of(data, size), invocation,        trace};
    struct runner_split split;
    assert_true(status_is_ok(runner_split_init(&split, &sent, nullptr)));
    struct runner_frames f = {};
    struct runner_frame got = {};
    size_t packets = 0;
    bool complete = false;
    while (!runner_split_done(&split)) {
        struct bytes part;
        assert_false(complete);
        size_t header = runner_split_packet(&split, packet, &part);
        if (part.size > 0) {
            memcpy(packet + header, part.data, part.size);
        }
        complete = take(&f, bytes_of(packet, header + part.size), &got);
        runner_split_advance(&split);
        packets++;
    }
    assert_true(complete);
    size_t whole = size + (id_is_zero(invocation) ? 0 : RUNNER_NAME_BYTES) +
                   (trace.size > 0 ? 2 + trace.size : 0);
    size_t expected = whole == 0 ? 1 : (whole - 1) / RUNNER_PACKET_DATA_MAX + 1;
    assert_int_equal(packets, expected);
    assert_int_equal(got.type, sent.type);
    assert_int_equal(got.status, sent.status);
    assert_int_equal(got.id, sent.id);
    assert_int_equal(got.arg, sent.arg);
    assert_int_equal(id_compare(got.invocation, invocation), 0);
    assert_true(bytes_equal(got.data, sent.data));
    assert_true(bytes_equal(got.trace, trace));
    assert_int_equal(f.open_count, 0);
    runner_frames_close(&f);
    free(data);
}

static void round_trip(size_t size, struct id128 invocation)
{
    round_trip_with(size, invocation, bytes_of(nullptr, 0));
}

static void a_trace_survives_with_data_of_all_sizes(void **)
{
    uint8_t trace[RUNNER_TRACE_BYTES_MAX];
    memset(trace, 'v', sizeof trace); /* As flags, it announces a scheduled time. */
    const size_t fits = RUNNER_PACKET_BYTES_MAX - RUNNER_HEADER_BYTES_MAX;
    const size_t sizes[] = {0, fits, fits + 1, RUNNER_FRAME_BYTES_MAX};
    for (size_t i = 0; i < countof(sizes); i++) {
        round_trip_with(sizes[i], (struct id128){1, 2}, bytes_of(trace, sizeof trace));
    }
}

static void a_traced_packet_needs_a_name_and_a_trace_within_bounds(void **)
{
    static const char why[] = "traced packet lacks its name or its trace";
    const uint8_t named = RUNNER_FLAG_FIRST | RUNNER_FLAG_NAMED;
    uint8_t data[RUNNER_NAME_BYTES + 2 + RUNNER_TRACE_BYTES_MAX + 1] = {1};
    const size_t sizes[] = {RUNNER_TRACE_HEAD_BYTES + TRACE_PARENT_BYTES - 1,
                            RUNNER_TRACE_HEAD_BYTES + TRACE_CONTEXT_BYTES_MAX + 1};
    for (size_t i = 0; i < 2; i++) {
        data[RUNNER_NAME_BYTES] = (uint8_t)sizes[i];
        data[RUNNER_NAME_BYTES + 1] = (uint8_t)(sizes[i] >> 8);
        expect_refused(make(RUNNER_INVOKE_TRACED, named, 1, data, sizeof data), why);
    }
    data[RUNNER_NAME_BYTES]--;
    expect_refused(make(RUNNER_INVOKE_TRACED, named, 1, data, RUNNER_NAME_BYTES + sizes[1]), why);
    expect_refused(make(RUNNER_INVOKE_TRACED, RUNNER_FLAG_FIRST, 1, data + RUNNER_NAME_BYTES,
                        sizeof data - RUNNER_NAME_BYTES),
                   why);
}

static void a_scheduled_time_travels_with_or_without_a_context(void **)
{
    static const char parent[] = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    uint8_t room[RUNNER_TRACE_BYTES_MAX];
    struct runner_trace t = {};
    assert_int_equal(runner_trace_encode(&t, room).size, 0);
    t.scheduled_ms = 0x0102030405;
    struct bytes made = runner_trace_encode(&t, room);
    assert_int_equal(made.size, 17);
    assert_memory_equal(made.data, "\0\0\0\0\0\0\0\0\2\5\4\3\2\1\0\0\0", 17);
    round_trip_with(3, (struct id128){1, 2}, made);
    for (size_t size = 0; size < made.size; size++) {
        assert_false(runner_trace_is_valid(bytes_of(made.data, size)));
    }
    t.context = bytes_of(parent, strlen(parent));
    const struct runner_trace back = runner_trace_decode(runner_trace_encode(&t, room));
    assert_int_equal(back.scheduled_ms, t.scheduled_ms);
    assert_true(bytes_equal(back.context, t.context));
}

static void frames_of_all_sizes_survive(void **)
{
    static const size_t sizes[] = {0,
                                   1,
                                   RUNNER_PACKET_DATA_MAX - 1,
                                   RUNNER_PACKET_DATA_MAX,
                                   RUNNER_PACKET_DATA_MAX + 1,
                                   2 * RUNNER_PACKET_DATA_MAX,
                                   RUNNER_FRAME_BYTES_MAX - 1,
                                   RUNNER_FRAME_BYTES_MAX};
    for (size_t i = 0; i < countof(sizes); i++) {
        round_trip(sizes[i], (struct id128){});
        round_trip(sizes[i], (struct id128){1, 2});
    }
}

static void a_frame_over_the_limit_is_not_sent(void **)
{
    struct runner_frame frame = {.data = {packet, RUNNER_FRAME_BYTES_MAX + 1}};
    struct runner_split split = {.sent = 99};
    struct errmsg msg = {};
    assert_int_equal(runner_split_init(&split, &frame, &msg).code, STATUS_LIMIT);
    assert_int_equal(split.sent, 99);
}

static void a_frame_over_the_limit_is_dropped(void **)
{
    static const uint8_t block[RUNNER_PACKET_DATA_MAX];
    struct runner_frames f = {};
    struct runner_frame out = {};
    uint8_t flags = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
    for (size_t size = 0; size < RUNNER_FRAME_BYTES_MAX; size += sizeof block) {
        assert_false(take(&f, make(RUNNER_INVOKE, flags, 1, block, sizeof block), &out));
        flags = RUNNER_FLAG_MORE;
    }
    bool complete = false;
    struct bytes p = make(RUNNER_INVOKE, 0, 1, block, 1);
    assert_int_equal(runner_frames_take(&f, p, &out, &complete, nullptr).code, STATUS_LIMIT);
    assert_false(complete);
    assert_int_equal(f.open_count, 0);
    assert_int_equal(f.dropped_count, 1);
    runner_frames_close(&f);
}

static void frames_may_interleave(void **)
{
    struct runner_frames f = {};
    struct runner_frame out = {};
    uint8_t begin = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 1, "a", 1), &out));
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 2, "x", 1), &out));
    assert_true(take(&f, make(RUNNER_CANCEL, RUNNER_FLAG_FIRST, 1, nullptr, 0), &out));
    assert_int_equal(out.type, RUNNER_CANCEL);
    assert_true(take(&f, make(RUNNER_INVOKE, 0, 1, "b", 1), &out));
    assert_true(bytes_equal(out.data, bytes_of("ab", 2)));
    assert_true(take(&f, make(RUNNER_INVOKE, 0, 2, "y", 1), &out));
    assert_true(bytes_equal(out.data, bytes_of("xy", 2)));
    runner_frames_close(&f);
}

static void a_first_packet_drops_the_unfinished_frame(void **)
{
    struct runner_frames f = {};
    struct runner_frame out = {};
    uint8_t begin = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 1, "old", 3), &out));
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 1, "new", 3), &out));
    assert_true(take(&f, make(RUNNER_INVOKE, 0, 1, "er", 2), &out));
    assert_true(bytes_equal(out.data, bytes_of("newer", 5)));
    assert_int_equal(f.dropped_count, 1);
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 1, "old", 3), &out));
    assert_true(take(&f, make(RUNNER_INVOKE, RUNNER_FLAG_FIRST, 1, "short", 5), &out));
    assert_int_equal(f.open_count, 0);
    runner_frames_close(&f);
}

static void a_tail_without_a_head_is_refused(void **)
{
    struct runner_frames f = {};
    struct runner_frame out = {.id = 42};
    bool complete = false;
    struct errmsg msg = {};
    struct bytes p = make(RUNNER_INVOKE, 0, 3, "x", 1);
    assert_int_equal(runner_frames_take(&f, p, &out, &complete, &msg).code, STATUS_INVALID);
    assert_string_equal(msg.text, "packet continues frame 3, which was never started");
    assert_int_equal(out.id, 42);
    p = make(RUNNER_RESULT, RUNNER_FLAG_MORE, 3, "x", 1);
    assert_int_equal(runner_frames_take(&f, p, &out, &complete, &msg).code, STATUS_INVALID);
    assert_int_equal(f.open_count, 0);
}

static void the_oldest_unfinished_frame_makes_room(void **)
{
    struct runner_frames f = {};
    struct runner_frame out = {};
    uint8_t begin = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
    for (uint64_t id = 0; id <= RUNNER_FRAMES_OPEN_MAX; id++) {
        assert_false(take(&f, make(RUNNER_INVOKE, begin, id, "a", 1), &out));
    }
    assert_int_equal(f.open_count, RUNNER_FRAMES_OPEN_MAX);
    assert_int_equal(f.dropped_count, 1);
    bool complete = false;
    struct bytes p = make(RUNNER_INVOKE, 0, 0, "b", 1);
    assert_int_equal(runner_frames_take(&f, p, &out, &complete, nullptr).code, STATUS_INVALID);
    for (uint64_t id = 1; id <= RUNNER_FRAMES_OPEN_MAX; id++) {
        assert_true(take(&f, make(RUNNER_INVOKE, 0, id, "b", 1), &out));
        assert_int_equal(out.id, id);
    }
    runner_frames_close(&f);
    runner_frames_close(&f);
}

static void unfinished_frames_share_the_bytes_of_one(void **)
{
    static const uint8_t block[RUNNER_PACKET_DATA_MAX];
    struct runner_frames f = {};
    struct runner_frame out = {};
    for (uint64_t id = 0; id < RUNNER_FRAMES_OPEN_MAX; id++) {
        uint8_t flags = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
        for (size_t size = 0; size < RUNNER_FRAME_BYTES_MAX; size += sizeof block) {
            size_t held = 0;
            assert_false(take(&f, make(RUNNER_RESULT, flags, id, block, sizeof block), &out));
            flags = RUNNER_FLAG_MORE;
            for (size_t i = 0; i < f.open_count; i++) {
                held += f.open[i].data.size;
            }
            assert_in_range(held, 1, RUNNER_FRAME_BYTES_MAX);
        }
    }
    /* The last one is whole. */
    assert_true(take(&f, make(RUNNER_RESULT, 0, RUNNER_FRAMES_OPEN_MAX - 1, nullptr, 0), &out));
    assert_int_equal(out.data.size, RUNNER_FRAME_BYTES_MAX);
    runner_frames_rest(&f);
    assert_null(f.last.data);
    assert_int_equal(f.open_count, 0);
    runner_frames_close(&f);
}

static void an_unfinished_frame_can_be_dropped(void **)
{
    struct runner_frames f = {};
    struct runner_frame out = {};
    uint8_t begin = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 9, "a", 1), &out));
    assert_false(runner_frames_drop(&f, RUNNER_RESULT, 9));
    assert_false(runner_frames_drop(&f, RUNNER_INVOKE, 8));
    assert_true(runner_frames_drop(&f, RUNNER_INVOKE, 9));
    assert_false(runner_frames_drop(&f, RUNNER_INVOKE, 9));
    runner_frames_close(&f);
}

static void out_of_memory_drops_the_frame_and_no_other(void **)
{
    struct runner_frames f = {};
    struct runner_frame out = {};
    uint8_t begin = RUNNER_FLAG_FIRST | RUNNER_FLAG_MORE;
    assert_false(take(&f, make(RUNNER_INVOKE, begin, 1, "a", 1), &out));
    bool complete = false;
    struct bytes p = make(RUNNER_INVOKE, begin, 2, "b", 1);
    mem_fault(0, 1);
    assert_int_equal(runner_frames_take(&f, p, &out, &complete, nullptr).code, STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
    assert_true(take(&f, make(RUNNER_INVOKE, 0, 1, "b", 1), &out));
    assert_true(bytes_equal(out.data, bytes_of("ab", 2)));
    assert_int_equal(f.open_count, 0);
    runner_frames_close(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(golden_bytes),
        cmocka_unit_test(an_invocation_has_its_name_in_front),
        cmocka_unit_test(refuses_malformed_packets),
        cmocka_unit_test(a_scheduled_time_travels_with_or_without_a_context),
        cmocka_unit_test(frames_of_all_sizes_survive),
        cmocka_unit_test(a_trace_survives_with_data_of_all_sizes),
        cmocka_unit_test(a_traced_packet_needs_a_name_and_a_trace_within_bounds),
        cmocka_unit_test(a_frame_over_the_limit_is_not_sent),
        cmocka_unit_test(a_frame_over_the_limit_is_dropped),
        cmocka_unit_test(frames_may_interleave),
        cmocka_unit_test(a_first_packet_drops_the_unfinished_frame),
        cmocka_unit_test(a_tail_without_a_head_is_refused),
        cmocka_unit_test(the_oldest_unfinished_frame_makes_room),
        cmocka_unit_test(unfinished_frames_share_the_bytes_of_one),
        cmocka_unit_test(an_unfinished_frame_can_be_dropped),
        cmocka_unit_test(out_of_memory_drops_the_frame_and_no_other),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
