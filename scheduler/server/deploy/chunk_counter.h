/* Counts a large chunk store on a thread after the start, so that the scheduler joins Raft at once.
 * Until the count is complete, uploads are admitted by an estimate, and no chunk is converted.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_COUNTER_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_COUNTER_H

#include "scheduler/server/base/server_internal.h"

/* Starts the count if it is incomplete, also after a failure. */
void chunk_counter_tick(struct server *s);
/* Calls next once no thread runs, and frees the counter. */
void chunk_counter_stop(struct server *s, void (*next)(struct server *s));

#endif
