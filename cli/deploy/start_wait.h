/* Waits until a revision that was committed serves: asks the leader until an instance of it is
 * ready and its rollout has finished, or until that cannot be expected.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_START_WAIT_H
#define CLI_DEPLOY_START_WAIT_H

#include "cli/client/client.h"

struct deployment;

/* revision: as the cluster writes it; "": the current one. Returns the exit code: 0 when an
 * instance is ready or none has to start; 0 with a line on standard error when no node has room, or
 * the time is up; 1 with the reason and the end of the log when starts failed. The time does not
 * run during a trial or the first start, which the leader bounds. */
int start_wait(struct client *client, const char *function, const char *revision);
/* The same for the selected function, with its trial instance if the deploy has requested one.
 * It then returns 0 only if an instance was ready or the leader has skipped the trial, and prints
 * the report of start_report.h. */
int start_wait_for_deploy(const struct deployment *d);
/* The same for a restart that was committed. */
int start_wait_for_restart(struct client *client, const char *function);
/* Prints one line about the function on stderr. The text may hold anything. */
void start_wait_tell(const char *function, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Prints the last lines of the instance's log on stderr. Prints nothing if the log is empty or
 * gone, or if the user may not read it. */
void start_wait_log_print(struct client *client, const char *function, const char *instance);

#endif
