/* What the agent, the supervisor and skep-exec-runner agree on in the sandbox of a build step.
 * docs/internals/step-sandboxes.md explains the design.
 *
 * Thread: any; no state. */
#ifndef COMMON_RUNNER_STEP_SANDBOX_H
#define COMMON_RUNNER_STEP_SANDBOX_H

#include <fnmatch.h>

/* The runners are mounted here, so that a step can change all of /opt. */
#define STEP_RUNNERS_FOLDER "/.skep"
/* The runner has this variable in a step. */
#define STEP_VARIABLE "SKEP_STEP"
/* In a list of directories in the runner's environment, this stands for the command's own list. */
#define STEP_OWN_LIST "/.skep/own"

#define STEP_RESERVED_TEXT "its target cannot be /, or lie in /dev, /proc, /sys or /.skep"

/* Whether one of the sandbox's own mounts has the path, which is relative to the root. */
static inline bool step_path_is_reserved(const char *path)
{
    return fnmatch("dev", path, FNM_LEADING_DIR) == 0 ||
           fnmatch("proc", path, FNM_LEADING_DIR) == 0 ||
           fnmatch("sys", path, FNM_LEADING_DIR) == 0 ||
           fnmatch(&STEP_RUNNERS_FOLDER[1], path, FNM_LEADING_DIR) == 0;
}

#endif
