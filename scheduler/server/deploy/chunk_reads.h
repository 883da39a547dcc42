/* Reads chunks on a thread, and sends them to agents and to other schedulers.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_READS_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_READS_H

#include "scheduler/server/base/server_internal.h"

enum { CHUNK_READS_MAX = 4096 }; /* that wait, for one session */

/* Answers a chunk_get, later. */
void chunk_reads_answer(struct server *s, struct session *from, const struct message *m);

#endif
