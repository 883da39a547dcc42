/* What changes a node's state: connections, registrations, heartbeats and the end of its lease.
 *
 *     joining (connected) -> ready (registered)
 *     ready -> not connected: within a lease -> ready | lost
 *     ready -> silent: within SILENCE_LONG_MS -> ready | lost
 *
 * A node is silent once its lease has passed although its connection is open, or while its attempts
 * wait for an agent that has announced its exit. Its instances then count for nothing, so others
 * replace them, but they keep their attempts and sessions. An open connection loses no message, so
 * the next heartbeat ends the silence without a registration. A node whose connection has ended
 * during a pause of the leader (own_pauses.h) becomes silent too, instead of lost. */
#ifndef SCHEDULER_CORE_NODES_NODE_EVENTS_H
#define SCHEDULER_CORE_NODES_NODE_EVENTS_H

#include "scheduler/core/base/parts.h"

void nodes_register(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
void nodes_heartbeat(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
void nodes_peer_open(struct core *c, struct core_time now, uint64_t peer, const char *name);
void nodes_peer_close(struct core *c, struct core_time now, uint64_t peer);
/* Loses the nodes whose lease is over, and looks at those that asked for it. */
void nodes_round(struct core *c, struct core_time now);
/* A new or long absent node has connected, or is about to. More may follow, so for one lease a new
 * leader waits for the reports of all nodes. */
void nodes_note_arrival(struct core *c, struct core_time now);
/* Gives every known node one lease to report to a new leader, and decides which reports the leader
 * waits for. */
void nodes_begin(struct core *c, struct core_time now);
void node_removed(struct core *c, struct core_time now, const char *name, const char *why);
/* The setting cluster.architecture was applied: the agents that wait register again. */
void nodes_follow_architecture(struct core *c, struct core_time now);
void nodes_clear(struct core *c);
/* A node has come, or can do more than before: what waits may go there. */
void rounds_node_gained(struct core *c, struct core_time now);

#endif
