/* Invocation traces in CSV. The columns of the header tell the format; docs/reference/replay.md
 * lists the formats.
 *
 * Thread: the owner's. */
#ifndef SIMULATIONS_REPLAY_TRACES_H
#define SIMULATIONS_REPLAY_TRACES_H

#include "simulations/replay/workload_lines.h"

enum {
    TRACE_COLUMNS_MAX = 1500, /* a day has 1,440 minutes */
    TRACE_CALLS_MAX = 20000000,
    TRACE_CALLS_PER_MINUTE_MAX = 6000000,
};

/* Whether a file with this first line is CSV, with commas, semicolons or tabs. */
bool traces_is_header(const char *line);
/* Reads from the header, which is the current line, to the end. After an error, lines->place is the
 * line at fault. */
struct status traces_read(struct workload *w, struct workload_lines *lines, struct errmsg *msg);

#endif
