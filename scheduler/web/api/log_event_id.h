/* The `id` of a line in a stream of logs, with which Last-Event-ID resumes:
 *
 *     SINCE_MS.INSTANCE:OFFSET.INSTANCE:OFFSET...
 *
 * A header cannot hold a position for every instance. So the ID has those of the instances that
 * wrote last, and the other logs resume at a time a little before the line.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_API_LOG_EVENT_ID_H
#define SCHEDULER_WEB_API_LOG_EVENT_ID_H

#include "proto/message.h"

enum {
    LOG_EVENT_POSITIONS_MAX = 8,
    LOG_EVENT_OVERLAP_MS = 2000, /* lines of different nodes may arrive out of order */
    LOG_EVENT_ID_BYTES = 21 + LOG_EVENT_POSITIONS_MAX * (ID_STRING_BYTES + 21),
};

/* All zeros is valid. */
struct log_event_id {
    uint64_t since_ms;
    struct log_position positions[LOG_EVENT_POSITIONS_MAX]; /* the most recent first */
    size_t count;
};

/* Moves the ID behind a line that was written at time_ms (0: not known). */
void log_event_id_advance(struct log_event_id *id, struct log_position end, uint64_t time_ms);
void log_event_id_format(const struct log_event_id *id, char out[LOG_EVENT_ID_BYTES]);
/* INVALID. */
struct status log_event_id_parse(const char *text, struct log_event_id *out, struct errmsg *msg);

#endif
