/* The other processes of an instance, around its memory snapshot. Each Python process has a thread
 * that reseeds it (clients/python/skep/_runner/snapshot_process.py). They meet in the directory
 * that SKEP_PROCESSES names:
 *
 *     PID-TID         that thread waits for a SIGURG of its own, and then looks for the next two
 *     prepare         the snapshot is near; each thread renames its file to PID-TID.ready
 *     restored        the data of the frame RESTORED; each thread removes its file, and ends
 *     failed          why a process could not do that
 *
 * The Python runner has this program do the same for it:
 *
 *     skep-server-runner --processes prepare | prepare-with-hook | resume
 *
 * That prints the status's number, a space and the message.
 *
 * Thread: the runner's only one. The functions block. */
#ifndef AGENT_RUNNERS_HTTP_PROCESSES_H
#define AGENT_RUNNERS_HTTP_PROCESSES_H

#include "common/buffer.h"
#include "common/status.h"

#include <sys/types.h>

#define PROCESSES_OPTION "--processes"

/* Sets the variables by which later Python processes take part. runner: this program's path. */
void processes_expect(const char *runner);
/* Prepares the processes below `root`. has_hook: the function names after_restore, and so answers
 * for the programs that Skep cannot reseed. UNSUPPORTED: such a program runs; FAILED; IO. */
struct status processes_prepare(pid_t root, bool has_hook, struct errmsg *msg);
/* Leaves the frame's data for the processes. IO. */
struct status processes_announce(struct bytes restored, struct errmsg *msg);
/* Returns once each process has taken that data, and its entropy is overwritten. FAILED; IO. */
struct status processes_resume(struct errmsg *msg);
/* Runs the command above, for the parent's processes. Returns the exit code. */
int processes_run(const char *action);

#endif
