/* Warns of an image's VOLUME that the function does not mount. Docker keeps such files until the
 * container is removed, but an instance loses them at its first stop.
 *
 * Thread: any; no state. */
#ifndef CLI_DEPLOY_VOLUME_NOTES_H
#define CLI_DEPLOY_VOLUME_NOTES_H

#include "proto/message.h"

#include <stdio.h>

/* Prints the directories, and the lines that mount them. of_python: those lines are for a Python
 * application. */
void volume_notes_print(FILE *to, const struct function_spec *spec, const struct image_run *run,
                        bool of_python);

#endif
