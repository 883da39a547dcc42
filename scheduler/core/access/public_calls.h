/* What the gate lets the principal of requests without a token do (proto/public_caller.h). The
 * leader decides by its own state, so a skep-web with old routes opens nothing. */
#ifndef SCHEDULER_CORE_ACCESS_PUBLIC_CALLS_H
#define SCHEDULER_CORE_ACCESS_PUBLIC_CALLS_H

#include "scheduler/core/base/parts.h"

struct catalog_function;
struct peer;

bool peer_is_public(const struct peer *p);
/* Whether the function is public, but still needs a token: a revision that may rely on the token
 * for its protection serves until the rollout has finished. */
bool public_calls_withheld(const struct core *c, const struct catalog_function *f);
/* True: the message may go on. False: it was answered. */
bool public_calls_admit(struct core *c, const struct peer *p, const struct message *m);

#endif
