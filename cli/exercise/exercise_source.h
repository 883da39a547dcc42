/* Finds and loads the exercise that a command names, and applies the command's options to it.
 *
 * Thread: one. */
#ifndef CLI_EXERCISE_EXERCISE_SOURCE_H
#define CLI_EXERCISE_EXERCISE_SOURCE_H

#include "cli/common/cli.h"
#include "cli/exercise/exercise_file.h"

/* A word with a slash or a YAML suffix is a file. Any other word is NAME.yaml in
 * /etc/skep/exercises, else a shipped exercise. Close the exercise whatever the status. */
struct status exercise_load(struct exercise *e, const char *word, struct errmsg *msg);
/* Applies --check, --except, --function, --node, --zone, --share and --scale, whose texts it
 * borrows. INVALID for an option that changes no step. */
struct status exercise_adjust(struct exercise *e, const struct options *o, struct errmsg *msg);
/* The names that exercise_load finds, sorted, each once, up to a NULL. */
const char **exercise_names(struct arena *a);

#endif
