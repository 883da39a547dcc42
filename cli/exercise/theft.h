/* The procedure node-stolen. A new agent identity joins, connects to every scheduler, and is
 * revoked. It never registers as a node, so it gets no work, code or secrets, and its key stays in
 * this process's memory.
 *
 * Thread: one, blocking. A second thread uses the client while the revocation is under way. */
#ifndef CLI_EXERCISE_THEFT_H
#define CLI_EXERCISE_THEFT_H

#include "cli/client/client.h"
#include "cli/exercise/trial.h"

#include <stdatomic.h>

/* Adds a guard for each permission, so that no identity joins that the user cannot revoke. */
void theft_plan(struct client *c, struct exercise_trial *t);
/* Measures `revoked`, or fails with the reason why it could not. CANCELED: interrupted. */
struct status theft_run(struct client *c, struct exercise_trial *t, const atomic_bool *interrupted,
                        struct errmsg *msg);

#endif
