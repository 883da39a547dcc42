/* The daemon's side of scheduler/replica/log_origin.h: the file DATA/raft/cluster-id, the ID in
 * hellos, and the sessions of schedulers of another cluster. Such a session stays open but carries
 * nothing, so that the alert lasts as long as its cause.
 *
 * Thread: the loop's; a change of the ID blocks on the disk for a moment. */
#ifndef SCHEDULER_SERVER_MEMBERS_ORIGINS_H
#define SCHEDULER_SERVER_MEMBERS_ORIGINS_H

#include "scheduler/replica/log_origin.h"

struct server;
struct session;

/* Read and write the record in a replica's folder. A missing file reads as zeros. CORRUPT, IO. */
struct status origins_read(const char *folder, struct log_origin_record *out, struct errmsg *msg);
struct status origins_write(const char *folder, const struct log_origin_record *record,
                            struct errmsg *msg);
/* Removes the record of a log that is gone. Call it before a bootstrap. IO. */
struct status origins_forget(const char *folder, struct errmsg *msg);

/* Call it right after the replica is opened, with the record that origins_read gave before. Errors
 * of origins_write. */
struct status origins_open(struct server *s, const struct log_origin_record *record,
                           struct errmsg *msg);
/* Takes the ID of a scheduler's hello. False: the session is of another cluster from now on. */
bool origins_hello(struct server *s, struct session *p, const struct hello *hello);
/* Call it when the role changes, before the core is told, and when the cluster version rises. */
void origins_lead(struct server *s);
void origins_tick(struct server *s);
/* Returns a session of that member, also if it is of another cluster; NULL: there is none. */
const struct session *origins_session(const struct server *s, uint64_t member_id);

#endif
