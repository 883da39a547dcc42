/* Children of process 1 that nobody waits for: whatever loses its parent in the cell becomes one,
 * and counts as a process until it has been waited for. Elsewhere nothing is done.
 *
 * A program may have children of its own and wait for them when it likes. Those from before
 * skep_run are never touched. Handlers on threads of their own have children that belong to these
 * threads. With a single thread a process goes when it had ended before an invocation and is still
 * there after it: whoever wanted it had the time.
 *
 * Thread: the receiving one. */
#ifndef AGENT_RUNNERS_C_ORPHANS_H
#define AGENT_RUNNERS_C_ORPHANS_H

#include <stddef.h>
#include <sys/types.h>

enum { ORPHANS_MAX = 1024 };

struct orphans {
    bool threads; /* handlers run on other threads */
    pid_t kept[ORPHANS_MAX];
    size_t kept_count; /* SIZE_MAX: this is not process 1, or it has too many */
    pid_t seen[ORPHANS_MAX];
    size_t seen_count;
};

void orphans_open(struct orphans *o, bool threads);
/* Call it after invocations. */
void orphans_reap(struct orphans *o);

#endif
