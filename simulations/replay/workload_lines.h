/* The lines and numbers of a text file, as editors and spreadsheets save them: UTF-8 with or
 * without a byte order mark, or UTF-16 with one; LF, CRLF or CR.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_WORKLOAD_LINES_H
#define SIMULATIONS_REPLAY_WORKLOAD_LINES_H

#include "simulations/replay/workload.h"

enum { WORKLOAD_LINE_BYTES_MAX = 256 << 10 };

struct workload_lines {
    struct workload_place place;
    char *text; /* the current line, which the reader may change; NULL: the file has ended */
    struct bytes rest;
    struct buffer decoded; /* of a file in UTF-16 */
    char *storage;
};

/* INVALID for malformed UTF-16, NOMEM. It must be closed after a failure too. */
struct status workload_lines_init(struct workload_lines *l, const char *file, struct bytes content,
                                  struct errmsg *msg);
void workload_lines_close(struct workload_lines *l);
/* Moves to the next line that is neither blank nor a comment. INVALID for a NUL, LIMIT. */
struct status workload_lines_next(struct workload_lines *l, struct errmsg *msg);

/* Reads a decimal number from min to max. INVALID, with a message that begins with `what`. */
struct status workload_number(const char *what, const char *text, double min, double max,
                              double *out, struct errmsg *msg);

#endif
