/* How the agent tells a server's runner what to do around a memory snapshot. Only the instance that
 * the snapshot is taken from gets these variables; restored instances remember them.
 *
 * Thread: any; constants only. */
#ifndef COMMON_RUNNER_SERVER_HOOKS_H
#define COMMON_RUNNER_SERVER_HOOKS_H

/* Each word of a command is a variable of its own: the prefix, and the word's index from 0. */
#define HOOK_BEFORE_SNAPSHOT_PREFIX "SKEP_BEFORE_SNAPSHOT_"
#define HOOK_AFTER_RESTORE_PREFIX "SKEP_AFTER_RESTORE_"
/* The function's startup_timeout, in milliseconds. */
#define HOOK_STARTUP_VARIABLE "SKEP_STARTUP_MS"

#endif
