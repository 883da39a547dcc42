/* The credentials in the URLs of conda channels, which are b->options. micromamba gets them, and a
 * lock file has neither a login, nor a token in /t/TOKEN, nor the value of a ${NAME}.
 *
 * Thread: one; reads the environment. */
#ifndef CLI_PACKAGES_CONDA_CHANNELS_H
#define CLI_PACKAGES_CONDA_CHANNELS_H

#include "cli/packages/build.h"

/* Returns the channels with the values of their variables. Warns of a variable that is not set. */
struct words conda_channels_expand(struct build *b);
/* Returns micromamba's list of URLs as a lock file has it. */
const char *conda_channels_lock(struct build *b, const char *list);
/* Returns a line of a lock file as micromamba needs it. channels: from conda_channels_expand. */
const char *conda_channels_unlock(struct build *b, const struct words *channels, const char *line);

#endif
