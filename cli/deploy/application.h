/* The functions of one manifest as a whole: they are released together
 * (scheduler/state/releases.h), and a deploy names those that the manifest has lost.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_APPLICATION_H
#define CLI_DEPLOY_APPLICATION_H

#include "cli/deploy/deployment.h"

/* The other functions of the function's last deploy, in the arena. Empty if the leader is
 * silent. */
char *application_others(struct client *client, const char *function, struct arena *a);
/* Takes the next name from such a list; NULL at its end. */
const char *application_next(char **rest);

/* Gives all functions that have release steps the same ones, and warns of the functions that the
 * deploy leaves behind. Returns whether there are such functions. */
bool application_prepare(struct deployment *d);
/* Sets d->application and d->staged, after deployment_try. */
void application_name(struct deployment *d);

#endif
