/* A function without code starts in its image's WORKDIR. Its user may be unable to enter that
 * directory, which must not fail the start, so the runner tries it instead of the cell.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_IMAGE_WORKDIR_H
#define AGENT_RUNNERS_IMAGE_WORKDIR_H

#include <stdlib.h>
#include <unistd.h>

#define IMAGE_WORKDIR_VARIABLE "SKEP_IMAGE_WORKDIR"

/* Returns whether the working directory has changed. */
static inline bool image_workdir_enter(void)
{
    const char *path = getenv(IMAGE_WORKDIR_VARIABLE);
    const bool entered = path != nullptr && chdir(path) == 0;
    (void)unsetenv(IMAGE_WORKDIR_VARIABLE);
    return entered;
}

#endif
