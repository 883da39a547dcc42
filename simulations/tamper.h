/* Deliberate bugs: each changes what passes between the parts of a scheduler (or an agent), as if
 * the part behind it had that bug. The product knows nothing of them.
 *
 * Thread: one. */
#ifndef SIMULATIONS_TAMPER_H
#define SIMULATIONS_TAMPER_H

#include "agent/core/agent_core.h"
#include "common/parts.h"
#include "simulations/schedulers.h"

/* On the way out of the core. May change *m, or send and answer true: nothing more is to be
 * done. */
bool tamper_send(struct scheduler *s, uint64_t peer, struct message *m);
/* Before authorization, where a follower redirects. True: the request has been answered. */
bool tamper_request(struct scheduler *s, uint64_t peer, const struct message *m);
/* On the way into the core. May change *peer and *m, or answer true: it is not handed over. */
bool tamper_receive(struct scheduler *s, uint64_t *peer, struct message *m);
/* Before it goes into the log. May propose more. */
void tamper_propose(struct scheduler *s, struct command *c);
/* Between the log and the core, in the same way on each replica. */
void tamper_apply(const struct scheduler *s, struct command *c);
/* After a tick. May change the leader's soft state. */
void tamper_tick(const struct scheduler *s);
/* May tell the core that the proposal is committed before it is. */
void tamper_acknowledge(struct scheduler *s, uint64_t ticket, const struct command *c);
/* Is a Raft message of this sender dropped? */
bool tamper_stranger(const struct scheduler *s, const struct scheduler *sender);
/* What the core is told of the members. */
void tamper_members(const struct scheduler *s, struct core_member *members, size_t count);
/* Between the core and the disk. */
void tamper_snapshot(struct scheduler *s, struct parts *parts);
/* On the way into an agent's core. */
void tamper_agent(struct world *w, const struct agent_core *core, uint64_t *peer,
                  struct message *m);

#endif
