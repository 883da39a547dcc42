#include "common/runner/runner_frames.h"

#include "common/check.h"

#include <inttypes.h>
#include <string.h>

void runner_frames_close(struct runner_frames *f)
{
    for (size_t i = 0; i < f->open_count; i++) {
        buffer_close(&f->open[i].data);
    }
    buffer_close(&f->last);
    *f = (struct runner_frames){};
}

void runner_frames_rest(struct runner_frames *f)
{
    buffer_close(&f->last);
}

static size_t open_find(const struct runner_frames *f, uint8_t type, uint64_t id)
{
    size_t i = 0;
    while (i < f->open_count && (f->open[i].head.id != id || f->open[i].head.type != type)) {
        i++;
    }
    return i;
}

/* Removes slot i without counting it as dropped; its buffer must have been closed or taken. */
static void open_remove(struct runner_frames *f, size_t i)
{
    CHECK(i < f->open_count);
    f->open_count--;
    memmove(&f->open[i], &f->open[i + 1], (f->open_count - i) * sizeof f->open[0]);
    f->open[f->open_count] = (struct runner_frame_open){};
}

static void open_drop(struct runner_frames *f, size_t i)
{
    buffer_close(&f->open[i].data);
    open_remove(f, i);
    f->dropped_count++;
}

bool runner_frames_drop(struct runner_frames *f, uint8_t type, uint64_t id)
{
    size_t i = open_find(f, type, id);
    if (i == f->open_count) {
        return false;
    }
    open_drop(f, i);
    return true;
}

static struct runner_frame frame_of(const struct runner_header *h, struct bytes data)
{
    return (struct runner_frame){.type = h->type,
                                 .flags = h->flags & RUNNER_INVOKE_FLAGS,
                                 .status = h->status,
                                 .id = h->id,
                                 .arg = h->arg,
                                 .data = data,
                                 .invocation = h->invocation,
                                 .trace = h->trace};
}

static size_t frame_bytes_max(uint8_t type)
{
    const bool ask = type == RUNNER_ASK || type == RUNNER_ANSWER;
    return RUNNER_FRAME_BYTES_MAX + (ask ? RUNNER_ASK_EXTRA_BYTES : 0);
}

/* Begins the frame of a first packet that has more behind it; returns its slot. */
static size_t open_begin(struct runner_frames *f, const struct runner_header *h)
{
    if (f->open_count == RUNNER_FRAMES_OPEN_MAX) {
        open_drop(f, 0);
    }
    size_t i = f->open_count++;
    f->open[i] = (struct runner_frame_open){.head = *h};
    return i;
}

/* Drops the oldest frames but that of slot i until so many bytes more fit; returns i's new slot. */
static size_t open_make_room(struct runner_frames *f, size_t i, size_t bytes)
{
    for (size_t k = 0; k < f->open_count; k++) {
        bytes += f->open[k].data.size;
    }
    while (bytes > RUNNER_FRAME_BYTES_MAX && f->open_count > 1) {
        size_t oldest = i == 0 ? 1 : 0;
        bytes -= f->open[oldest].data.size;
        open_drop(f, oldest);
        i -= i > oldest;
    }
    return i;
}

/* Adds a packet's data to slot i; on failure the slot is dropped. */
static struct status open_append(struct runner_frames *f, size_t i, struct bytes data,
                                 struct errmsg *msg)
{
    struct runner_frame_open *o = &f->open[i];
    const size_t max = frame_bytes_max(o->head.type) + o->head.trace.size;
    CHECK(o->data.size <= max);
    uint64_t id = o->head.id;
    if (data.size > max - o->data.size) {
        open_drop(f, i);
        return status_fail(msg, STATUS_LIMIT, "frame %" PRIu64 " is over the limit of %d bytes", id,
                           RUNNER_FRAME_BYTES_MAX);
    }
    struct status s = buffer_append(&o->data, data.data, data.size);
    if (!status_is_ok(s)) {
        open_drop(f, i);
        return status_fail(msg, s.code, "frame %" PRIu64 ": out of memory", id);
    }
    return s;
}

struct status runner_frames_take(struct runner_frames *f, struct bytes packet,
                                 struct runner_frame *out, bool *complete, struct errmsg *msg)
{
    struct runner_header h;
    struct bytes data;
    TRY(runner_packet_decode(packet, &h, &data, msg));
    bool first = (h.flags & RUNNER_FLAG_FIRST) != 0;
    bool more = (h.flags & RUNNER_FLAG_MORE) != 0;
    if (first && f->open_count > 0) {
        (void)runner_frames_drop(f, h.type, h.id);
    }
    if (first && !more) {
        *out = frame_of(&h, data);
        *complete = true;
        return status_ok();
    }
    size_t i = first ? open_begin(f, &h) : open_find(f, h.type, h.id);
    if (i == f->open_count) {
        return status_fail(msg, STATUS_INVALID,
                           "packet continues frame %" PRIu64 ", which was never started", h.id);
    }
    /* The trace precedes the data in the packet, and so it does in the frame's buffer. */
    data = bytes_of(data.data - h.trace.size, h.trace.size + data.size);
    i = open_make_room(f, i, data.size);
    TRY(open_append(f, i, data, msg));
    *complete = !more;
    if (!more) {
        buffer_close(&f->last);
        f->last = f->open[i].data;
        struct runner_header *head = &f->open[i].head;
        struct reader whole = reader_of(bytes_of(f->last.data, f->last.size));
        if (head->trace.size > 0) {
            head->trace = reader_bytes(&whole, head->trace.size);
        }
        *out = frame_of(head, whole.rest);
        open_remove(f, i);
    }
    return status_ok();
}

struct status runner_split_init(struct runner_split *s, const struct runner_frame *frame,
                                struct errmsg *msg)
{
    if (frame->data.size > frame_bytes_max(frame->type)) {
        return status_fail(msg, STATUS_LIMIT, "frame of %zu bytes is over the limit of %d",
                           frame->data.size, RUNNER_FRAME_BYTES_MAX);
    }
    *s = (struct runner_split){.frame = *frame};
    return status_ok();
}

/* The name and the trace go with the first packet. */
static struct id128 split_name(const struct runner_split *s)
{
    return s->begun ? (struct id128){} : s->frame.invocation;
}

static struct bytes split_trace(const struct runner_split *s)
{
    return s->begun ? bytes_of(nullptr, 0) : s->frame.trace;
}

static size_t split_size(const struct runner_split *s)
{
    size_t rest = s->frame.data.size - s->sent;
    size_t room = RUNNER_PACKET_DATA_MAX - runner_prefix_bytes(split_name(s), split_trace(s));
    return rest < room ? rest : room;
}

size_t runner_split_packet(const struct runner_split *s, uint8_t header[RUNNER_HEADER_BYTES_MAX],
                           struct bytes *data)
{
    CHECK(!runner_split_done(s));
    size_t size = split_size(s);
    bool more = size < s->frame.data.size - s->sent;
    struct runner_header h = {
        .type = s->frame.type,
        .flags = (uint8_t)((s->begun ? 0 : RUNNER_FLAG_FIRST | s->frame.flags) |
                           (more ? RUNNER_FLAG_MORE : 0)),
        .status = s->frame.status,
        .size = (uint32_t)size,
        .id = s->frame.id,
        .arg = s->frame.arg,
        .invocation = split_name(s),
        .trace = split_trace(s),
    };
    *data = size == 0 ? (struct bytes){} : bytes_of(s->frame.data.data + s->sent, size);
    return runner_header_encode(&h, header);
}

void runner_split_advance(struct runner_split *s)
{
    CHECK(!runner_split_done(s));
    s->sent += split_size(s);
    s->begun = true;
}

bool runner_split_done(const struct runner_split *s)
{
    return s->begun && s->sent == s->frame.data.size;
}
