#include "agent/cell/common/logmask.h"

#include "common/check.h"
#include "common/mem.h"

#include <string.h>

enum {
    TEXTS_MAX = 6, /* of a value: itself, three places in base64, two widths of lines */
    TEXT_BYTES_MAX = LOGMASK_VALUE_BYTES_MAX / 2 * 3,
    ROOM_BYTES = TEXT_BYTES_MAX + (16 << 10),
    STEP_BYTES = 2, /* what a step of one text counts for */
};
_Static_assert(TEXT_BYTES_MAX <= UINT16_MAX, "a place in a text has 16 bits");

/* One way to write a value. */
struct sought {
    uint8_t *text;
    /* for each length of a beginning, less one: the longest shorter beginning that it ends with */
    uint16_t *border;
    size_t size;
    size_t matched; /* the stream ends with so many of its bytes */
    size_t since;   /* bytes of the stream since it was last found, up to size */
    bool base64;
};

struct logmask_value {
    struct sought texts[TEXTS_MAX]; /* the value itself first */
    size_t count;
};

/* ---- What is looked for ---- */

/* Both alphabets of RFC 4648 as the first. */
static uint8_t fold(const struct sought *s, uint8_t byte)
{
    return !s->base64 ? byte : byte == '-' ? '+' : byte == '_' ? '/' : byte;
}

static size_t step(const struct sought *s, size_t matched, uint8_t byte)
{
    while (matched > 0 && s->text[matched] != byte) {
        matched = s->border[matched - 1];
    }
    return matched + (s->text[matched] == byte);
}

static struct status sought_add(struct logmask_value *v, struct bytes text, bool base64)
{
    struct sought *s = &v->texts[v->count++];
    *s = (struct sought){.text = mem_dup(text.data, text.size),
                         .border = mem_zalloc(text.size, sizeof s->border[0]),
                         .size = text.size,
                         .since = text.size,
                         .base64 = base64};
    if (s->text == NULL || s->border == NULL) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 1; i < s->size; i++) {
        s->border[i] = (uint16_t)step(s, s->border[i - 1], s->text[i]);
    }
    return status_ok();
}

/* The characters that the value alone decides when `before` bytes of a group of three precede it.
 * width: of a line; 0: there is one. */
static struct bytes base64_of(struct bytes value, size_t before, size_t width, uint8_t *out)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    size_t size = 0;
    for (size_t k = (8 * before + 5) / 6; k < 8 * (before + value.size) / 6; k++) {
        size_t bit = 6 * k - 8 * before, at = bit / 8;
        unsigned two = (unsigned)value.data[at] << 8;
        two |= at + 1 < value.size ? value.data[at + 1] : 0U;
        if (width != 0 && k != 0 && k % width == 0) {
            out[size++] = '\n';
        }
        out[size++] = (uint8_t)digits[two >> (10 - bit % 8) & 63];
    }
    return bytes_of(out, size);
}

static struct status value_fill(struct logmask_value *v, struct bytes value, uint8_t *room)
{
    static const size_t widths[] = {64, 76};
    TRY(sought_add(v, value, false));
    for (size_t before = 0; before < 3; before++) {
        TRY(sought_add(v, base64_of(value, before, 0, room), true));
    }
    for (size_t i = 0; i < sizeof widths / sizeof widths[0] && v->texts[1].size > widths[i]; i++) {
        TRY(sought_add(v, base64_of(value, 0, widths[i], room), true));
    }
    return status_ok();
}

static void wipe_free(void *p, size_t size)
{
    if (p != NULL) {
        mem_wipe(p, size);
    }
    mem_free(p);
}

static void value_free(struct logmask_value *v)
{
    for (size_t i = 0; v != NULL && i < v->count; i++) {
        wipe_free(v->texts[i].text, v->texts[i].size);
        mem_free(v->texts[i].border);
    }
    mem_free(v);
}

/* NULL when out of memory. */
static struct logmask_value *value_new(struct bytes value)
{
    size_t room_size = value.size / 2 * 3 + 2;
    struct logmask_value *v = mem_zalloc(1, sizeof *v);
    uint8_t *room = mem_alloc(room_size);
    if (v == NULL || room == NULL || !status_is_ok(value_fill(v, value, room))) {
        value_free(v);
        v = NULL;
    }
    wipe_free(room, room_size);
    return v;
}

static struct logmask_value *value_take(struct logmask *m, size_t at)
{
    struct logmask_value *v = m->values[at];
    for (m->count--; at < m->count; at++) {
        m->values[at] = m->values[at + 1];
    }
    return v;
}

static struct bytes trimmed(struct bytes value)
{
    while (value.size > LOGMASK_VALUE_BYTES_MIN &&
           memchr(" \t\r\n", value.data[value.size - 1], 4) != NULL) {
        value.size--;
    }
    return value;
}

struct status logmask_add(struct logmask *m, struct bytes value)
{
    if (value.size < LOGMASK_VALUE_BYTES_MIN || value.size > LOGMASK_VALUE_BYTES_MAX) {
        return status_of(value.size < LOGMASK_VALUE_BYTES_MIN ? STATUS_OK : STATUS_LIMIT);
    }
    value = trimmed(value);
    struct logmask_value *v = NULL;
    for (size_t i = 0; i < m->count && v == NULL; i++) {
        const struct sought *own = &m->values[i]->texts[0];
        v = bytes_equal(bytes_of(own->text, own->size), value) ? value_take(m, i) : NULL;
    }
    if (m->waiting == NULL) {
        m->waiting = mem_alloc(2 * ROOM_BYTES);
    }
    v = v != NULL || m->waiting == NULL ? v : value_new(value);
    if (v == NULL) {
        return status_of(STATUS_NOMEM);
    }
    m->hidden = m->waiting + ROOM_BYTES;
    if (m->count == LOGMASK_VALUES_MAX) {
        value_free(value_take(m, 0));
    }
    m->values[m->count++] = v;
    for (size_t i = 0; i < v->count; i++) {
        m->begins[v->texts[i].text[0]] = true;
    }
    m->begins['-'] |= m->begins['+'];
    m->begins['_'] |= m->begins['/'];
    return status_ok();
}

void logmask_close(struct logmask *m)
{
    while (m->count > 0) {
        value_free(value_take(m, m->count - 1));
    }
    wipe_free(m->waiting, ROOM_BYTES);
    *m = (struct logmask){.count = 0};
}

/* ---- The stream ---- */

/* Goes on by the last byte that waits. Of what overlaps its own last find only the rest is marked,
 * so that no byte is marked twice for one text. */
static void sought_step(struct logmask *m, struct sought *s)
{
    s->since = s->matched == 0 ? s->size : s->since + (s->since < s->size);
    s->matched = step(s, s->matched, fold(s, m->waiting[m->size - 1]));
    if (s->matched == s->size) {
        memset(m->hidden + m->size - s->since, 1, s->since);
        s->since = 0;
        s->matched = s->border[s->size - 1];
    }
}

/* Returns how many steps it took. */
static size_t byte_take(struct logmask *m, uint8_t byte)
{
    m->waiting[m->size] = byte;
    m->hidden[m->size++] = 0;
    if (m->open == 0 && !m->begins[byte]) {
        return 0;
    }
    size_t steps = 0;
    m->open = 0;
    for (size_t i = 0; i < m->count; i++) {
        steps += m->values[i]->count;
        for (size_t k = 0; k < m->values[i]->count; k++) {
            struct sought *s = &m->values[i]->texts[k];
            sought_step(m, s);
            m->open = s->matched > m->open ? s->matched : m->open;
        }
    }
    return steps;
}

/* Lets all go out that is decided. */
static void release(struct logmask *m, logmask_sink sink, void *data)
{
    size_t end = m->size - m->open;
    for (size_t at = 0, until = 0; at < end; at = until) {
        bool hidden = m->hidden[at] != 0;
        const uint8_t *other = memchr(m->hidden + at, !hidden, end - at);
        until = other == NULL ? end : (size_t)(other - m->hidden);
        if (!hidden) {
            sink(data, bytes_of(m->waiting + at, until - at));
        } else if (!m->in_mask) {
            sink(data, bytes_of(LOGMASK_TEXT, sizeof LOGMASK_TEXT - 1));
        }
        m->in_mask = hidden;
    }
    if (end > 0) {
        memmove(m->waiting, m->waiting + end, m->open);
        memmove(m->hidden, m->hidden + end, m->open);
        m->size = m->open;
    }
}

size_t logmask_write(struct logmask *m, struct bytes in, logmask_sink sink, void *data)
{
    if (m->count == 0) {
        sink(data, in);
        return in.size;
    }
    size_t steps = 0;
    for (size_t at = 0; at < in.size;) {
        CHECK(m->size < ROOM_BYTES);
        while (at < in.size && m->size < ROOM_BYTES) {
            steps += byte_take(m, in.data[at++]);
        }
        release(m, sink, data);
    }
    return in.size + steps * STEP_BYTES;
}

void logmask_end(struct logmask *m, logmask_sink sink, void *data)
{
    if (m->open >= LOGMASK_VALUE_BYTES_MIN) {
        memset(m->hidden + m->size - m->open, 1, m->open);
    }
    m->open = 0;
    for (size_t i = 0; i < m->count; i++) {
        for (size_t k = 0; k < m->values[i]->count; k++) {
            m->values[i]->texts[k].matched = 0;
        }
    }
    release(m, sink, data);
    m->in_mask = false;
}
