/* Lines of standard input, taken as they come: never waiting for more while something else has to
 * go on.
 *
 * Thread: the owner's. */
#ifndef CLI_COMMON_LINES_H
#define CLI_COMMON_LINES_H

#include "common/buffer.h"

enum lines_next {
    LINES_LINE,
    LINES_LATER, /* no whole line is there yet */
    LINES_END,
    LINES_FAILED,
};

/* All zeros but fd and line_bytes_max is a beginning. */
struct lines {
    int fd;
    size_t line_bytes_max; /* without the newline */
    struct buffer read;
    size_t at;       /* in read: where the next line begins */
    size_t searched; /* no newline before it */
    bool ended;
    bool peeking;    /* lines that were taken stay in read */
    uint64_t number; /* of the last line, from 1 */
    uint64_t bytes;  /* taken so far */
};

/* The next line without its line end, LF or CRLF, borrowed until the next call; a last line needs
 * none. A byte-order mark before the first is left out. With wait it blocks until there is one.
 * FAILED: INVALID for a line that is too long, naming it, and for UTF-16, or what reading said. */
enum lines_next lines_take(struct lines *l, bool wait, struct bytes *line, struct status *failed,
                           struct errmsg *msg);
/* As lines_take without waiting, for the line after `skipped` others. No line is consumed. */
enum lines_next lines_peek(struct lines *l, size_t skipped, struct bytes *line,
                           struct status *failed, struct errmsg *msg);
void lines_close(struct lines *l);

#endif
