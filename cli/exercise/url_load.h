/* Visits the URLs that users have, while an exercise hits a gateway. A URL of the API gets a
 * request for /healthz. A function's URL gets only a connection, so that the function does not run.
 * A client like that of a colleague, with a token, shows whether Skep's clients fail over.
 *
 *     url_load_guard -> url_load_start -> url_load_finish
 *
 * Thread: the conductor's. Each URL has a thread of its own. */
#ifndef CLI_EXERCISE_URL_LOAD_H
#define CLI_EXERCISE_URL_LOAD_H

#include "cli/client/client.h"
#include "cli/exercise/trial.h"

struct url_load;

/* Adds the guard `url` if a step hits a gateway. ca: the file of the cluster's CA. */
void url_load_guard(struct exercise_trial *t, const char *ca);
/* Call it after web_load_start. NULL: no step hits a gateway. The trial and ca are borrowed until
 * url_load_finish. */
struct url_load *url_load_start(struct exercise_trial *t, struct client *c, const char *ca);
/* Whether a URL is not served at the end of the span, and still may be within rto. */
bool url_load_may_recover(struct url_load *w, struct span span);
/* Stops the visits, adds a subject for each URL, and frees w. NULL is fine. */
void url_load_finish(struct url_load *w, struct exercise_trial *t);

#endif
