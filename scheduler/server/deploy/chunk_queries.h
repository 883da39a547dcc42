/* Answers which chunks of a list the store lacks, on a thread. The other chunks are renewed, which
 * protects them from collection, if they fit the asker's namespace (core/cluster/uploads.h).
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_QUERIES_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_QUERIES_H

#include "scheduler/server/base/server_internal.h"

enum { CHUNK_QUERIES_MAX = 128 }; /* of users, divided between namespaces as common/share.h says */

/* Copies the query, and answers later. refusal is passed on to a scheduler; it may be empty. */
void chunk_queries_answer(struct server *s, struct session *from, uint64_t request,
                          const struct chunk_query *query, const char *refusal);

#endif
