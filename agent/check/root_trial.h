/* Mounts a small writable root as an instance's is mounted, to learn whether the kernel can. Its
 * version does not tell, since distributions backport ID-mapped overlays.
 *
 * The mounts live in the mount namespace of a thread, so nothing is left, even after a crash.
 *
 * Thread: any, blocking; needs root. */
#ifndef AGENT_CHECK_ROOT_TRIAL_H
#define AGENT_CHECK_ROOT_TRIAL_H

#include "common/status.h"

#include <stdint.h>

/* first_id begins a range of host IDs. Without a loop device, the image is an unnamed file in
 * `directory`. UNSUPPORTED: msg has the step that failed, a semicolon, and the remedy. */
struct status root_trial_run(const char *directory, uint32_t first_id, struct errmsg *msg);

#endif
