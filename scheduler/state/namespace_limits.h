/* How much of the replicated state each namespace may hold, by the rule of share.h.
 *
 * Nothing is counted in advance. While a table is below its limit, every namespace is within its
 * bound, so a command scans the table only beyond that point.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_NAMESPACE_LIMITS_H
#define SCHEDULER_STATE_NAMESPACE_LIMITS_H

#include "common/share.h"
#include "scheduler/state/catalog.h"

enum stored {
    STORED_FUNCTIONS,
    STORED_SPEC_BYTES,
    STORED_SECRETS,
    STORED_SECRET_BYTES,
    STORED_API_TOKENS,
    STORED_BINDINGS,
    STORED_JOIN_TOKENS,
    STORED_KINDS
};

/* A namespace's use of a resource, and the most that it may use while the others keep theirs. */
struct stored_use {
    const char *name; /* for programs: "secret_bytes" */
    const char *noun; /* for people: "bytes of secrets" */
    uint64_t used, bound;
};

/* In all of these, space is a namespace, or "cluster" for tokens and bindings of that scope.
 * Expired tokens and bindings do not count. */
struct stored_use namespace_use(const struct catalog *c, enum stored kind, const char *space);
/* Whether the namespace may hold so much more. LIMIT names the namespace and its bound. Always OK
 * before version 10. */
struct status namespace_fits(const struct catalog *c, enum stored kind, const char *space,
                             uint64_t more, struct errmsg *msg);
/* The most that all namespaces together may hold. */
uint64_t namespaces_total_max(const struct catalog *c, enum stored kind);
/* The same of users. A namespace creates users only by its bindings. */
uint64_t namespaces_users_max(const struct catalog *c);
/* Calls fn for each namespace that cannot add another item of the largest size. */
void namespaces_full(const struct catalog *c, enum stored kind,
                     void (*fn)(void *data, const char *space, const struct stored_use *use),
                     void *data);

/* The namespace of a join token's ROLE@SCOPE; the cluster without a valid grant. */
struct access_scope namespace_of_grant(const char *grant);

#endif
