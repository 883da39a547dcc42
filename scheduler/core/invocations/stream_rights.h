/* Ends the open streams and HTTP requests of callers who may no longer call. A WebSocket would
 * otherwise take new messages for as long as the function's timeout.
 *
 *     a check finds the right gone -> STREAM_RIGHTS_GRACE_MS -> a check ends the call with DENIED
 *
 * A plain call gets no new input, so it runs to its end. */
#ifndef SCHEDULER_CORE_INVOCATIONS_STREAM_RIGHTS_H
#define SCHEDULER_CORE_INVOCATIONS_STREAM_RIGHTS_H

#include "scheduler/core/core.h"

/* The grace lets a short request finish when its token expires. */
enum { STREAM_RIGHTS_CHECK_MS = 2000, STREAM_RIGHTS_GRACE_MS = 3000 };

/* On every scheduler, since a former leader still carries streams. */
void stream_rights_tick(struct core *c, struct core_time now);

#endif
