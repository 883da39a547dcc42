/* Obeys the leader's queries with `pulls` (deploy_copies.h): the follower renews the listed chunks,
 * copies those that it lacks from the leader (chunk_copier.h), and answers what it still lacks.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_PULL_QUERIES_H
#define SCHEDULER_SERVER_DEPLOY_PULL_QUERIES_H

#include "scheduler/server/base/server_internal.h"

/* Of queries that wait for an answer, and again of those that get none. */
enum { PULL_QUERIES_CHUNKS_MAX = 1 << 18 };

/* Copies the digests, and answers later unless request is 0. False: it does neither, because no
 * lane is available or too many chunks wait. */
bool pull_queries_take(struct server *s, const struct session *from, uint64_t request,
                       struct bytes digests);

#endif
