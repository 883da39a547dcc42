/* The latest calls that had spawned children when they were canceled or timed out. The replicated
 * state has no record of a call, so each registration lists them: a new leader then cancels the
 * children that its predecessor did not get to.
 *
 * Thread: the owner's. Pure. */
#ifndef AGENT_CORE_STOPPED_CALLS_H
#define AGENT_CORE_STOPPED_CALLS_H

#include "common/ids.h"
#include "proto/message.h"

enum { STOPPED_CALLS_MAX = 256 };

struct stopped_calls {
    struct attempt_report calls[STOPPED_CALLS_MAX]; /* oldest first; only `invocation` is set */
    struct name spaces[STOPPED_CALLS_MAX];
    size_t count;
};

/* A full list drops the oldest call of the namespace that has the most calls in it. */
void stopped_calls_add(struct stopped_calls *s, struct id128 invocation, const char *function);

#endif
