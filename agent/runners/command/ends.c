#include "agent/runners/command/ends.h"

#include "common/check.h"

#include <string.h>

void ends_add(struct ends *e, struct bytes data)
{
    if (data.size == 0) {
        return;
    }
    if (e->size < ENDS_BYTES) {
        size_t room = ENDS_BYTES - (size_t)e->size;
        memcpy(e->head + e->size, data.data, data.size < room ? data.size : room);
    }
    size_t more = data.size < ENDS_BYTES ? data.size : ENDS_BYTES;
    memmove(e->tail, e->tail + more, ENDS_BYTES - more);
    memcpy(e->tail + ENDS_BYTES - more, data.data + data.size - more, more);
    e->size += data.size;
}

static size_t kept(const struct ends *e)
{
    return e->size < ENDS_BYTES ? (size_t)e->size : ENDS_BYTES;
}

bool ends_are_blank(const struct ends *e)
{
    size_t size = kept(e);
    for (size_t i = 0; i < size; i++) {
        if (e->head[i] > ' ' || e->tail[ENDS_BYTES - 1 - i] > ' ') {
            return false;
        }
    }
    return true;
}

/* The lines of a text, from one side. */
struct ends_lines {
    const uint8_t *data;
    size_t size;
};

/* Takes the next line that is not blank off the text; false when there is none. */
static bool line_first(struct ends_lines *l, struct bytes *line)
{
    while (l->size > 0) {
        const uint8_t *end = memchr(l->data, '\n', l->size);
        size_t size = end == nullptr ? l->size : (size_t)(end - l->data);
        *line = bytes_of(l->data, size);
        size_t skip = end == nullptr ? size : size + 1;
        l->data += skip;
        l->size -= skip;
        while (line->size > 0 && line->data[line->size - 1] <= ' ') {
            line->size--;
        }
        if (line->size > 0) {
            return true;
        }
    }
    return false;
}

/* The text from which the last lines come: what remains behind the first ones. *cut: something lies
 * between. */
static struct ends_lines rest_of(const struct ends *e, struct ends_lines head,
                                 uint8_t join[2 * ENDS_BYTES], bool *cut)
{
    *cut = e->size > 2 * (uint64_t)ENDS_BYTES;
    if (*cut) {
        /* The first line of the tail has lost its beginning, unless it is the only one. */
        const uint8_t *begin = memchr(e->tail, '\n', ENDS_BYTES - 1);
        size_t skip = begin == nullptr ? 0 : (size_t)(begin - e->tail) + 1;
        return (struct ends_lines){e->tail + skip, ENDS_BYTES - skip};
    }
    size_t more = e->size > ENDS_BYTES ? (size_t)e->size - ENDS_BYTES : 0;
    memcpy(join, head.data, head.size);
    memcpy(join + head.size, e->tail + ENDS_BYTES - more, more);
    return (struct ends_lines){join, head.size + more};
}

static void put(struct bytes line, char *out, size_t size, size_t *used)
{
    if (*used > 0 && *used + 1 < size) {
        out[(*used)++] = '\n';
    }
    size_t room = size - 1 - *used;
    size_t n = line.size < room ? line.size : room;
    memcpy(out + *used, line.data, n);
    *used += n;
    out[*used] = '\0';
}

void ends_text(const struct ends *e, char *out, size_t size)
{
    CHECK(size > 0);
    struct ends_lines head = {e->head, kept(e)};
    struct bytes line;
    size_t used = 0;
    out[0] = '\0';
    for (int i = 0; i < ENDS_LINES && line_first(&head, &line); i++) {
        put(line, out, size, &used);
    }
    uint8_t join[2 * ENDS_BYTES];
    bool cut;
    struct ends_lines rest = rest_of(e, head, join, &cut);
    struct bytes last[ENDS_LINES];
    size_t count = 0;
    while (line_first(&rest, &line)) {
        last[count++ % ENDS_LINES] = line;
    }
    if (cut || count > ENDS_LINES) {
        put(bytes_of("...", 3), out, size, &used);
    }
    for (size_t i = count > ENDS_LINES ? count - ENDS_LINES : 0; i < count; i++) {
        put(last[i % ENDS_LINES], out, size, &used);
    }
}
