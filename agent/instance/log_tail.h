/* Reads the end of a failed durable attempt's log for its result (proto/log_tail.h).
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_LOG_TAIL_H
#define AGENT_INSTANCE_LOG_TAIL_H

#include "agent/instance/instance_table.h"

/* All zeros is valid. */
struct log_tail {
    struct buffer text;
    struct id128 awaited; /* the invocation whose last lines were missing */
    unsigned waits;       /* for those lines */
    uint64_t paid_ms;     /* until when the waits use up their share of the time */
};

/* Sets r->log, which is borrowed until the next call. False: the supervisor has not written the
 * last lines yet, so try again in a few milliseconds. Other results wait meanwhile, so waits are
 * rationed. */
bool log_tail_attach(struct log_tail *t, const struct instance_table *instances, uint64_t now_ms,
                     struct result *r);
void log_tail_close(struct log_tail *t);

#endif
