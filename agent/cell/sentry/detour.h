/* A thread of the cell that does other system calls in the place of the one it asked for: only a
 * thread of a process can change what the process maps.
 *
 * The sentry becomes its tracer for a moment (ptrace(2)):
 *
 *     the thread waits for the answer to its call
 *         -> is seized and interrupted; the answer lets it go as far as the way back to its program
 *         -> stops there, and is made to do the detour's calls
 *         -> is left alone: its call has the detour's result, or is asked again
 *
 * The calls pass the cell's filter: one that comes to the sentry would wait for ever. Signals wait
 * until the end. A thread that is traced by somebody else, that is while a snapshot is being made
 * of it, gets EAGAIN.
 *
 * Thread: the sentry's only one. */
#ifndef AGENT_CELL_SENTRY_DETOUR_H
#define AGENT_CELL_SENTRY_DETOUR_H

#include "agent/cell/sentry/calls.h"

#include <stdint.h>
#include <sys/types.h>
#include <sys/user.h>

struct detour {
    pid_t tid;
    const struct user_regs_struct *asked; /* the thread behind its call */
    uint64_t first;                       /* not 0: the first argument when it asks again */
    bool ends;                            /* it is being killed and does no more calls */
};

/* What the thread's call answers: a result or a negative errno, or that the thread asks again. */
#define DETOUR_ASK_AGAIN INT64_MIN
typedef int64_t detour_steps(struct detour *d, const void *plan);

/* Answers the call by what the steps return. */
struct answer detour_take(struct sentry *s, const struct sentry_call *c, detour_steps *steps,
                          const void *plan);
/* One of the steps: what the kernel answers, -ESRCH when the thread is gone. */
int64_t detour_call(struct detour *d, long number, const uint64_t a[6]);

/* Has the thread look up the path at that address, with O_PATH and these flags. Returns the
 * sentry's descriptor of the file, or a negative errno. */
int detour_open(struct detour *d, const struct sentry_call *c, int directory, uint64_t path,
                int flags);

#endif
