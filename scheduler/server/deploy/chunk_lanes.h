/* The lanes that a scheduler serves: agents and other schedulers read stored chunks on them, and
 * the holders of tickets put chunks (upload_lanes.h).
 *
 * Thread: chunk_lanes_open runs on the loop, and each lane has a thread of its own. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_LANES_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_LANES_H

struct server;

/* Call it once the hub is open, and before it listens. */
void chunk_lanes_open(struct server *s);

#endif
