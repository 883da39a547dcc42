/* Deploys the builders of a namespace. Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_BUILDER_FUNCTIONS_H
#define SCHEDULER_SERVER_DEPLOY_BUILDER_FUNCTIONS_H

#include "scheduler/server/base/server_internal.h"

/* Answers a deploy that has the needs of a build step (common/manifest/step_needs.h). */
void builder_functions_prepare_step(struct server *s, struct session *from,
                                    const struct message *m);

#endif
