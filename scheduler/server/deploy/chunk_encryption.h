/* When this scheduler encrypts its chunks, the thread that converts older chunks, and the counts
 * that schedulers tell each other in hello.
 *
 *     starting: writes wait -> caught up -> no data key, or cluster version below 8: unencrypted
 *                                        -> encrypted, and converted as chunk_encryption_rule says
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_ENCRYPTION_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_ENCRYPTION_H

#include "scheduler/server/base/server_internal.h"

/* Call it after the keys and the chunk store were opened. */
struct status chunk_encryption_open(struct server *s, struct errmsg *msg);
/* Cancels a conversion, and calls next once no thread runs. */
void chunk_encryption_stop(struct server *s, void (*next)(struct server *s));
void chunk_encryption_close(struct server *s);
void chunk_encryption_tick(struct server *s);

/* Switches encryption on when it is due. False: this scheduler has a cluster key but does not know
 * the cluster's state yet, and must write no chunk. */
bool chunk_encryption_decide(struct server *s);
/* Chunks leave a data key on request, or some rotations before the state drops the key. */
struct chunk_key_rule chunk_encryption_rule(const struct key_table *keys);

#endif
