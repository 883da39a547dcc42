/* The spans in which a function's work waits or fails, and nothing succeeds. Exercises read them
 * from the query `outages`. A new leader begins with none.
 *
 * A span reaches from its first to its last bad moment, so idle time before the next success does
 * not count, and 15 s without one end it. Work behind busy instances, or behind an ordinary cold
 * start, does not begin a span. */
#ifndef SCHEDULER_CORE_MODEL_OUTAGES_H
#define SCHEDULER_CORE_MODEL_OUTAGES_H

#include "scheduler/core/base/parts.h"

struct usage_end;

struct outage_span {
    uint64_t from_us, to_us; /* both 0: none */
};

struct outages {
    uint64_t successes, errors; /* as the callers see them: a durable attempt is no error */
    uint64_t unrouted; /* ends of work that no gateway would watch while there is no leader */
    uint64_t success_us;
    struct outage_span open;    /* no success has followed */
    struct outage_span longest; /* of those that have ended lately */
    /* Times between two successes: the longest of late, and the last one of at least a second. */
    struct outage_span longest_pause, last_pause;
};

/* The head of a streamed HTTP response is a success, unless its status is 500 or more. */
void outages_note_success(struct core_time now, struct function_state *f);
void outages_note_end(struct core_time now, struct function_state *f, const struct usage_end *end);
/* A gateway has seen the function's calls wait or fail in that span, and none succeed. */
void outages_note_stall(struct core_time now, struct function_state *f, struct outage_span stall);
/* A round looks at the waiting work. jobs_wait: durable invocations could start now. */
void outages_look(struct core_time now, struct function_state *f, bool jobs_wait);
/* The longer of the open span and of those that have ended lately. */
struct outage_span outages_worst(struct core_time now, const struct outages *o);

#endif
