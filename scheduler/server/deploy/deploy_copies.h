/* Has the chunks of a deploy job copied to the other schedulers, in batches. The job is submitted
 * once a majority of the voters has them all.
 *
 * The leader asks a follower which chunks of a batch it lacks. For a large job, the follower first
 * copies them over lanes (pull_queries.h). What it still lacks, the leader sends in messages: the
 * chunks of small jobs, and all chunks for a scheduler without lanes.
 *
 * Thread: the loop's; another thread reads the chunks. */
#ifndef SCHEDULER_SERVER_DEPLOY_DEPLOY_COPIES_H
#define SCHEDULER_SERVER_DEPLOY_DEPLOY_COPIES_H

#include "scheduler/server/base/server_internal.h"

/* Asks each scheduler that has no recent open question which chunks it lacks. */
void deploy_copies_ask(struct server *s, struct deploy_job *job);
/* Tells the followers which chunks have arrived on lanes, so that they copy during the upload. */
void deploy_copies_announce(struct server *s);
bool deploy_copies_suffice(const struct server *s, const struct deploy_job *job);

/* deploys.c: the two ends of the copying. Each may free the job. */
void deploys_submit(struct server *s, struct deploy_job *job);
void deploys_fail(struct server *s, struct deploy_job *job, enum status_code code,
                  const char *text);

#endif
