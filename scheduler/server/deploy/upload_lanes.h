/* Stores the chunks that arrive on the lane of an upload, within its ticket (upload_tickets.h). The
 * lane's thread hashes, encrypts and writes them in batches, and answers once they are on disk.
 *
 * Thread: the lane's. */
#ifndef SCHEDULER_SERVER_DEPLOY_UPLOAD_LANES_H
#define SCHEDULER_SERVER_DEPLOY_UPLOAD_LANES_H

#include "common/net/lane.h"
#include "common/store/chunks.h"
#include "scheduler/server/deploy/upload_tickets.h"

/* Serves the LANE_PUT that was just read, and the puts that have arrived behind it. After a failure
 * the lane must end; that includes a request without a ticket, once it is answered. */
struct status upload_lanes_serve(struct upload_tickets *tickets, struct chunk_store *store,
                                 struct lane *l, const struct lane_request *request,
                                 struct bytes chunk);

#endif
