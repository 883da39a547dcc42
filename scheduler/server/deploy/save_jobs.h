/* The leader's saves in progress (proto/saves.h), at most one for each hold. An agent may upload
 * chunks only under the number of such a save, and they count against the hold's namespace.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_SAVE_JOBS_H
#define SCHEDULER_SERVER_DEPLOY_SAVE_JOBS_H

#include "scheduler/server/base/server_internal.h"

/* Divided between namespaces as common/share.h says. Further saves wait. */
enum { SAVE_JOBS_RUNNING_MAX = DEPLOYS_MAX / 4 };

/* Takes a user's hold_save. */
void save_jobs_request(struct server *s, struct session *from, const struct message *m);
/* Takes an agent's chunk_query, chunk_put or save_report. */
void save_jobs_from_agent(struct server *s, struct session *from, const struct message *m);
/* Takes the result of a deploy job. Does nothing unless that job belongs to a save. */
void save_jobs_committed(const struct deploy_job *put, struct status status, const char *text);
void save_jobs_tick(struct server *s);
void save_jobs_close(struct server *s);

/* deploys.c: verifies, replicates and commits the image of the save with that number, in the name
 * of `by`. After OK, save_jobs_committed follows. */
struct save_commit {
    uint64_t save;
    const char *by;
    struct image_put put;
};
struct status deploys_begin_save(struct server *s, struct session *agent,
                                 const struct save_commit *commit, struct errmsg *msg);

#endif
