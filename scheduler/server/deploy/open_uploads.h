/* The uploads of users that are in progress, and the space that they have reserved.
 *
 *     queries -> a reservation for what the store lacks -> puts -> deploy or image_put -> the end
 *
 * The puts may come on lanes, with a ticket for the reservation (upload_tickets.h). The ticket ends
 * with the reservation, the session, the user's right or the leadership, and with a put by message.
 *
 * While an upload is open, chunk_collector.h spares the chunks that were used since it began. An
 * upload also ends when its client disconnects or is silent. Restores neither number their
 * uploads nor reserve. Each user has one upload without a number, which is admitted chunk by chunk,
 * and ends with a refusal, a deploy, a disconnect unless it may be a restore, or an hour of
 * silence.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_OPEN_UPLOADS_H
#define SCHEDULER_SERVER_DEPLOY_OPEN_UPLOADS_H

#include "scheduler/server/base/server_internal.h"

enum {
    OPEN_UPLOADS_MAX = 256, /* divided between namespaces as common/share.h says */
    OPEN_UPLOAD_IDLE_MS = 60 * 1000,
    OPEN_UPLOAD_RECONNECT_MS = 5000,
};

/* Opens, reserves for or ends the query's upload. LIMIT names what is full. UNAVAILABLE: a
 * collection may free enough, and the client asks again. NOT_LEADER, NOMEM. */
struct status open_uploads_query(struct server *s, const struct session *from,
                                 const struct chunk_query *query, struct errmsg *msg);
/* Admits a chunk, with the same errors. *stores: false when the store has the chunk, and the user
 * must not renew it. */
struct status open_uploads_put(struct server *s, const struct session *from,
                               const struct chunk_put *put, bool *stores, struct errmsg *msg);
/* Gives the ticket for the rest of the upload's reservation. False: there is none. */
bool open_uploads_ticket(struct server *s, const struct session *from, uint64_t id,
                         struct digest *out);
/* Notes the end of a deploy or an image_put that had all its chunks. */
void open_uploads_job_ended(struct server *s, const struct deploy_job *job, bool committed);
/* Ends the upload of that session, if it is open. */
void open_uploads_end(struct server *s, uint64_t peer, uint64_t id, bool committed);
/* Lowers *oldest to the start of the oldest upload, by each of the two clocks. */
void open_uploads_oldest(const struct server *s, struct core_time *oldest);
void open_uploads_tick(struct server *s, uint64_t now_us);
void open_uploads_close(struct server *s);

#endif
