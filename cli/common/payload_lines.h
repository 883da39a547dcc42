/* The lines of skep spawn --each as payloads. Input that is not one payload per line is refused
 * before anything is spawned. Single lines that look like accidents are spawned, and reported.
 *
 * Thread: the owner's. */
#ifndef CLI_COMMON_PAYLOAD_LINES_H
#define CLI_COMMON_PAYLOAD_LINES_H

#include "cli/common/lines.h"

#include <stdio.h>

enum payload_doubt {
    DOUBT_BLANK,
    DOUBT_ENCODING,
    DOUBT_INVISIBLE,
    DOUBT_FRAGMENT,
    DOUBT_COMMENT,
    PAYLOAD_DOUBTS
};

/* All zeros but `lines` is a beginning. */
struct payload_lines {
    struct lines lines;
    struct {
        uint64_t count, first_line;
    } doubts[PAYLOAD_DOUBTS];
};

/* As lines_take without waiting. FAILED with INVALID, too, in place of the first line. */
enum lines_next payload_lines_take(struct payload_lines *p, struct bytes *line,
                                   struct status *failed, struct errmsg *msg);
/* Prints a line for each kind of doubtful line that was taken. */
void payload_lines_warn(const struct payload_lines *p, FILE *to);

#endif
