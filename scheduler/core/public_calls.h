/* What the gate lets the principal of requests without a token do (proto/public_caller.h). The
 * leader decides by its own state, so a skep-web with old routes opens nothing. */
#ifndef SCHEDULER_CORE_PUBLIC_CALLS_H
#define SCHEDULER_CORE_PUBLIC_CALLS_H

#include "scheduler/core/parts.h"

struct peer;

bool peer_is_public(const struct peer *p);
/* True: the message may go on. False: it was answered. */
bool public_calls_admit(struct core *c, const struct peer *p, const struct message *m);

#endif
