/* Packets as a hostile runner or agent could send them. The input is a list of packets, each behind
 * a u16 size; packets larger than what is left take what is left. The size 0xffff stands for a
 * packet of the largest size, made of zeros behind the next 24 bytes, so that a few input bytes can
 * reach the limit of a frame. */
#include "common/runner/runner_frames.h"

#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SIZE_LARGEST = 0xffff, ROUND_TRIP_BYTES_MAX = 4 * RUNNER_PACKET_DATA_MAX };

static struct bytes next_packet(struct reader *r, uint8_t largest[RUNNER_PACKET_BYTES_MAX])
{
    size_t size = reader_u16(r);
    if (size != SIZE_LARGEST) {
        return reader_bytes(r, size < r->rest.size ? size : r->rest.size);
    }
    struct bytes head = reader_bytes(r, RUNNER_HEADER_BYTES);
    if (head.size != RUNNER_HEADER_BYTES) {
        return head;
    }
    memcpy(largest, head.data, head.size);
    uint32_t data_size = RUNNER_PACKET_DATA_MAX;
    memcpy(largest + 4, &data_size, sizeof data_size);
    return bytes_of(largest, RUNNER_PACKET_BYTES_MAX);
}

/* What was assembled must survive being split and assembled again. */
static void round_trip(const struct runner_frame *frame)
{
    struct runner_split split;
    CHECK(status_is_ok(runner_split_init(&split, frame, nullptr)));
    struct runner_frames again = {};
    struct runner_frame out = {};
    bool complete = false;
    uint8_t packet[RUNNER_PACKET_BYTES_MAX]; /* out borrows from it */
    while (!runner_split_done(&split)) {
        struct bytes part;
        size_t header = runner_split_packet(&split, packet, &part);
        if (part.size > 0) {
            memcpy(packet + header, part.data, part.size);
        }
        struct bytes whole = bytes_of(packet, header + part.size);
        CHECK(!complete);
        CHECK(status_is_ok(runner_frames_take(&again, whole, &out, &complete, nullptr)));
        runner_split_advance(&split);
    }
    CHECK(complete);
    CHECK(out.type == frame->type);
    CHECK(out.id == frame->id);
    CHECK(id_compare(out.invocation, frame->invocation) == 0);
    CHECK(bytes_equal(out.data, frame->data));
    CHECK(bytes_equal(out.trace, frame->trace));
    runner_frames_close(&again);
}

/* The packets of a bundle are all of it, in order, and none is empty. */
static struct bytes next_unbundled(struct reader *r, struct bytes *bundle,
                                   uint8_t largest[RUNNER_PACKET_BYTES_MAX])
{
    if (bundle->size == 0) {
        struct bytes received = next_packet(r, largest);
        if (!runner_bundle_open(received, bundle)) {
            return received;
        }
    }
    const struct bytes before = *bundle;
    struct bytes packet = runner_bundle_next(bundle);
    CHECK(packet.size > 0 && packet.data == before.data);
    CHECK(packet.size + bundle->size == before.size && bundle->data == packet.data + packet.size);
    return packet;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t largest[RUNNER_PACKET_BYTES_MAX];
    struct reader r = reader_of(bytes_of(data, size));
    struct runner_frames frames = {};
    struct bytes bundle = {};
    while (bundle.size > 0 || (r.rest.size > 0 && !r.failed)) {
        struct bytes packet = next_unbundled(&r, &bundle, largest);
        struct runner_frame frame = {};
        bool complete = false;
        struct errmsg msg = {};
        struct status s = runner_frames_take(&frames, packet, &frame, &complete, &msg);
        CHECK(frames.open_count <= RUNNER_FRAMES_OPEN_MAX);
        CHECK_IMPLIES(!status_is_ok(s), !complete);
        CHECK_IMPLIES(!status_is_ok(s), msg.text[0] != '\0');
        if (complete) {
            CHECK(frame.data.size <=
                  RUNNER_FRAME_BYTES_MAX + (frame.type >= RUNNER_ASK ? RUNNER_ASK_EXTRA_BYTES : 0));
            if (frame.data.size <= ROUND_TRIP_BYTES_MAX) {
                round_trip(&frame);
            }
        }
    }
    runner_frames_close(&frames);
    return 0;
}
