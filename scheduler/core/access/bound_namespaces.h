/* The namespaces in which the asker has a binding, or has the scope of a token. A query that covers
 * all namespaces uses the set to skip the others with one lookup each. The set grants nothing: the
 * gate still decides about the namespaces in it. */
#ifndef SCHEDULER_CORE_ACCESS_BOUND_NAMESPACES_H
#define SCHEDULER_CORE_ACCESS_BOUND_NAMESPACES_H

#include "scheduler/core/base/parts.h"

struct bound_namespaces {
    bool all; /* The asker has one of the rights in the whole cluster. */
    struct bound_namespace *names;
};

/* For the user whose message is being handled. It borrows from the state. */
struct bound_namespaces bound_namespaces_of(const struct core *c, uint32_t rights);
/* False: the asker has none of the rights in the namespace or in any of its functions. */
bool bound_namespaces_has(const struct bound_namespaces *b, const char *space);
void bound_namespaces_close(struct bound_namespaces *b);

#endif
