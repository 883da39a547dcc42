/* Conducts a planned trial:
 *
 *     begin -> load -> before -> each step -> healthy -> after -> checks -> verdict, report -> end
 *
 * A step holds its fault until everything serves again, or its limit has passed.
 * An abort condition, a signal or `skep exercise stop` ends the faults and skips to the checks.
 *
 * Thread: one, blocking; the lease and the load have threads of their own. */
#ifndef CLI_EXERCISE_CONDUCTOR_H
#define CLI_EXERCISE_CONDUCTOR_H

#include "cli/common/cli.h"
#include "cli/exercise/trial.h"
#include "cli/exercise/view.h"

/* What planning leaves for the run. */
struct exercise_stage {
    struct cli *cli;
    struct client *client; /* for the load's setup and for procedures */
    struct leader_link link;
    struct context context; /* the user's, with the addresses of all schedulers */
    char *addresses[CLIENT_ADDRESSES_MAX];
    struct view view;
    struct exercise_trial trial;
};

/* Runs each check once, and refuses the trial if a check fails. Handles signals as below. */
void conductor_check(struct exercise_stage *stage);
/* Sets the trial's verdict, and writes its report into the directory unless the cluster refuses the
 * run. Fails if the run cannot begin, or its report cannot be written or recorded. Handles SIGINT,
 * SIGTERM and SIGHUP; a second signal ends the program. */
struct status conductor_run(struct exercise_stage *stage, const char *directory,
                            struct errmsg *msg);

#endif
