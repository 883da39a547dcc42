/* Answers another agent's requests for a memory snapshot on a lane. The manifest and the chunks
 * leave encrypted, as they lie on the disk, and a snapshot in quarantine is refused.
 *
 * Thread: a lane's. */
#ifndef AGENT_EXCHANGE_SNAPSHOT_SERVE_H
#define AGENT_EXCHANGE_SNAPSHOT_SERVE_H

#include "agent/snapshot/snapshots.h"
#include "common/net/lane.h"

/* Answers a LANE_GET_MANIFEST or a LANE_GET_SNAPSHOT. `snapshots` is NULL on a node without
 * snapshots. Fails only if the lane does. */
struct status snapshot_serve(const struct snapshots *snapshots, struct lane *l,
                             const struct lane_request *request, struct buffer *scratch);

#endif
