#include "agent/cell/common/line_set.h"

#include "common/mem.h"

#include <string.h>

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\t' || byte == '\r' || byte == '\n';
}

struct bytes line_trimmed(struct bytes text)
{
    while (text.size > 0 && is_blank(text.data[text.size - 1])) {
        text.size--;
    }
    while (text.size > 0 && is_blank(text.data[0])) {
        text = bytes_of(text.data + 1, text.size - 1);
    }
    return text;
}

/* 0: the node has no such child. */
static uint16_t child_find(const struct line_set *s, uint16_t node, uint8_t byte, size_t *steps)
{
    uint16_t child = node == 0 ? s->first[byte] : s->nodes[node].child;
    for (++*steps; child != 0 && s->nodes[child].byte != byte; ++*steps) {
        child = s->nodes[child].sibling;
    }
    return child;
}

static uint16_t next_of(const struct line_set *s, uint16_t node, uint8_t byte, size_t *steps)
{
    uint16_t child = child_find(s, node, byte, steps);
    while (child == 0 && node != 0) {
        node = s->nodes[node].fallback;
        child = child_find(s, node, byte, steps);
    }
    return child;
}

void line_set_add(struct line_set *s, struct bytes line)
{
    if (line.size > s->capacity - s->count) {
        return;
    }
    uint16_t node = 0;
    size_t steps = 0;
    for (size_t k = 0; k < line.size; k++) {
        uint8_t byte = line.data[k];
        uint16_t child = child_find(s, node, byte, &steps);
        if (child == 0) {
            child = (uint16_t)s->count++;
            s->nodes[child] = (struct line_node){
                .sibling = s->nodes[node].child, .size = (uint16_t)(k + 1), .byte = byte};
            s->nodes[node].child = child;
            s->first[byte] = node == 0 ? child : s->first[byte];
        }
        node = child;
    }
    s->nodes[node].found = (uint16_t)line.size;
}

/* Breadth first, since a fallback is shorter than its node. queue: has a place for each node. */
static void fallbacks_set(struct line_set *s, uint16_t *queue)
{
    size_t end = 1, steps = 0;
    queue[0] = 0;
    for (size_t k = 0; k < end; k++) {
        const struct line_node *parent = &s->nodes[queue[k]];
        for (uint16_t child = parent->child; child != 0; child = s->nodes[child].sibling) {
            struct line_node *n = &s->nodes[child];
            n->fallback = k == 0 ? 0 : next_of(s, parent->fallback, n->byte, &steps);
            n->found = n->found != 0 ? n->found : s->nodes[n->fallback].found;
            queue[end++] = child;
        }
    }
}

struct line_set *line_set_new(size_t bytes)
{
    const size_t capacity = 1 + (bytes < LINE_SET_TEXT_BYTES_MAX ? bytes : LINE_SET_TEXT_BYTES_MAX);
    struct line_set *s = mem_zalloc(1, sizeof *s + capacity * sizeof s->nodes[0]);
    if (s != nullptr) {
        s->count = 1;
        s->capacity = capacity;
    }
    return s;
}

void line_set_add_lines(struct line_set *s, struct bytes text)
{
    for (size_t at = 0, size; at < text.size; at += size + 1) {
        const uint8_t *end = memchr(text.data + at, '\n', text.size - at);
        size = end == nullptr ? text.size - at : (size_t)(end - text.data) - at;
        const struct bytes line = line_trimmed(bytes_of(text.data + at, size));
        if (line.size >= LINE_SET_LINE_BYTES_MIN) {
            line_set_add(s, line);
        }
    }
}

bool line_set_finish(struct line_set *s)
{
    uint16_t *queue = mem_zalloc(s->count, sizeof *queue);
    if (queue == nullptr) {
        return false;
    }
    fallbacks_set(s, queue);
    mem_free(queue);
    return true;
}

void line_set_free(struct line_set *s)
{
    if (s != nullptr) {
        mem_wipe(s, sizeof *s + s->count * sizeof s->nodes[0]);
    }
    mem_free(s);
}

const struct line_node *line_set_take(struct line_set *s, uint8_t byte, size_t *steps)
{
    s->at = next_of(s, s->at, byte, steps);
    return &s->nodes[s->at];
}
