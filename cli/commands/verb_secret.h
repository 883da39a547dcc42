/* The verbs of `skep secret`: a value goes to the leader once, and no command brings it back.
 *
 * Thread: one. */
#ifndef CLI_COMMANDS_VERB_SECRET_H
#define CLI_COMMANDS_VERB_SECRET_H

#include "cli/common/cli.h"

int verb_secret_set(struct cli *cli);
int verb_secret_list(struct cli *cli);
int verb_secret_status(struct cli *cli);
int verb_secret_delete(struct cli *cli);

#endif
