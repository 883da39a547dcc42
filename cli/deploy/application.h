/* The functions of one manifest as a whole: they are released together
 * (scheduler/state/releases.h), and a deploy names those that the manifest has lost. With the key
 * `application`, it deletes them.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_APPLICATION_H
#define CLI_DEPLOY_APPLICATION_H

#include "cli/deploy/deployment.h"

#include <jansson.h>

/* The other functions of the function's last deploy, in the arena. Empty if the leader is
 * silent. */
char *application_others(struct client *client, const char *function, struct arena *a);
/* Takes the next name from such a list; NULL at its end. */
const char *application_next(char **rest);

/* Gives all functions that have release steps the same ones, sets d->dropped, and warns of the
 * other functions that have left the manifest. Returns whether any function has left. */
bool application_prepare(struct deployment *d);
/* Sets d->application and d->staged, after deployment_try. */
void application_name(struct deployment *d);
/* Prints which functions the deploy would delete, or adds them to the first of the JSON plans. */
void application_plan(const struct deployment *d, json_t *plans);
/* Deletes d->dropped if the new revisions are current, and warns of each function that stays. */
void application_prune(const struct deployment *d, bool current);

#endif
