/* Removes schedulers, one at a time, and only once the remaining voters have the data.
 *
 *     waits for the verdict of member_health.h, for audit records and for the member's calls
 *         -> Raft's configuration changes -> the catalog forgets the address -> the reply
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_MEMBER_REMOVALS_H
#define SCHEDULER_SERVER_MEMBER_REMOVALS_H

#include "scheduler/server/base/server_internal.h"

enum removal_kind {
    REMOVE_REQUESTED, /* A disconnected member is removed even if data is at risk. */
    REMOVE_FORCED,    /* Likewise, and one remaining voter with the data is enough. */
    REMOVE_LEAVING,   /* The host deletes its data afterwards, so the removal must be safe. */
    REMOVE_DEAD,      /* The setting schedulers.dead_after asks for it; it must be safe too. */
};

/* Replies to the client's request, unless this call fails: LIMIT, NOMEM. */
struct status member_removal_start(struct server *s, const char *name, enum removal_kind kind,
                                   uint64_t client, uint64_t request, struct errmsg *msg);
void member_removals_tick(struct server *s);
/* Call it after the core is freed, which ends a removal that waits for its command. */
void member_removals_close(struct server *s);

#endif
