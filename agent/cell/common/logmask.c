#include "agent/cell/common/logmask.h"

#include "agent/cell/common/line_set.h"
#include "common/check.h"
#include "common/function/variable_set.h"
#include "common/mem.h"
#include "common/text_file.h"

#include <stdcountof.h>
#include <string.h>

enum {
    TEXTS_MAX = 6, /* of a value: itself, three places in base64, two widths of lines */
    TEXT_BYTES_MAX = LOGMASK_VALUE_BYTES_MAX / 2 * 3,
    /* A longer run of escapes is no value: the longest escape of a byte is \u00XX. */
    ESCAPED_BYTES_MAX = 6 * LOGMASK_VALUE_BYTES_MAX,
    ROOM_BYTES = ESCAPED_BYTES_MAX + (16 << 10),
    NORMAL_BYTES_MIN = LOGMASK_VALUE_BYTES_MIN / 2, /* the normal form has no backslashes */
    STEP_BYTES = 2,                                 /* what a step of one text counts for */
    MARKS_PER_STEP = 64,
    DROPPED_LEAD = 0xC2, /* begins U+0080 to U+00BF in UTF-8, and is not in the normal form */
};
static_assert((int)LOGMASK_OVERWRITE_BYTES_MAX <= (int)ROOM_BYTES, "such a text waits whole");
static_assert(TEXT_BYTES_MAX <= UINT16_MAX, "a place in a text has 16 bits");
static_assert((int)LOGMASK_VALUE_BYTES_MAX <= (int)LINE_SET_TEXT_BYTES_MAX, "any lines fit");
static_assert((LOGMASK_VALUE_BYTES_MAX & (LOGMASK_VALUE_BYTES_MAX - 1)) == 0,
              "the ring of starts goes on where its count wraps around");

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

enum { SET_LINES, SET_VARIABLES, SETS };

struct logmask_value {
    struct sought texts[TEXTS_MAX]; /* the value itself first */
    size_t count;
    struct sought normal;        /* of size 0: the normal form is too short */
    struct line_set *sets[SETS]; /* of the normal form; NULL: it has one line, or no variables */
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

static struct status sought_fill(struct sought *s, struct bytes text, bool base64)
{
    *s = (struct sought){.text = mem_dup(text.data, text.size),
                         .border = mem_zalloc(text.size, sizeof s->border[0]),
                         .size = text.size,
                         .since = text.size,
                         .base64 = base64};
    if (s->text == nullptr || s->border == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    for (size_t i = 1; i < s->size; i++) {
        s->border[i] = (uint16_t)step(s, s->border[i - 1], s->text[i]);
    }
    return status_ok();
}

static struct status sought_add(struct logmask_value *v, struct bytes text, bool base64)
{
    return sought_fill(&v->texts[v->count++], text, base64);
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

/* Of UTF-8 or UTF-16. A value that would become too short keeps its mark. */
static struct bytes without_byte_order_mark(struct bytes value)
{
    const size_t size = text_file_mark(value);
    return value.size >= size + LOGMASK_VALUE_BYTES_MIN
               ? bytes_of(value.data + size, value.size - size)
               : value;
}

static struct bytes normal_of(struct bytes value, uint8_t *out)
{
    struct unescape u = {.pending = 0};
    struct unescaped next;
    size_t size = 0;
    for (size_t at = 0; at <= value.size; at++) {
        if (at < value.size) {
            unescape_take(&u, value.data[at], &next);
        } else {
            unescape_flush(&u, &next);
        }
        for (size_t k = 0; k < next.count; k++) {
            out[size++] = next.bytes[k].byte;
        }
    }
    return line_trimmed(bytes_of(out, size));
}

static struct status normal_fill(struct logmask_value *v, struct bytes value, uint8_t *room)
{
    const struct bytes normal = normal_of(value, room);
    if (line_trimmed(value).size < LOGMASK_VALUE_BYTES_MIN || normal.size < NORMAL_BYTES_MIN) {
        return status_ok();
    }
    TRY(sought_fill(&v->normal, normal, false));
    if (memchr(normal.data, '\n', normal.size) == nullptr) {
        return status_ok();
    }
    struct line_set *lines = v->sets[SET_LINES] = line_set_new(normal.size);
    if (lines == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    line_set_add_lines(lines, normal);
    return status_of(line_set_finish(lines) ? STATUS_OK : STATUS_NOMEM);
}

/* The forms of a variable's value, the most important first: only those fit for a large secret. */
enum variable_form { FORM_WHOLE, FORM_LINES, FORM_BASE64, FORM_BASE64_URL, FORMS };

static void variable_add(struct line_set *s, struct bytes value, enum variable_form form,
                         uint8_t *room)
{
    if (form == FORM_WHOLE || form == FORM_LINES) {
        const struct bytes normal = normal_of(value, room);
        if (form == FORM_LINES) {
            line_set_add_lines(s, normal);
        } else if (normal.size >= NORMAL_BYTES_MIN) {
            line_set_add(s, normal);
        }
        return;
    }
    for (size_t before = 0; before < 3; before++) {
        const struct bytes text = base64_of(value, before, 0, room);
        for (size_t i = 0; form == FORM_BASE64_URL && i < text.size; i++) {
            room[i] = room[i] == '+' ? '-' : room[i] == '/' ? '_' : room[i];
        }
        if (text.size <= LOGMASK_VALUE_BYTES_MAX) { /* the size of the ring of starts */
            line_set_add(s, text);
        }
    }
}

/* variables: as variable_set_parse writes them. */
static struct status variables_add(struct logmask_value *v, struct bytes variables, uint8_t *room)
{
    enum { BYTES_PER_BYTE = 10 }; /* of all forms together */
    struct line_set *s = v->sets[SET_VARIABLES] = line_set_new(BYTES_PER_BYTE * variables.size);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    const char *const first = (const char *)variables.data;
    for (enum variable_form form = FORM_WHOLE; form < FORMS; form++) {
        for (const char *at = first; at < first + variables.size; at += strlen(at) + 1) {
            const char *text = strchr(at, '=') + 1;
            const struct bytes value = line_trimmed(bytes_of(text, strlen(text)));
            if (value.size >= LOGMASK_VALUE_BYTES_MIN) {
                variable_add(s, value, form, room);
            }
        }
    }
    return status_of(line_set_finish(s) ? STATUS_OK : STATUS_NOMEM);
}

static void wipe_free(void *p, size_t size)
{
    if (p != nullptr) {
        mem_wipe(p, size);
    }
    mem_free(p);
}

/* A mistake in the secret does not keep its other variables from being hidden. */
static struct status variables_fill(struct logmask_value *v, struct bytes value, uint8_t *room)
{
    size_t size = 0;
    uint8_t *variables = mem_alloc(value.size + 1);
    if (variables == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    (void)!status_is_ok(variable_set_parse(value, variables, &size, nullptr));
    const struct status s =
        size > 0 ? variables_add(v, bytes_of(variables, size), room) : status_ok();
    wipe_free(variables, value.size + 1);
    return s;
}

static struct status value_fill(struct logmask_value *v, struct bytes value, uint8_t *room)
{
    static const size_t widths[] = {64, 76};
    const struct bytes text = without_byte_order_mark(value);
    TRY(sought_add(v, value, false));
    for (size_t before = 0; before < 3; before++) {
        TRY(sought_add(v, base64_of(text, before, 0, room), true));
    }
    for (size_t i = 0; i < countof(widths) && value.size * 4 / 3 > widths[i]; i++) {
        TRY(sought_add(v, base64_of(value, 0, widths[i], room), true));
    }
    TRY(variables_fill(v, value, room));
    return normal_fill(v, text, room);
}

static void sought_close(struct sought *s)
{
    wipe_free(s->text, s->size);
    mem_free(s->border);
}

static void value_free(struct logmask_value *v)
{
    if (v == nullptr) {
        return;
    }
    for (size_t i = 0; i < v->count; i++) {
        sought_close(&v->texts[i]);
    }
    sought_close(&v->normal);
    for (size_t k = 0; k < SETS; k++) {
        line_set_free(v->sets[k]);
    }
    mem_free(v);
}

static struct bytes value_bytes(const struct logmask_value *v)
{
    return bytes_of(v->texts[0].text, v->texts[0].size);
}

/* NULL when out of memory. */
static struct logmask_value *value_new(struct bytes value)
{
    size_t room_size = value.size / 2 * 3 + 2;
    struct logmask_value *v = mem_zalloc(1, sizeof *v);
    uint8_t *room = mem_alloc(room_size);
    if (v == nullptr || room == nullptr || !status_is_ok(value_fill(v, value, room))) {
        value_free(v);
        v = nullptr;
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
           memchr(" \t\r\n", value.data[value.size - 1], 4) != nullptr) {
        value.size--;
    }
    return value;
}

static void begins_add(struct logmask *m, const struct logmask_value *v)
{
    for (size_t i = 0; i < v->count; i++) {
        m->begins[v->texts[i].text[0]] = true;
    }
    m->begins['-'] |= m->begins['+'];
    m->begins['_'] |= m->begins['/'];
    if (v->normal.size > 0) {
        m->normal.begins[v->normal.text[0]] = true;
    }
    for (size_t k = 0; k < SETS; k++) {
        for (size_t byte = 0; v->sets[k] != nullptr && byte <= UINT8_MAX; byte++) {
            m->normal.begins[byte] |= v->sets[k]->first[byte] != 0;
        }
    }
}

/* False when out of memory. Only the pages that a stream uses are touched. */
static bool buffers_make(struct logmask *m)
{
    if (m->waiting == nullptr) {
        m->waiting = mem_alloc(2 * ROOM_BYTES);
    }
    if (m->normal.starts == nullptr) {
        m->normal.starts = mem_alloc(LOGMASK_VALUE_BYTES_MAX * sizeof m->normal.starts[0]);
    }
    m->hidden = m->waiting == nullptr ? nullptr : m->waiting + ROOM_BYTES;
    return m->waiting != nullptr && m->normal.starts != nullptr;
}

struct status logmask_add(struct logmask *m, struct bytes value)
{
    if (value.size < LOGMASK_VALUE_BYTES_MIN || value.size > LOGMASK_VALUE_BYTES_MAX) {
        return status_of(value.size < LOGMASK_VALUE_BYTES_MIN ? STATUS_OK : STATUS_LIMIT);
    }
    value = trimmed(value);
    size_t at = 0;
    while (at < m->count && !bytes_equal(value_bytes(m->values[at]), value)) {
        at++;
    }
    if (at < m->pinned) {
        return status_ok();
    }
    struct logmask_value *v = at < m->count     ? value_take(m, at)
                              : buffers_make(m) ? value_new(value)
                                                : nullptr;
    if (v == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    if (m->count == LOGMASK_VALUES_MAX) {
        value_free(value_take(m, m->pinned));
    }
    m->values[m->count++] = v;
    begins_add(m, v);
    return status_ok();
}

void logmask_pin(struct logmask *m)
{
    if (m->pinned == 0) {
        m->pinned = m->count < LOGMASK_VALUES_MAX ? m->count : LOGMASK_VALUES_MAX - 1;
    }
}

void logmask_close(struct logmask *m)
{
    while (m->count > 0) {
        value_free(value_take(m, m->count - 1));
    }
    wipe_free(m->waiting, ROOM_BYTES);
    mem_free(m->normal.starts);
    *m = (struct logmask){.count = 0};
}

/* ---- From one process to another ---- */

/* The buffer grows only once, since growing leaves copies behind. */
struct status logmask_save(const struct logmask *m, struct buffer *out)
{
    size_t size = sizeof(uint32_t);
    for (size_t i = 0; i < m->count; i++) {
        size += sizeof(uint32_t) + value_bytes(m->values[i]).size;
    }
    TRY(buffer_reserve(out, size));
    TRY(buffer_put_u32(out, (uint32_t)m->pinned));
    for (size_t i = 0; i < m->count; i++) {
        TRY(buffer_put_blob(out, value_bytes(m->values[i])));
    }
    return status_ok();
}

static struct status saved_add(struct logmask *m, struct bytes saved)
{
    struct reader in = reader_of(saved);
    uint32_t pinned = reader_u32(&in);
    for (uint32_t count = 1; count <= LOGMASK_VALUES_MAX && !in.failed && in.rest.size > 0;
         count++) {
        const struct bytes value = reader_blob(&in, LOGMASK_VALUE_BYTES_MAX);
        TRY(in.failed ? status_ok() : logmask_add(m, value));
        if (count == pinned) {
            logmask_pin(m);
        }
    }
    return status_of(in.failed || in.rest.size > 0 ? STATUS_CORRUPT : STATUS_OK);
}

struct status logmask_load(struct logmask *m, struct bytes saved)
{
    struct logmask made = {.count = 0};
    struct status s = saved_add(&made, saved);
    for (size_t i = 0; i < m->count && status_is_ok(s); i++) {
        s = logmask_add(&made, value_bytes(m->values[i]));
    }
    if (!status_is_ok(s)) {
        logmask_close(&made);
        return s;
    }
    logmask_close(m);
    *m = made;
    return status_ok();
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

/* Takes the last byte that waits as it is. Returns how many steps it took. */
static size_t plain_take(struct logmask *m, uint8_t byte)
{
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

/* How many bytes of the stream lie between that offset and its end. */
static size_t normal_age(const struct logmask_normal *n, uint64_t offset)
{
    return n->unescape.next - offset;
}

/* Where the last `size` bytes of the normal form begin in the stream. */
static uint64_t normal_start(const struct logmask_normal *n, size_t size)
{
    return n->starts[(n->count - size) % LOGMASK_VALUE_BYTES_MAX];
}

/* How many bytes of the stream wait for the search in the normal form. */
static size_t normal_held(const struct logmask_normal *n)
{
    return n->open > 0                ? normal_age(n, normal_start(n, n->open))
           : n->unescape.pending != 0 ? normal_age(n, n->unescape.from)
                                      : 0;
}

/* Hides the last `size` bytes of the normal form, which end at `to` in the stream. Does not mark
 * again what the last find has marked. Returns the work, in steps. */
static size_t normal_hide(struct logmask *m, size_t size, uint64_t to)
{
    struct logmask_normal *n = &m->normal;
    uint64_t from = normal_start(n, size);
    if (from >= n->found_from && from <= n->found_to) {
        from = n->found_to;
    } else {
        n->found_from = from;
    }
    n->found_to = to;
    size_t bytes = to - from;
    const size_t at = m->size - normal_age(n, from);
    memset(m->hidden + at, 1, bytes);
    if (bytes > 0 && at > 0 && m->waiting[at - 1] == DROPPED_LEAD &&
        (m->waiting[at] & 0xC0) == 0x80) {
        m->hidden[at - 1] = 1;
    }
    return bytes / MARKS_PER_STEP;
}

/* Returns the size of the longest text of the value that ends with this byte; 0: none does. */
static size_t value_step(struct logmask_normal *n, struct logmask_value *v, uint8_t byte,
                         size_t *steps)
{
    struct sought *s = &v->normal;
    size_t found = 0;
    for (size_t k = 0; k < SETS; k++) {
        if (v->sets[k] != nullptr) {
            const struct line_node *node = line_set_take(v->sets[k], byte, steps);
            found = node->found > found ? node->found : found;
            n->open = node->size > n->open ? node->size : n->open;
        }
    }
    if (s->size > 0) {
        ++*steps;
        s->matched = step(s, s->matched, byte);
        if (s->matched == s->size) {
            found = s->size > found ? s->size : found;
            s->matched = s->border[s->size - 1];
        }
        n->open = s->matched > n->open ? s->matched : n->open;
    }
    return found;
}

/* Returns how many steps it took. */
static size_t normal_take(struct logmask *m, const struct unescaped *in)
{
    struct logmask_normal *n = &m->normal;
    size_t steps = 0;
    for (const struct unescaped_byte *b = in->bytes; b < in->bytes + in->count; b++) {
        if (n->open == 0 && !n->begins[b->byte]) {
            continue;
        }
        if (n->open == 0) {
            n->count = 0;
            n->found_from = n->found_to = b->from;
        }
        n->starts[n->count++ % LOGMASK_VALUE_BYTES_MAX] = b->from;
        n->open = 0;
        size_t longest = 0;
        for (size_t i = 0; i < m->count; i++) {
            size_t found = value_step(n, m->values[i], b->byte, &steps);
            longest = found > longest ? found : longest;
        }
        steps += longest > 0 ? normal_hide(m, longest, b->to) : 0;
    }
    return steps;
}

static void normal_reset(struct logmask *m)
{
    m->normal.open = 0;
    m->normal.unescape = (struct unescape){.pending = 0};
    for (size_t i = 0; i < m->count; i++) {
        m->values[i]->normal.matched = 0;
        for (size_t k = 0; k < SETS; k++) {
            if (m->values[i]->sets[k] != nullptr) {
                m->values[i]->sets[k]->at = 0;
            }
        }
    }
}

/* Returns how many steps it took. */
static size_t byte_take(struct logmask *m, uint8_t byte)
{
    struct logmask_normal *n = &m->normal;
    m->waiting[m->size] = byte;
    m->hidden[m->size++] = 0;
    size_t steps = plain_take(m, byte);
    if (n->open == 0 && n->unescape.pending == 0 && byte != '\\' && !n->begins[byte]) {
        return steps; /* No offset is in use, so the byte need not be counted. */
    }
    struct unescaped next;
    unescape_take(&n->unescape, byte, &next);
    steps += normal_take(m, &next);
    if (normal_held(n) > ESCAPED_BYTES_MAX) {
        normal_reset(m);
    }
    return steps;
}

/* How many of the last bytes may be the beginning of a text. */
static size_t undecided(const struct logmask *m)
{
    size_t held = normal_held(&m->normal);
    if (held < m->size && m->waiting[m->size - held - 1] == DROPPED_LEAD) {
        held++;
    }
    return held > m->open ? held : m->open;
}

/* Lets all but the last `held` bytes go out. */
static void release(struct logmask *m, size_t held, logmask_sink sink, void *data)
{
    size_t end = m->size - held;
    for (size_t at = 0, until = 0; at < end; at = until) {
        bool hidden = m->hidden[at] != 0;
        const uint8_t *other = memchr(m->hidden + at, !hidden, end - at);
        until = other == nullptr ? end : (size_t)(other - m->hidden);
        if (!hidden) {
            sink(data, bytes_of(m->waiting + at, until - at));
        } else if (!m->in_mask) {
            sink(data, bytes_of(LOGMASK_TEXT, sizeof LOGMASK_TEXT - 1));
        }
        m->in_mask = hidden;
    }
    if (end > 0) {
        memmove(m->waiting, m->waiting + end, held);
        memmove(m->hidden, m->hidden + end, held);
        m->size = held;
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
        release(m, undecided(m), sink, data);
    }
    return in.size + steps * STEP_BYTES;
}

static void escape_end(struct logmask *m)
{
    struct unescaped rest;
    unescape_flush(&m->normal.unescape, &rest);
    normal_take(m, &rest);
}

void logmask_end(struct logmask *m, logmask_sink sink, void *data)
{
    /* Before the pending escape ends: it may be the part of a value that was cut off. */
    size_t hide = m->normal.open >= LOGMASK_VALUE_BYTES_MIN ? normal_held(&m->normal) : 0;
    hide = m->open >= LOGMASK_VALUE_BYTES_MIN && m->open > hide ? m->open : hide;
    if (hide > 0) {
        memset(m->hidden + m->size - hide, 1, hide);
    }
    logmask_flush(m, sink, data);
}

/* Decides all bytes that wait. */
static void search_end(struct logmask *m)
{
    escape_end(m);
    normal_reset(m);
    m->open = 0;
    for (size_t i = 0; i < m->count; i++) {
        for (size_t k = 0; k < m->values[i]->count; k++) {
            m->values[i]->texts[k].matched = 0;
        }
    }
}

void logmask_flush(struct logmask *m, logmask_sink sink, void *data)
{
    search_end(m);
    release(m, 0, sink, data);
    m->in_mask = false;
}

/* ---- In place ---- */

/* A value that ends with a backslash matches half of that backslash's escape. */
static void halves_hide(struct logmask *m)
{
    bool in_escape = false; /* the byte before is a backslash that begins an escape */
    for (size_t at = 0; at < m->size; at++) {
        const uint8_t byte = m->waiting[at];
        if (in_escape && byte == '\\' && m->hidden[at - 1] != 0) {
            m->hidden[at] = 1;
        }
        in_escape = byte == '\\' && !in_escape;
    }
}

void logmask_overwrite(struct logmask *m, uint8_t *text, size_t size)
{
    CHECK(m->size == 0 && size <= LOGMASK_OVERWRITE_BYTES_MAX);
    if (m->count == 0) {
        return;
    }
    for (size_t at = 0; at < size; at++) {
        byte_take(m, text[at]);
    }
    search_end(m);
    halves_hide(m);
    for (size_t at = 0; at < size; at++) {
        if (m->hidden[at] != 0) {
            text[at] = '*';
        }
    }
    m->size = 0;
}
