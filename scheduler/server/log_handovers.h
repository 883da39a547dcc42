/* Brings the logs of a pool's drained machine to all schedulers (proto/stored_log.h):
 *
 *     the pool asks -> the leader fetches them from the agent -> it has sent them to the connected
 *     followers -> the machine may leave
 *
 * A machine waits at most LOG_HANDOVER_MS. Nothing is acknowledged: on a new connection the leader
 * sends all its logs, and a follower all that it had by then, so a leader that was down at a
 * handover gets those logs too.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_LOG_HANDOVERS_H
#define SCHEDULER_SERVER_LOG_HANDOVERS_H

#include "common/status.h"
#include "proto/message.h"

enum { LOG_HANDOVER_MS = 60000 };

struct server;
struct session;

/* NOMEM. */
struct status log_handovers_open(struct server *s, struct errmsg *msg);
void log_handovers_close(struct server *s);
/* As core_env.logs_store. */
bool log_handovers_ask(void *server, const char *node, uint64_t drain_us);
/* Takes stored_logs from an agent that was asked, or from a scheduler. */
void log_handovers_receive(struct server *s, struct session *from, const struct message *m);
void log_handovers_tick(struct server *s);

#endif
