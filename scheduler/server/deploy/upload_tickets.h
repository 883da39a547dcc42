/* What the loop allows the lanes of uploads to store. A ticket is a random number that lets one
 * peer put so many bytes. open_uploads.h issues it for a reservation, and revokes it.
 *
 *     loop: upload_ticket_issue -> upload_ticket_settle* -> upload_ticket_revoke
 *     lane: upload_batch_begin -> upload_tickets_charge* -> upload_batch_end
 *
 * Thread: any; the table has a lock, which is never held during I/O. */
#ifndef SCHEDULER_SERVER_DEPLOY_UPLOAD_TICKETS_H
#define SCHEDULER_SERVER_DEPLOY_UPLOAD_TICKETS_H

#include "common/digests.h"
#include "common/pki/identity.h"
#include "scheduler/state/access.h"

enum {
    UPLOAD_BATCHES_MAX = 16,       /* divided between namespaces as common/share.h says */
    UPLOAD_ARRIVALS_MAX = 1 << 16, /* further chunks are not listed */
};

struct upload_ticket;
struct upload_tickets;

/* NOMEM. */
struct status upload_tickets_open(struct upload_tickets **out, struct errmsg *msg);
/* All tickets must be revoked. NULL is fine. */
void upload_tickets_close(struct upload_tickets *all);

/* NULL without memory or random numbers. */
struct upload_ticket *upload_ticket_issue(struct upload_tickets *all, const struct identity *holder,
                                          const struct access_scope *space, uint64_t bytes);
const struct digest *upload_ticket_number(const struct upload_ticket *t);
/* Returns the bytes that were charged since the last call. */
uint64_t upload_ticket_settle(struct upload_ticket *t);
/* The same, and frees the ticket. */
uint64_t upload_ticket_revoke(struct upload_tickets *all, struct upload_ticket *t);
bool upload_tickets_held_by(struct upload_tickets *all, const struct identity *peer);
/* Hands over the chunks that lanes have stored since the last call. */
struct digests upload_tickets_take_arrivals(struct upload_tickets *all);

/* Chunks that a lane holds in memory and writes together. The lane's memory. */
struct upload_batch {
    struct access_scope space;
    struct upload_batch *prev, *next;
};

/* Waits until the ticket's namespace may have another batch. DENIED: the peer has no such
 * ticket. */
struct status upload_batch_begin(struct upload_tickets *all, struct upload_batch *batch,
                                 const struct identity *peer, const struct digest *number,
                                 struct errmsg *msg);
/* DENIED as above. LIMIT: the ticket has fewer bytes left. */
struct status upload_tickets_charge(struct upload_tickets *all, const struct identity *peer,
                                    const struct digest *number, uint64_t bytes,
                                    struct errmsg *msg);
void upload_batch_end(struct upload_tickets *all, struct upload_batch *batch,
                      const struct digest *stored, size_t count);

#endif
