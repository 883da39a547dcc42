/* Finds what a run should aim at: the functions that its checks call, and their instances.
 *
 * Thread: the link's, blocking. */
#ifndef CLI_EXERCISE_AIMS_H
#define CLI_EXERCISE_AIMS_H

#include "cli/common/leader_link.h"
#include "cli/exercise/trial.h"

/* Fills the trial's callees and instances. A check whose command names no function is taken to call
 * the functions that the steps name. */
struct status aims_read(struct exercise_trial *t, struct leader_link *link, struct errmsg *msg);
/* Whether a command has the function's name as a word, any of its hosts, or its port on any host.
 * row: the function's, of the query `outages`; it may be empty. */
bool aims_command_names(const char *command, const char *function, const struct record *row);

#endif
