/* The environment of a command's process: the runner's own, and what describes the invocation.
 *
 * Thread: the only one. */
#ifndef AGENT_RUNNERS_COMMAND_ENVIRONMENT_H
#define AGENT_RUNNERS_COMMAND_ENVIRONMENT_H

#include "common/runner/runner_frames.h"

enum { ENVIRONMENT_OURS = 3, ENVIRONMENT_TRACE = 2 };

struct environment {
    char **all;
    size_t inherited_count;                   /* these stand first */
    char *inherited_trace[ENVIRONMENT_TRACE]; /* for invocations without a trace context; or NULL */
    char ours[ENVIRONMENT_OURS][64];
    char scheduled[64];
    char trace[ENVIRONMENT_TRACE][sizeof "TRACESTATE=" + TRACE_STATE_BYTES_MAX];
};

/* Borrows the variables. Running out of memory ends the process. */
void environment_init(struct environment *e, char **inherited);
void environment_close(struct environment *e);

/* Returns the variables for that INVOKE, borrowed until the next call. */
char **environment_get(struct environment *e, const struct runner_frame *invoke);

#endif
