#include "tests/fuzz/scheduler/state_twist.h"

#include "common/arena.h"
#include "common/check.h"
#include "proto/codec.h"

#include <stdcountof.h>
#include <string.h>

enum { FRAMES_MAX = 32, TWISTS_MAX = 8, FRAME_BYTES_MAX = 1 << 20 };

struct twist {
    unsigned at; /* the number of the field */
    uint8_t how;
    unsigned seen; /* fields so far */
};

static bool hits(struct twist *t)
{
    return t->seen++ == t->at;
}

static uint64_t number(uint8_t how, uint64_t old)
{
    const uint64_t values[] = {0, 1, old + 1, old - 1, old * 2, UINT64_MAX, UINT32_MAX, how};
    return how < 128 ? values[how % 8] : UINT64_C(1) << how % 64;
}

static const char *text(uint8_t how)
{
    static const char long_one[300] = {[0 ... 298] = 'a'};
    static const char *const texts[] = {"",       "f",       "g",         "u1", "n3", "memory",
                                        "gvisor", "nothing", "@every 1s", "\n", "/",  long_one};
    return texts[how % (countof(texts))];
}

#define TWIST_U32(name) m->name = (uint32_t)number(t->how, m->name);
#define TWIST_U64(name) m->name = number(t->how, m->name);
#define TWIST_BOOL(name) m->name = !m->name;
#define TWIST_STR(name) m->name = text(t->how);
#define TWIST_BYTES(name) m->name.size = m->name.size * t->how / UINT8_MAX;
#define TWIST_ID(name) m->name.low = number(t->how, m->name.low);
#define TWIST_DIGEST(name) m->name.v[0] = t->how;
#define TWIST_F(kind, name)                                                                        \
    if (hits(t)) {                                                                                 \
        TWIST_##kind(name)                                                                         \
    }
/* The list itself is a field, too: its last item goes, or the first is there twice. */
#define TWIST_L(type, name)                                                                        \
    if (hits(t) && m->name##_count > 0) {                                                          \
        m->name##_count -= t->how % 2;                                                             \
        m->name[m->name##_count - (t->how % 2 == 0)] = m->name[0];                                 \
    }                                                                                              \
    for (size_t i = 0; i < m->name##_count; i++) {                                                 \
        twist_##type(t, &m->name[i]);                                                              \
    }
#define TWIST_M(type, name) twist_##type(t, m->name);
#define TWISTER(type, camel)                                                                       \
    __attribute__((unused)) static void twist_##type(struct twist *t, struct type *m)              \
    {                                                                                              \
        FIELDS_##type(TWIST_F, TWIST_L, TWIST_M)                                                   \
    }
PARTS(TWISTER)

/* Counts the fields of a frame, or changes one of them. Fails once the frame is a later version's:
 * nothing more is changed in it. */
static struct status twist_frame(struct bytes frame, bool first, struct twist *t,
                                 struct buffer *out)
{
    struct arena a = {};
    struct state state;
    struct state_job job;
    struct status s = first ? state_decode(frame, &a, &state, nullptr)
                            : state_job_decode(frame, &a, &job, nullptr);
    if (status_is_ok(s) && first) {
        twist_state(t, &state);
        s = state_encode(&state, out);
    } else if (status_is_ok(s)) {
        twist_state_job(t, &job);
        s = state_job_encode(&job, out);
    }
    CHECK(status_is_ok(s) || s.code == STATUS_UNSUPPORTED);
    arena_close(&a);
    return s;
}

static unsigned fields_of(struct bytes frame, bool first)
{
    struct twist count = {.at = UINT32_MAX};
    struct buffer same = {};
    struct status s = twist_frame(frame, first, &count, &same);
    buffer_close(&same);
    return status_is_ok(s) ? count.seen : 1;
}

size_t state_twist_frames(struct bytes state)
{
    struct reader r = reader_of(state);
    size_t count = 0;
    for (; r.rest.size > 0; count++) {
        (void)reader_blob(&r, FRAME_BYTES_MAX);
        CHECK(!r.failed);
    }
    return count;
}

unsigned state_twist_fields(struct bytes state, size_t frame)
{
    struct reader r = reader_of(state);
    for (size_t i = 0; i < frame; i++) {
        (void)reader_blob(&r, FRAME_BYTES_MAX);
    }
    return fields_of(reader_blob(&r, FRAME_BYTES_MAX), frame == 0);
}

void state_twist(struct bytes state, struct reader *in, struct buffer *out)
{
    struct buffer frames[FRAMES_MAX] = {};
    struct reader r = reader_of(state);
    size_t count = 0;
    for (; count < FRAMES_MAX && r.rest.size > 0; count++) {
        struct bytes frame = reader_blob(&r, FRAME_BYTES_MAX);
        CHECK(!r.failed && status_is_ok(buffer_append(&frames[count], frame.data, frame.size)));
    }
    for (unsigned i = 0; i < TWISTS_MAX && in->rest.size >= 4; i++) {
        uint8_t which = reader_u8(in);
        struct twist t = {.at = reader_u16(in), .how = reader_u8(in)};
        size_t n = which < 128 ? 0 : which % 128 % count;
        struct buffer changed = {};
        struct bytes frame = bytes_of(frames[n].data, frames[n].size);
        t.at %= fields_of(frame, n == 0);
        if (status_is_ok(twist_frame(frame, n == 0, &t, &changed))) {
            buffer_close(&frames[n]);
            frames[n] = changed;
        } else {
            buffer_close(&changed);
        }
    }
    for (size_t i = 0; i < count; i++) {
        CHECK(status_is_ok(buffer_put_blob(out, bytes_of(frames[i].data, frames[i].size))));
        buffer_close(&frames[i]);
    }
}
