/* The payloads of a scheduler: struct payloads, wired to the server. */
#ifndef SCHEDULER_SERVER_PAYLOAD_ADAPTER_H
#define SCHEDULER_SERVER_PAYLOAD_ADAPTER_H

#include "common/status.h"
#include "proto/message.h"

struct server;
struct session;

/* After seals_open, before the replica is opened. */
struct status payload_adapter_open(struct server *s, struct errmsg *msg);
/* Handles one message of SPAWN, RESULT and PAYLOAD_*. */
void payload_adapter_receive(struct server *s, struct session *from, const struct message *m);
/* The `payload_dropped` of core_env. */
void payload_adapter_dropped(void *data, const struct digest *payload);
/* Called after each command was applied, with its outcome. */
void payload_adapter_applied(struct server *s, const struct command *cmd, struct status applied);

#endif
