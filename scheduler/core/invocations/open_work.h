/* Ends open work when the right that opened it has ended: streams, HTTP requests, and holds, which
 * are shells, sandboxes and builds. The check asks the gate again, so it needs no list of the ways
 * in which a right can end.
 *
 *     a stream: a check finds the right gone -> OPEN_WORK_GRACE_MS, or a secret is set -> DENIED
 *     a hold:   a check finds the right gone -> command_invocation_cancel -> its instance is killed
 *
 * Until then, such a hold gets no instance, no call (holds.c) and no secret (secret_updates.c).
 * A plain call runs to its end, unless its input follows as items: then it counts as a stream. A
 * gateway ends the streams that it routes, by the same gate's permits. */
#ifndef SCHEDULER_CORE_INVOCATIONS_OPEN_WORK_H
#define SCHEDULER_CORE_INVOCATIONS_OPEN_WORK_H

#include "scheduler/core/base/parts.h"

enum {
    OPEN_WORK_CHECK_MS = 2000,
    OPEN_WORK_GRACE_MS = 3000,   /* lets a short request finish when its token expires */
    OPEN_WORK_CANCELS_MAX = 256, /* of one check; the next check then follows their commit */
};

/* On every scheduler, since a former leader still carries streams. Must run before the round that
 * sends secrets. */
void open_work_tick(struct core *c, struct core_time now);
/* Proposes the end of an unfinished hold if its right has ended. j may be NULL, or no hold. */
void open_work_check_hold(struct core *c, struct core_time now, const struct job *j);

#endif
