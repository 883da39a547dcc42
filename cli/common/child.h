/* A program that runs beside the CLI. Its input and output are files in memory, so several children
 * run at once without anybody serving pipes.
 *
 * Thread: one. */
#ifndef CLI_COMMON_CHILD_H
#define CLI_COMMON_CHILD_H

#include "common/buffer.h"
#include "common/status.h"

#include <sys/types.h>

enum { CHILD_OUTPUT_BYTES_MAX = 8 << 20 }; /* a child that writes more is killed */

/* All zeros is a child that was not started. */
struct child {
    pid_t pid; /* 0: not running */
    bool captured, detached;
    int files[2];       /* standard output and error, while a captured child runs */
    int code;           /* once it has ended: the exit code, or 128 plus the signal */
    struct buffer text; /* once it has ended: standard output, with a NUL behind size */
    struct errmsg said; /* once it has ended: the last lines of standard error, on one line */
};

/* Starts argv[0], found by PATH, with captured output and without a terminal, so it cannot prompt.
 * input: a file that the child reads from its beginning, or -1 for none. Closes *c first. */
struct status child_start(struct child *c, const char *const *argv, int input, struct errmsg *msg);
/* The same, but the child keeps our terminal, to which sudo ties a password that it has checked. */
struct status child_start_attached(struct child *c, const char *const *argv, int input,
                                   struct errmsg *msg);
/* Starts a user's command without input. It writes to our standard error and to the descriptor
 * output, and gets our environment with the variable added. */
struct status child_start_visible(struct child *c, char *const *argv, int output,
                                  const char *variable, const char *value, struct errmsg *msg);
/* Does not block. */
bool child_has_ended(struct child *c);
/* Waits for the child. FAILED with its last words unless it exits with 0. */
struct status child_finish(struct child *c, struct errmsg *msg);
/* child_start, and then child_finish. */
struct status child_run(struct child *c, const char *const *argv, int input, struct errmsg *msg);
/* Kills a child that still runs, and wipes its output. */
void child_close(struct child *c);

/* A file in memory with these bytes, as a child's input. The caller closes *fd. */
struct status child_input(struct bytes data, int *fd, struct errmsg *msg);

#endif
