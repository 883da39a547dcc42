/* Finds the long lines of a text in a stream, in one pass however many lines there are. Blanks at
 * both ends are no part of a line.
 *
 * Source: Aho and Corasick, "Efficient string matching: an aid to bibliographic search", 1975.
 *
 * Thread: the owner's. */
#ifndef AGENT_CELL_COMMON_LINE_SET_H
#define AGENT_CELL_COMMON_LINE_SET_H

#include "common/buffer.h"

enum {
    LINE_SET_LINE_BYTES_MIN = 16,
    LINE_SET_TEXT_BYTES_MAX = UINT16_MAX - 1,
};

/* A beginning of a line. Node 0 is the empty beginning. */
struct line_node {
    uint16_t child, sibling; /* 0: none */
    uint16_t fallback;       /* the longest shorter beginning that this beginning ends with */
    uint16_t size;
    uint16_t found; /* the size of the longest line that this beginning ends with; 0: none */
    uint8_t byte;
};

struct line_set {
    uint16_t first[UINT8_MAX + 1]; /* the children of node 0, by byte */
    uint16_t at;                   /* the longest beginning that the stream ends with */
    size_t count, capacity;
    struct line_node nodes[];
};

/* An empty set for lines of so many bytes together, at most LINE_SET_TEXT_BYTES_MAX. NULL when out
 * of memory. */
struct line_set *line_set_new(size_t bytes);
/* Adds the long lines of the text. */
void line_set_add_lines(struct line_set *s, struct bytes text);
/* Adds one line, which may be short or have any bytes. A line that may not fit is left out. */
void line_set_add(struct line_set *s, struct bytes line);
/* Ends the additions, before the first line_set_take. False when out of memory. */
bool line_set_finish(struct line_set *s);
/* Wipes and frees. Safe on NULL. */
void line_set_free(struct line_set *s);
/* Takes the next byte of the stream, and returns the node that the stream is at. Adds the number of
 * nodes that it visited to *steps. */
const struct line_node *line_set_take(struct line_set *s, uint8_t byte, size_t *steps);
/* Returns the text without blanks and newlines at both ends. */
struct bytes line_trimmed(struct bytes text);

#endif
