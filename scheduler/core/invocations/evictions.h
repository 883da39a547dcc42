/* Frees space in the payload stores by deleting evictable outputs: those that their readers have
 * released lazily, and those of sandboxes. Nothing is evicted until a store refuses a payload, so a
 * repeated map normally finds all its outputs.
 *
 *     a payload is refused -> evictions_ask -> one batch of command_release at a time -> a pause,
 *     in which the files are deleted
 *
 * A namespace loses its own evictable outputs first, and each function its oldest. Other
 * namespaces lose theirs only when limits.payloads is reached. */
#ifndef SCHEDULER_CORE_INVOCATIONS_EVICTIONS_H
#define SCHEDULER_CORE_INVOCATIONS_EVICTIONS_H

#include "scheduler/core/base/parts.h"

enum {
    EVICTION_BATCH_MAX = 256,       /* commands in flight */
    EVICTION_BYTES_MAX = 256 << 20, /* of outputs, for one refusal */
    EVICTION_PAUSE_US = 3000000,
};

/* The namespace needs space. Does nothing while an eviction for the namespace is under way. */
void evictions_ask(struct core *c, const struct name *space);
void evictions_tick(struct core *c, struct core_time now);
void evictions_role_lost(struct core *c);

#endif
