/* The revocations as texts of common/net/revocations.h, for schedulers and agents.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_REVOKED_LIST_H
#define SCHEDULER_STATE_REVOKED_LIST_H

#include "scheduler/state/catalog.h"

/* Returns all revocations, which borrow from c and the arena. Out of memory ends the process. */
const char **catalog_revoked_texts(const struct catalog *c, struct arena *a);

#endif
