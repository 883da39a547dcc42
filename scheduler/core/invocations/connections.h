/* Requests that stay open. A GET becomes a connection when its response has status 101, or has been
 * streaming for a second. It then gives up its slot, while its instance has fewer connections than
 * web.connections. The function's timeout does not apply to a WebSocket or an event stream; only
 * the departure of its instance ends it (leaving.h). */
#ifndef SCHEDULER_CORE_INVOCATIONS_CONNECTIONS_H
#define SCHEDULER_CORE_INVOCATIONS_CONNECTIONS_H

#include "scheduler/core/base/parts.h"

enum { CONNECTION_AFTER_US = 1000000 };

/* Takes the first item of a running call's HTTP response. Sets the call's deadline entry to the
 * time at which it becomes a connection. */
void connection_head_note(struct core *c, struct core_time now, struct attempt *a, bool lasts);
/* Called when that entry is due. True: the call has given up its slot. */
bool connection_begin(struct core *c, struct attempt *a);
/* Cancels the streams of an instance that is past its deadline, and tells their callers. */
void connections_end(struct core *c, struct core_time now, struct instance *i, const char *why);

#endif
