/* Starts the program of a start request as the leader of a new session, on pipes or on a new
 * pseudo-terminal.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_LAUNCH_H
#define AGENT_RUNNERS_EXEC_LAUNCH_H

#include "agent/runners/command/program.h"
#include "agent/runners/exec/memory_kills.h"
#include "common/runner/exec_message.h"

#include <sys/types.h>

enum { LAUNCH_FDS = 3 };

struct launch {
    pid_t pid;
    int terminal; /* its master, whose closing hangs up on the process; -1: it has pipes */
    /* The runner's ends of standard input, output and error, which do not block. With a terminal,
     * the first two are its master, and the third is -1. */
    int fds[LAUNCH_FDS];
    int error; /* errno after a failure, with `why` for people */
    char why[PROGRAM_TEXT_BYTES + 256];
};

/* False: nothing runs, and nothing is open. m has a command, or is a copy. channel: borrowed,
 * and becomes the program's descriptor RUNNER_FD; -1: it has none. kills may be NULL. */
bool launch_start(const struct exec_message *m, int channel, const struct memory_kills *kills,
                  struct launch *out);
/* Sets the size of the terminal, if the request has one. */
void launch_resize(int master, const struct exec_message *m);

#endif
