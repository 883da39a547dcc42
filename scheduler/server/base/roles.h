/* The table of messages that each role may send to a scheduler. A message outside the table is
 * refused.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_SERVER_BASE_ROLES_H
#define SCHEDULER_SERVER_BASE_ROLES_H

#include "common/pki/identity.h"
#include "proto/message.h"

bool roles_may_send(enum role role, enum message_type type);

#endif
