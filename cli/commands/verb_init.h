/* skep init: writes a first manifest for the files of a directory.
 *
 * Thread: one. */
#ifndef CLI_COMMANDS_VERB_INIT_H
#define CLI_COMMANDS_VERB_INIT_H

#include "cli/common/cli.h"

int verb_init(struct cli *cli);

#endif
