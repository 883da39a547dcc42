/* The faults that an exercise causes in this scheduler's own process. */
#ifndef SCHEDULER_SERVER_BASE_OWN_FAULTS_H
#define SCHEDULER_SERVER_BASE_OWN_FAULTS_H

#include "proto/message.h"

struct server;

struct status own_faults_open(struct server *s, struct errmsg *msg);
/* Ends all faults. Call it before the hub is closed. */
void own_faults_close(struct server *s);

/* Takes a drill whose sender was authorized. out->message is valid until the next call. A stop also
 * reaches the daemons that a fault has cut off from this scheduler. */
void own_faults_take(struct server *s, const struct drill *d, struct drill_state *out);

#endif
