/* Freezes the processes of an instance with ptrace. Unlike SIGSTOP, a shell's job control does not
 * notice that. Unlike a cgroup's freezer, it needs no root, and ends if the agent crashes.
 *
 * Thread: any, blocking. */
#ifndef AGENT_SAVE_PROCESS_FREEZE_H
#define AGENT_SAVE_PROCESS_FREEZE_H

#include "common/status.h"

#include <sys/types.h>

/* Calls fn on a new thread while the descendants of the process are frozen. A thread that cannot be
 * traced keeps running, so fn must be safe against changes. NOMEM: there is no thread. */
struct status process_freeze_during(pid_t parent, void (*fn)(void *data), void *data);

#endif
