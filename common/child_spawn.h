/* Starts a program as a child process. The caller reads its output and waits for it.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_CHILD_SPAWN_H
#define COMMON_CHILD_SPAWN_H

#include "common/status.h"

#include <sys/types.h>

enum { CHILD_FILES_MAX = 8, CHILD_FD_INHERIT = -2 };

/* Which of the signals that the parent ignores get their default action in the child. */
enum child_reset { CHILD_RESET_SIGPIPE, CHILD_RESET_NONE, CHILD_RESET_ALL };

struct child_options {
    /* Borrowed. fds[i] becomes descriptor i. -1 is /dev/null, and CHILD_FD_INHERIT leaves the
     * descriptor as it is, even if it is closed. */
    int fds[CHILD_FILES_MAX];
    int count;
    bool only;      /* also close the other descriptors that the parent itself inherited */
    bool detached;  /* a session of its own: no terminal, and no signals of our process group */
    bool keep_mask; /* blocked signals stay blocked */
    enum child_reset reset;
    char *const *env; /* NULL: the parent's environment */
};

/* A program without a slash is looked up in the parent's PATH. A failure also sets errno. */
struct status child_spawn(const char *program, const char *const *argv,
                          const struct child_options *options, pid_t *pid, struct errmsg *msg);
/* Blocks until the child ends. Returns its wait status, which is 0 for success, or -1 with
 * errno. */
int child_wait(pid_t pid);

#endif
