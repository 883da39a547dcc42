/* Which of several agents with one node's name is that node. The first keeps the name while its
 * connection lives. Another agent stands by, and takes over the moment that connection closes: so a
 * restarted agent does not wait for more than the end of its predecessor's connection, and a clone
 * stays out. A connection that is silent is closed by the link layer.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_AGENT_SESSIONS_H
#define SCHEDULER_SERVER_AGENT_SESSIONS_H

#include "proto/message.h"

struct server;
struct session;

/* Takes an agent's first hello: the core learns of the session, or the session stands by. */
void agent_sessions_hello(struct server *s, struct session *p, const struct hello *hello);
/* Sees each further message of an agent. False: the message is to be dropped. */
bool agent_sessions_admit(struct server *s, struct session *p, const struct message *m);
/* Call it when an agent's session has ended, after the core was told. */
void agent_sessions_closed(struct server *s, struct session *p);

#endif
