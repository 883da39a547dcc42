/* What `skep host` asks with the certificate of a machine or a join token. The subject is always
 * the certificate's holder, whatever name the request has:
 *
 *     query own          any of them   the token's role and name, or the machine's state
 *     admin own.drain    agent         see scheduler/core/nodes/shutdown_drain.h
 *     admin own.resume   agent
 *     admin own.add      scheduler     with the unexpired token that it joined by
 *     admin own.remove   agent, scheduler
 *
 * These requests need no hello. A machine's connection without one is never taken for its daemon.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_OWN_REQUESTS_H
#define SCHEDULER_SERVER_OWN_REQUESTS_H

#include "scheduler/server/base/server_internal.h"

/* Answers the message if it is one of these, and the peer's role may send it. */
bool own_requests_take(struct server *s, struct session *from, const struct message *m);

#endif
