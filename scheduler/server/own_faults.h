/* The faults that an exercise causes in this scheduler's own process. */
#ifndef SCHEDULER_SERVER_OWN_FAULTS_H
#define SCHEDULER_SERVER_OWN_FAULTS_H

#include "proto/message.h"

struct server;

/* Takes a drill whose sender was authorized. out->message is valid until the next call. */
void own_faults_take(struct server *s, const struct drill *d, struct drill_state *out);

#endif
