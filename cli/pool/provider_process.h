/* One run of a provider's program, in a process group of its own, with bounds on its time and its
 * output. Its standard error is ours.
 *
 *     provider_process_start -> provider_process_step, until it returns true
 *                            -> provider_process_answer -> provider_process_close
 *
 * Thread: one. Only provider_process_close waits, for a process that it has killed. */
#ifndef CLI_POOL_PROVIDER_PROCESS_H
#define CLI_POOL_PROVIDER_PROCESS_H

#include "cli/pool/provider.h"

#include <sys/types.h>

enum { PROVIDER_RUN_MS_MAX = 120 * 1000 };

struct provider_process {
    pid_t pid; /* 0: it has ended */
    int fd;    /* readable when there is output; -1 after the end of the output */
    int wait_status;
    uint64_t deadline_ms;
    struct buffer output;
    struct errmsg killed; /* why; "": it was not */
};

/* NOT_FOUND unless the program, a path or a name on the PATH, is an executable file. */
struct status provider_process_check(const char *program, struct errmsg *msg);
/* Starts argv with the request as its standard input. There is nothing to close after a failure. */
struct status provider_process_start(struct provider_process *p, char *const *argv,
                                     struct bytes request, uint64_t now_ms, struct errmsg *msg);
/* Reads the available output, and kills a program that has passed a bound. Returns true once the
 * program has ended, even if a process that it has started still holds its standard output. */
bool provider_process_step(struct provider_process *p, uint64_t now_ms);
/* Decodes the answer of a program that has ended. The message says why there is none. */
struct status provider_process_answer(const struct provider_process *p, enum provider_action action,
                                      struct arena *a, struct provider_answer *out,
                                      struct errmsg *msg);
/* Kills the program if it still runs. Safe twice. */
void provider_process_close(struct provider_process *p);

#endif
