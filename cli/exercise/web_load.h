/* The part of an exercise's load that goes through a gateway: POST requests, an event stream and a
 * WebSocket to the function exercises/web. A stream that is cut is opened again.
 *
 * Thread: the conductor's. Each kind of load has a thread of its own. */
#ifndef CLI_EXERCISE_WEB_LOAD_H
#define CLI_EXERCISE_WEB_LOAD_H

#include "cli/common/cli.h"
#include "cli/exercise/trial.h"

struct web_load;

/* Deploys the function and starts the load. NULL: the exercise has no such load, or a note says why
 * this machine cannot send it. The client and the trial are borrowed until web_load_finish. */
struct web_load *web_load_start(struct cli *cli, struct client *c, struct exercise_trial *t);
/* Whether requests do not succeed at the end of the span, and still may within rto. */
bool web_load_may_recover(struct web_load *w, struct span span);
/* Stops the load, gives the trial its subjects and the values of `cut` and `leaked`, and frees w.
 * NULL is fine. */
void web_load_finish(struct web_load *w, struct exercise_trial *t);

#endif
