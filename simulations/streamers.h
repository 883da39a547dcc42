/* The feature `streams`: calls whose output comes in items, for callers that read at their own
 * pace. Whatever fails, a caller gets the items of its own call, in order and within its credit,
 * and is told OK only after the last item. The callers check no offset, so the cores must.
 *
 * Thread: one. */
#ifndef SIMULATIONS_STREAMERS_H
#define SIMULATIONS_STREAMERS_H

#include "simulations/agents.h"

/* Decides how many items a new call has. */
void streamers_plan(struct client_request *call);
/* Takes the items that a scheduler has sent to a client. */
void streamers_receive(struct sim_client *c, uint64_t handle, const struct message *m);
void streamers_check_reply(const struct client_request *call, enum status_code code);

/* Sends the next items of a call, as far as its credit goes. True: `until` items have been sent. */
bool streamers_send(struct run *r, uint32_t until);
/* As agent_env.stream. */
struct status streamers_credit(struct sim_agent *a, struct id128 instance, const struct message *m);
/* Whether the network loses this message of an agent, which no real connection does. */
bool streamers_lose(struct world *w, const struct message *m);

#endif
