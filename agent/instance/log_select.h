/* Which bytes of one log a request selects: by invocation, by time, and by the size of the tail.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_SELECT_H
#define AGENT_INSTANCE_LOG_SELECT_H

#include "agent/cell/common/logring.h"
#include "agent/instance/log_spans.h"
#include "proto/message.h"

enum { LOG_SELECT_SPANS_MAX = 1024 }; /* attempts of one invocation in one log */

/* Scratch memory. All zeros is valid. */
struct log_select {
    struct buffer text;
    struct log_span spans[LOG_SELECT_SPANS_MAX];
    struct logring_mark marks[LOGRING_MARKS_MAX + 1];
    struct log_mark sent[LOGRING_MARKS_MAX + 1];
};

void log_select_close(struct log_select *s);
/* Fills the extent, except for its instance. A tail begins at a line. `ended` says whether all
 * attempts have ended. False: the invocation did not run here. The ring may be locked. */
bool log_select_extent(struct log_select *s, const struct logring *ring, const char *path,
                       const struct logs *request, struct log_extent *out);
/* Reads up to max_bytes from the request's offset on; of an invocation, its next bytes from one
 * attempt. After overwritten bytes the data begins at a line. A search may return no data, and the
 * offset behind lines that do not match. *out borrows from s until the next call. Errors of
 * logring_read. */
struct status log_select_read(struct log_select *s, const struct logring *ring, const char *path,
                              const struct logs *request, struct log_data *out);

#endif
