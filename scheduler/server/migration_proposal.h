/* Proposes the migration (scheduler/core/model/migration.h) for a replica that leads, while the
 * core does not know of that role yet. Thread: the loop's. */
#ifndef SCHEDULER_SERVER_MIGRATION_PROPOSAL_H
#define SCHEDULER_SERVER_MIGRATION_PROPOSAL_H

#include "common/status.h"

struct server;

enum { MIGRATION_TICKET = 0 }; /* The core's tickets begin at 1. */

/* Returns whether the core must not hear its role yet. Then the migration is in flight, and
 * members_role is called when it has been applied. */
bool migration_proposal_is_awaited(struct server *s, bool leads);
/* Takes the replica's answer to the proposal with MIGRATION_TICKET. */
void migration_proposal_ended(struct server *s, struct status status);

#endif
